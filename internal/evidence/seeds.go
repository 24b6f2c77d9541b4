package evidence

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/kms"
)

const (
	decryptTimeout    = 30 * time.Second
	decryptRetryDelay = 500 * time.Millisecond
	// decryptAttempts is the number of requests for a seed whose result remains unknown.
	decryptAttempts = 3
	// maxUnknownSeeds is the number of consecutive unknown results after which a provider is
	// skipped, so that an outage does not cost a timeout for every seed.
	maxUnknownSeeds = 3
)

// Decrypter is a KMS v2 client. It returns gRPC status errors from the provider.
type Decrypter interface {
	Decrypt(ctx context.Context, uid string, encrypted *kmsapi.EncryptResponse) (*kmsapi.DecryptResponse, error)
}

// Seeds collects the distinct encrypted seeds of a scan. Pass Add as Options.OnEnvelope.
type Seeds struct {
	collectNames bool
	// byRequest is keyed by the whole Decrypt request, because corrupt annotations make an
	// otherwise intact seed unusable.
	byRequest map[string]*encryptedSeed
}

type encryptedSeed struct {
	request *kmsapi.EncryptResponse
	usage   map[seedUser]*KeyUsage
}

type seedUser struct{ provider, resource string }

// NewSeeds returns an empty collection. If names is set, problems list the affected objects.
func NewSeeds(names bool) *Seeds {
	return &Seeds{collectNames: names, byRequest: map[string]*encryptedSeed{}}
}

// Add records one stored value. It is not safe for concurrent use.
func (s *Seeds) Add(envelope Envelope) {
	key := encodeRequestKey(envelope)
	seed := s.byRequest[key]
	if seed == nil {
		seed = &encryptedSeed{request: copyRequest(envelope), usage: map[seedUser]*KeyUsage{}}
		s.byRequest[key] = seed
	}
	user := seedUser{string(envelope.ProviderName), string(envelope.Resource)}
	usage := seed.usage[user]
	if usage == nil {
		usage = &KeyUsage{ScanNeed: retirement.ScanNeed{ProviderName: user.provider, Resource: user.resource,
			KeyIDHash: identity.Hash(seed.request.KeyId), TransitVersion: envelope.TransitVersion}}
		seed.usage[user] = usage
	}
	if !envelope.Live {
		usage.Retained++
		return
	}
	usage.Live++
	if s.collectNames {
		usage.Objects = append(usage.Objects, string(envelope.Object))
	}
}

// listAnnotations returns the encoded map entries of the envelope's annotations.
func listAnnotations(envelope Envelope) (entries [][]byte) {
	// The scan has already validated the message.
	_ = forEachField(envelope.Message, func(field protowire.Number, content []byte) error {
		if field == fieldAnnotations {
			entries = append(entries, content)
		}
		return nil
	})
	return entries
}

// encodeRequestKey sorts the annotations, because the API server encodes them in random order.
func encodeRequestKey(envelope Envelope) string {
	annotations := listAnnotations(envelope)
	slices.SortFunc(annotations, bytes.Compare)
	key := protowire.AppendBytes(protowire.AppendBytes(nil, envelope.KeyID), envelope.Seed)
	for _, entry := range annotations {
		key = protowire.AppendBytes(key, entry)
	}
	return string(key)
}

func copyRequest(envelope Envelope) *kmsapi.EncryptResponse {
	request := &kmsapi.EncryptResponse{KeyId: string(envelope.KeyID), Ciphertext: bytes.Clone(envelope.Seed), Annotations: map[string][]byte{}}
	for _, entry := range listAnnotations(envelope) {
		name, value, _ := readFieldPair(entry, 1, 2)
		request.Annotations[string(name)] = bytes.Clone(value)
	}
	return request
}

