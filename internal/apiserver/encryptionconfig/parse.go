package encryptionconfig

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"

	"go.yaml.in/yaml/v3"
)

const (
	apiVersion = "apiserver.config.k8s.io/v1"
	kind       = "EncryptionConfiguration"
	// legacyKind is in the core group. Talos uses it.
	legacyKind = "EncryptionConfig"

	wrongFileFix = "use the file in kube-apiserver's --encryption-provider-config flag"
)

// Parse parses and validates an EncryptionConfiguration in YAML or JSON. The error is an *Error for
// the first problem.
func Parse(content []byte) (*Config, error) {
	parseSyntax := parseYAML
	if isJSON(content) {
		parseSyntax = parseJSON
	}
	root, err := parseSyntax(content)
	if err != nil {
		return nil, err
	}
	var p parser
	rules := p.readDocument(root)
	if p.err != nil {
		return nil, p.err
	}
	return &Config{Rules: rules, SHA256: fmt.Sprintf("%x", sha256.Sum256(content))}, nil
}

// parser reads a document from top to bottom.
type parser struct {
	decoder
	// wildcards and kmsNames hold the values so far, which restrict later ones.
	wildcards []Resource
	kmsNames  []string
}

func (p *parser) readDocument(root *yaml.Node) (rules []Rule) {
	fields := p.readMapping(newField(root, "", root.Line), "apiVersion", "kind", "resources")
	version := p.readString(fields["apiVersion"])
	switch p.readString(fields["kind"]) {
	case kind:
		if version != apiVersion {
			p.reject(fields["apiVersion"], "does not match the kind", "set it to "+apiVersion)
		}
	case legacyKind:
		if version != "v1" && version != "/v1" {
			p.reject(fields["apiVersion"], "does not match the kind", "set it to "+apiVersion+", and the kind to "+kind)
		}
	default:
		// Any earlier error is probably a field of another kind of file.
		p.err = &Error{Line: fields["kind"].line, Text: "does not have the kind " + kind, Fix: wrongFileFix}
	}
	for _, f := range p.readList(fields["resources"], "add resources and their providers, or "+wrongFileFix) {
		rules = append(rules, p.readRule(f))
	}
	return rules
}

func (p *parser) readRule(f field) Rule {
	fields := p.readMapping(f, "resources", "providers")
	rule := Rule{Resources: p.readResources(fields["resources"])}
	for _, element := range p.readList(fields["providers"], "add a provider, or identity: {} for plaintext") {
		rule.Providers = append(rule.Providers, p.readProvider(element))
	}
	return rule
}

func (p *parser) readResources(list field) (names []string) {
	for _, f := range p.readList(list, noResourcesFix) {
		name := p.readString(f)
		if problem := checkResource(name, names); problem != nil {
			p.reject(field{path: list.path, line: f.line}, problem.Text, problem.Fix)
		}
		resource := ParseResource(name)
		if slices.ContainsFunc(p.wildcards, func(w Resource) bool { return w.Matches(resource) }) {
			p.reject(f, "is masked by an earlier wildcard", "move it before the rule with the wildcard, or remove it")
		}
		if resource.Name == Wildcard {
			p.wildcards = append(p.wildcards, resource)
		}
		names = append(names, name)
	}
	return names
}

func (p *parser) readProvider(f field) Provider {
	types := []string{"kms", string(AESCBC), string(AESGCM), string(Secretbox), string(Identity)}
	fields := p.readMapping(f, types...)
	types = slices.DeleteFunc(types, func(name string) bool { return !fields[name].isSet() })
	if len(types) == 0 {
		p.reject(f, "has no provider", "set kms, aescbc, aesgcm, secretbox or identity: {}")
		return Provider{}
	}
	if len(types) > 1 {
		p.reject(f, "has several providers", "start each provider with its own dash")
	}
	provider, settings := Provider{Type: ProviderType(types[0])}, fields[types[0]]
	switch provider.Type {
	case Identity:
		p.readMapping(settings)
	case AESCBC, AESGCM:
		provider.keys = p.readKeys(settings, 16, 24, 32)
	case Secretbox:
		provider.keys = p.readKeys(settings, 32)
	default:
		provider = p.readKMS(settings)
	}
	provider.source = f.node
	return provider
}

// readKeys reads a provider with local keys. sizes lists the valid key sizes in bytes.
func (p *parser) readKeys(f field, sizes ...int) (keys []*localKey) {
	const secretFix = "use a base64-encoded key of 32 bytes; never change a key that has encrypted data"
	for _, element := range p.readList(p.readMapping(f, "keys")["keys"], "add a key with a name and a secret") {
		fields := p.readMapping(element, "name", "secret")
		name, secret := p.readRequiredString(fields["name"], "give the key a name"), p.readRequiredString(fields["secret"], secretFix)
		keys = append(keys, &localKey{name, secret})
		switch key, err := base64.StdEncoding.DecodeString(secret); {
		case err != nil:
			p.reject(fields["secret"], "is not valid base64", secretFix)
		case !slices.Contains(sizes, len(key)):
			p.reject(fields["secret"], fmt.Sprintf("has an unsupported size of %d bytes", len(key)), secretFix)
		}
	}
	return keys
}

func (p *parser) readKMS(f field) Provider {
	fields := p.readMapping(f, "apiVersion", "name", "endpoint", "timeout", "cachesize")
	provider := Provider{
		Name:     p.readRequiredString(fields["name"], "give the provider a name"),
		Endpoint: p.readRequiredString(fields["endpoint"], endpointFix),
	}
	provider.SocketPath = p.parseEndpoint(fields["endpoint"], provider.Endpoint)
	if timeout := fields["timeout"]; timeout.isSet() && p.readDuration(timeout) <= 0 {
		p.reject(timeout, "is not positive", "use a duration such as 3s")
	}
	switch cacheSize := fields["cachesize"]; p.readString(fields["apiVersion"]) {
	case "", "v1":
		provider.Type = KMSv1
		if cacheSize.isSet() && p.readInt32(cacheSize) == 0 {
			p.reject(cacheSize, "is zero", "use a positive size, or a negative one to disable the cache")
		}
	case "v2":
		provider.Type = KMSv2
		if cacheSize.isSet() {
			p.reject(cacheSize, "is not supported by KMS v2", "remove it")
		}
		if problem := CheckKMSName(provider.Name); problem != nil {
			p.reject(fields["name"], problem.Text, problem.Fix)
		}
		if slices.Contains(p.kmsNames, provider.Name) {
			p.reject(fields["name"], "repeats the name of an earlier KMS provider",
				"list the resources in one rule, or use another name for a provider that has not encrypted data")
		}
	default:
		p.reject(fields["apiVersion"], "is neither v1 nor v2", "set it to v2")
	}
	p.kmsNames = append(p.kmsNames, provider.Name)
	return provider
}

const endpointFix = "use unix:// followed by the absolute path of the socket"

// parseEndpoint returns the socket path of a KMS endpoint.
func (p *parser) parseEndpoint(f field, endpoint string) string {
	u, err := url.Parse(endpoint)
	if err == nil {
		// The API server passes the decoded path to gRPC, which parses it as part of another URL.
		_, err = url.Parse("passthrough:///" + u.Path)
	}
	if err != nil || u.Scheme != "unix" {
		p.reject(f, "is not a valid unix URL", endpointFix)
		return ""
	}
	return u.Path
}
