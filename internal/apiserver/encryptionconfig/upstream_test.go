package encryptionconfig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr"
	yamlv2 "go.yaml.in/yaml/v2"
	"google.golang.org/grpc/resolver"
	"k8s.io/apimachinery/pkg/runtime/schema"
	upstream "k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/klog/v2"
	kmsservice "k8s.io/kms/pkg/service"
)

// TestMain lets Kubernetes' loader run without sockets, and with KMS v1 enabled.
func TestMain(m *testing.M) {
	klog.SetLogger(logr.Discard())
	if err := feature.DefaultMutableFeatureGate.Set("KMSv1=true"); err != nil {
		panic(err)
	}
	resolver.Register(idleResolver{})
	newClient := upstream.EnvelopeKMSv2ServiceFactory
	upstream.EnvelopeKMSv2ServiceFactory = func(ctx context.Context, endpoint, name string, timeout time.Duration) (kmsservice.Service, error) {
		_, err := newClient(ctx, endpoint, name, timeout) // validates the endpoint
		return nullKMS{}, err
	}
	os.Exit(m.Run())
}

// idleResolver replaces gRPC's default resolver. It reports no address, so clients never connect.
type idleResolver struct{}

func (idleResolver) Scheme() string                        { return "passthrough" }
func (idleResolver) ResolveNow(resolver.ResolveNowOptions) {}
func (idleResolver) Close()                                {}
func (r idleResolver) Build(resolver.Target, resolver.ClientConn, resolver.BuildOptions) (resolver.Resolver, error) {
	return r, nil
}

// nullKMS is a healthy KMS v2 plugin whose ciphertext is the plaintext.
type nullKMS struct{}

func (nullKMS) Status(context.Context) (*kmsservice.StatusResponse, error) {
	return &kmsservice.StatusResponse{Version: "v2", Healthz: "ok", KeyID: "key"}, nil
}

func (nullKMS) Encrypt(_ context.Context, _ string, plaintext []byte) (*kmsservice.EncryptResponse, error) {
	return &kmsservice.EncryptResponse{Ciphertext: plaintext, KeyID: "key"}, nil
}

func (nullKMS) Decrypt(_ context.Context, _ string, request *kmsservice.DecryptRequest) ([]byte, error) {
	return request.Ciphertext, nil
}

// loadUpstream runs Kubernetes' loader. It closes the KMS clients before it returns, so that a
// write with KMS v1 fails without waiting.
func loadUpstream(path string, reload bool) (*upstream.EncryptionConfiguration, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	return upstream.LoadEncryptionConfig(ctx, path, reload, "test")
}