// DecryptSeeds sends each seed to the providers until one decrypts it, discards the plaintext and
// stores the outcome in e.KeyCheck. Requests are sequential, to leave capacity for the API server.
// It returns an error only if ctx ends.
func (e *Evidence) DecryptSeeds(ctx context.Context, seeds *Seeds, clients []Decrypter, progress func(done, total int)) error {
	var providers []*seedProvider
	for _, client := range clients {
		providers = append(providers, &seedProvider{client: client})
	}
	var problems []KeyProblem
	decrypted, total := 0, len(seeds.byRequest)
	for i, key := range slices.Sorted(maps.Keys(seeds.byRequest)) {
		progress(i, total)
		seed := seeds.byRequest[key]
		reason, message := decryptWithAny(ctx, providers, seed.request)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if reason == "" {
			decrypted++
			continue
		}
		for _, usage := range seed.usage {
			problems = append(problems, KeyProblem{*usage, reason, message})
		}
	}
	e.setKeyCheck(MethodDecryption, fmt.Sprintf("Decrypted %d of %d distinct seeds.", decrypted, total), mergeProblems(problems))
	return nil
}

// decryptWithAny returns an empty reason if a provider decrypts the seed.
func decryptWithAny(ctx context.Context, providers []*seedProvider, request *kmsapi.EncryptResponse) (reason, message string) {
	reason = KeyRejected
	remedy := "Pass the socket of every provider that the backup uses, or find the cause with --key-metadata."
	var causes []string
	for _, provider := range providers {
		err := provider.decrypt(ctx, request)
		if err == nil {
			return "", ""
		}
		if !isSeedRejected(err) {
			reason, remedy = KeyUnknown, "Check the provider with `bao-kms-provider doctor` and try again."
		}
		causes = append(causes, status.Convert(err).Message())
	}
	return reason, strings.Join(causes, "; ") + ". " + remedy
}

// isSeedRejected reports whether the error concerns the seed or its key, as opposed to the
// availability of the provider. See the error table in docs/design/kms-service.md.
func isSeedRejected(err error) bool {
	return status.Code(err) == codes.NotFound || status.Code(err) == codes.InvalidArgument
}

// seedProvider adds retries to a Decrypter, and stops calling it during an outage.
type seedProvider struct {
	client       Decrypter
	unknownSeeds int
	lastErr      error
}

func (p *seedProvider) decrypt(ctx context.Context, request *kmsapi.EncryptResponse) error {
	if p.unknownSeeds >= maxUnknownSeeds {
		return p.lastErr
	}
	for attempt := range decryptAttempts {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Duration(attempt) * decryptRetryDelay):
		}
		if p.lastErr = p.sendRequest(ctx, request); p.lastErr == nil || isSeedRejected(p.lastErr) {
			p.unknownSeeds = 0
			return p.lastErr
		}
	}
	p.unknownSeeds++
	return p.lastErr
}

func (p *seedProvider) sendRequest(ctx context.Context, request *kmsapi.EncryptResponse) error {
	ctx, cancel := context.WithTimeout(ctx, decryptTimeout)
	defer cancel()
	response, err := p.client.Decrypt(ctx, kms.BackupCheckUID, request)
	clear(response.GetPlaintext())
	return err
}

// mergeProblems sorts the problems and combines those that differ only in their seed.
func mergeProblems(problems []KeyProblem) (merged []KeyProblem) {
	compare := func(a, b KeyProblem) int {
		return cmp.Or(cmp.Compare(a.ProviderName, b.ProviderName), cmp.Compare(a.TransitVersion, b.TransitVersion),
			cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.KeyIDHash, b.KeyIDHash), cmp.Compare(a.Message, b.Message))
	}
	slices.SortFunc(problems, compare)
	for _, p := range problems {
		if len(merged) == 0 || compare(merged[len(merged)-1], p) != 0 {
			merged = append(merged, p)
			continue
		}
		last := &merged[len(merged)-1]
		last.Live += p.Live
		last.Retained += p.Retained
		last.Objects = append(last.Objects, p.Objects...)
	}
	for _, p := range merged {
		slices.Sort(p.Objects)
	}
	return merged
}