// compareWithUpstream parses content, and fails the test unless Kubernetes agrees on its validity,
// its hash, and the provider that writes each resource. dir is a scratch directory.
func compareWithUpstream(t *testing.T, dir, content string) (*Config, error) {
	t.Helper()
	path := filepath.Join(dir, "encryption.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	config, err := Parse([]byte(content))
	loaded, upstreamErr := loadUpstream(path, false)
	if (err == nil) != (upstreamErr == nil) {
		t.Fatalf("Parse: %v\nKubernetes: %v\nfile: %q", err, upstreamErr, content)
	}
	if err != nil {
		assertSafeError(t, err)
		return nil, err
	}
	if config.Hash() != loaded.EncryptionFileContentHash {
		t.Errorf("Hash() = %s, Kubernetes has %s", config.Hash(), loaded.EncryptionFileContentHash)
	}
	if _, reloadErr := loadUpstream(path, true); config.SupportsReload() != (reloadErr == nil) {
		t.Errorf("SupportsReload() = %v, Kubernetes: %v\nfile: %q", config.SupportsReload(), reloadErr, content)
	}
	resources := []schema.GroupResource{
		{Resource: "secrets"}, {Resource: "pods"}, {Group: "apps", Resource: "deployments"},
		{Group: "apps", Resource: "secrets"}, {Group: "example.org", Resource: "things"},
	}
	for resource := range loaded.Transformers {
		resources = append(resources, resource)
	}
	for _, resource := range resources {
		providers := config.ProvidersFor(Resource{Group: resource.Group, Name: resource.Resource})
		transformer := upstream.StaticTransformers(loaded.Transformers).TransformerForResource(resource)
		if err := checkWriter(t.Context(), providers, transformer); err != nil {
			t.Errorf("%q: %v\nfile: %q", resource, err, content)
		}
	}
	return config, nil
}

// checkWriter returns an error unless transformer writes with the first of providers, and reads
// plaintext exactly if they allow it.
func checkWriter(ctx context.Context, providers []Provider, transformer value.Transformer) error {
	const plaintext = "plaintext"
	if len(providers) == 0 {
		providers = []Provider{{Type: Identity}}
	}
	_, _, err := transformer.TransformFromStorage(ctx, []byte(plaintext), value.DefaultContext("key"))
	if (err == nil) != slices.ContainsFunc(providers, func(p Provider) bool { return p.Type == Identity }) {
		return fmt.Errorf("the providers are %v, but plaintext is readable: %v", providers, err == nil)
	}
	stored, err := transformer.TransformToStorage(ctx, []byte(plaintext), value.DefaultContext("key"))
	var prefix string
	switch writer := providers[0]; writer.Type {
	case KMSv1: // Its client cannot be replaced, so it is the only provider that fails.
		if err == nil {
			return fmt.Errorf("the stored value is %q, want a call to KMS v1", stored)
		}
		return nil
	case Identity:
		prefix = plaintext
	case KMSv2:
		prefix = "k8s:enc:kms:v2:" + writer.Name + ":"
	default:
		prefix = "k8s:enc:" + string(writer.Type) + ":v1:"
	}
	if err == nil && !strings.HasPrefix(string(stored), prefix) {
		return fmt.Errorf("the stored value is %q, want the prefix %q", stored, prefix)
	}
	return err
}

// assertSafeError verifies that err has a cause and a remedy, and contains no part of a test key.
func assertSafeError(t *testing.T, err error) {
	t.Helper()
	if invalid, ok := errors.AsType[*Error](err); !ok || invalid.Text == "" || invalid.Fix == "" {
		t.Errorf("got %#v, want an *Error with a cause and a remedy", err)
	}
	const window = 5
	for i := range len(key32) - window {
		if strings.Contains(err.Error(), key32[i:i+window]) {
			t.Fatalf("the error quotes a key: %v", err)
		}
	}
}

// The test covers every pair of names in one rule, and every sequence of three rules.
func TestResourceCombinationsMatchKubernetes(t *testing.T) {
	names := []string{"secrets", "secrets.", "pods", "'*.'", "deployments.apps", "'*.apps'", "'*.*'"}
	dir := t.TempDir()
	for _, a := range names {
		for _, b := range names {
			compareWithUpstream(t, dir, file(rule(a+", "+b, aescbc)))
			for _, c := range names {
				compareWithUpstream(t, dir, file(rule(a, aescbc), rule(b, identity), rule(c, kmsV2)))
			}
		}
	}
}

func FuzzParseMatchesKubernetes(f *testing.F) {
	for _, content := range validFiles {
		f.Add(content)
	}
	for _, c := range invalidFiles {
		f.Add(c.content)
	}
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, content string) {
		if !hasKnownDifference(content) {
			compareWithUpstream(t, dir, content)
		}
	})
}

// knownDifferences matches the internal version, the non-specific tag, and a tab after an explicit
// key or value indicator.
var knownDifferences = regexp.MustCompile(`(?m)__internal|(^|[^!])!(\s|<|$)|^[ ?:-]*[?:] *\t`)

// hasKnownDifference reports whether content may have a difference that the package comment lists.
func hasKnownDifference(content string) bool {
	if knownDifferences.MatchString(content) {
		return true
	}
	documents := yamlv2.NewDecoder(strings.NewReader(content))
	if isJSON([]byte(content)) || documents.Decode(new(any)) != nil {
		return false
	}
	for {
		if err := documents.Decode(new(any)); err != nil {
			return err != io.EOF
		}
	}
}
