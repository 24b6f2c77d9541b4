package encryptionconfig

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

const (
	// The shorter keys start like key32, so that assertSafeError detects all three.
	key32 = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	key24 = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3"
	key16 = "MDEyMzQ1Njc4OWFiY2RlZg=="

	header   = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n"
	identity = "identity: {}"
	aescbc   = "aescbc: {keys: [{name: a, secret: " + key32 + "}]}"
	kmsV1    = "kms: {name: old, endpoint: 'unix:///old.sock'}"
	kmsV2    = "kms: {apiVersion: v2, name: bao, endpoint: 'unix:///kms.sock'}"

	blockFile = header + `resources:
  # A comment.
  - resources:
      - secrets
      - "*.apps" # Another comment.
    providers:
      - kms:
          apiVersion: v2
          name: bao
          endpoint: unix:///kms.sock
          timeout: 3s
      - aesgcm:
          keys:
            - name: a
              secret: ` + key32 + `
      - identity: {}
`
	jsonFile = `{"kind": "EncryptionConfiguration", "apiVersion": "apiserver.config.k8s.io/v1",
"resources": [{"resources": ["secrets"], "providers": [
{"kms": {"name": "old", "endpoint": "unix:///old.sock", "cachesize": 10, "timeout": null}},
{"aescbc": {"keys": [{"name": "a", "secret": "` + key32 + `"}]}}, {"identity": {}}]}]}`
)

// file returns a document whose first rule starts on line 4.
func file(rules ...string) string { return header + "resources:\n" + strings.Join(rules, "") }

// rule returns a rule of two lines, and one more line for each provider.
func rule(resources string, providers ...string) string {
	return "- resources: [" + resources + "]\n  providers:\n  - " + strings.Join(providers, "\n  - ") + "\n"
}

func withProviders(providers ...string) string { return file(rule("secrets", providers...)) }
func withResources(resources string) string    { return file(rule(resources, kmsV2)) }
func edit(content, from, to string) string     { return strings.Replace(content, from, to, 1) }

// withField returns a file whose only provider is kms with an additional field.
func withField(kms, field string) string { return withProviders(edit(kms, "}", ", "+field+"}")) }

func withKey(provider, name, secret string) string {
	return withProviders(fmt.Sprintf("%s: {keys: [{name: %s, secret: %s}]}", provider, name, secret))
}

var validFiles = map[string]string{
	"block style":       blockFile,
	"legacy kind":       "apiVersion: v1\nkind: EncryptionConfig\nresources:\n" + rule("secrets", aescbc),
	"empty API group":   "apiVersion: /v1\nkind: EncryptionConfig\nresources:\n" + rule("secrets", aescbc),
	"identity only":     withProviders(identity),
	"identity first":    withProviders(identity, kmsV2),
	"aescbc, 16 bytes":  withKey("aescbc", "a", key16),
	"aesgcm, 24 bytes":  withKey("aesgcm", "a", key24),
	"secretbox":         withKey("secretbox", "a", key32),
	"repeated key name": withProviders(aescbc, aescbc),

	"KMS v1":                  withField(kmsV1, "apiVersion: v1, cachesize: -1, timeout: 1m30s"),
	"KMS v1, empty version":   withField(kmsV1, "apiVersion: ''"),
	"KMS v1, colon":           withProviders(edit(kmsV1, "old", "'a:b'")),
	"KMS v1, repeated name":   file(rule("secrets", kmsV1), rule("pods", kmsV1)),
	"KMS v1 repeats KMS v2":   withProviders(kmsV2, edit(kmsV1, "old", "bao")),
	"abstract socket":         withProviders(edit(kmsV2, "/kms.sock", "/@kms")),
	"endpoint without a path": withProviders(edit(kmsV2, "unix:///", "UNIX:")),

	"exemption":           file(rule("events", identity), rule("'*.*'", kmsV2)),
	"nested wildcards":    file(rule("secrets", kmsV2), rule("'*.', '*.apps'", aescbc), rule("'*.*'", identity)),
	"repeated resource":   file(rule("secrets", aescbc), rule("secrets.", kmsV2, identity)),
	"unusual resources":   withResources("'a b', 'se*', things.example.org, serviceipallocations."),
	"null resource":       withResources("null"),
	"null fields":         withField(kmsV2, "timeout: ~, cachesize: "),
	"null other provider": withProviders("{identity: {}, kms: null}"),

	"date as a name":       withKey("aescbc", "2026-01-01", key32),
	"quoted boolean":       withKey("aescbc", "'no'", key32),
	"tagged boolean":       withKey("aescbc", "!!str yes", key32),
	"sexagesimal name":     withKey("aescbc", "1:30", key32),
	"signed octal name":    withKey("aescbc", "0o-7", key32),
	"custom tag":           withKey("aescbc", "!custom 1", key32),
	"binary name":          withProviders(edit(kmsV2, "bao", "!!binary /2E=")),
	"float cache size":     withField(kmsV1, "cachesize: 1e3"),
	"hex cache size":       withField(kmsV1, "cachesize: 0x1_0"),
	"literal secret":       edit(blockFile, key32, "|\n                "+key32),
	"alias":                file(rule("secrets", "&a {"+aescbc+"}"), rule("pods", "*a")),
	"alias as a key":       withProviders("&a identity: {}", "*a : {}"),
	"merge key":            withProviders("kms: {<<: &a {apiVersion: v2, endpoint: 'unix:///a'}, name: a}", "kms: {<<: [*a, {name: b}]}"),
	"two merge keys":       withProviders("kms: {<<: {name: a}, <<: {endpoint: 'unix:///a'}}"),
	"second document":      blockFile + "---\nkind: Other\n",
	"document markers":     "%YAML 1.1\n---\n" + blockFile + "...\n",
	"tab after a value":    edit(blockFile, " # Another", "\t# Another"),
	"tab in brackets":      withResources("secrets, # A\n\t# comment.\n\tpods"),
	"byte order mark":      "\ufeff" + blockFile,
	"Windows line endings": strings.ReplaceAll(blockFile, "\n", "\r\n"),
	"comment before JSON":  "# This makes it YAML.\n" + edit(jsonFile, "10", "10.0"),

	"JSON":                 jsonFile,
	"JSON with tabs":       "\n\t" + strings.ReplaceAll(jsonFile, " ", "\n\t"),
	"JSON escapes":         edit(jsonFile, `"old"`, `"\/\ud83d\ude00"`),
	"JSON, boolean string": edit(jsonFile, `"old"`, `"no"`),
}

const (
	firstRule     = "resources[0]"
	firstProvider = firstRule + ".providers[0]"
	firstKey      = firstProvider + ".aescbc.keys[0]"
)

var invalidFiles = map[string]struct {
	content string
	line    int
	field   string
}{
	"empty":                {"", 0, ""},
	"only a comment":       {"# nothing\n", 0, ""},
	"null document":        {"null", 1, ""},
	"list document":        {"- " + key32, 1, ""},
	"empty first document": {"---\n---\n" + blockFile, 2, ""},
	"other kind":           {"apiVersion: v1\nkind: Secret\ndata: {a: " + key32 + "}\n", 2, ""},
	"no kind":              {edit(blockFile, "kind: EncryptionConfiguration\n", ""), 1, ""},
	"no version":           {edit(blockFile, "apiVersion: apiserver.config.k8s.io/v1\n", ""), 1, "apiVersion"},
	"legacy version":       {edit(blockFile, "apiserver.config.k8s.io/", ""), 1, "apiVersion"},
	"legacy kind":          {edit(blockFile, "EncryptionConfiguration", "EncryptionConfig"), 1, "apiVersion"},
	"metadata":             {blockFile + "metadata: {}\n", 19, ""},
	"no rules":             {file(), 3, "resources"},
	"null rule":            {file("- null\n"), 4, firstRule + ".resources"},

	"no resources":           {withResources(""), 4, firstRule + ".resources"},
	"key as the resources":   {file("- resources: " + key32 + "\n"), 4, firstRule + ".resources"},
	"key as a resource":      {withResources(key32), 4, firstRule + ".resources"},
	"ConfigMaps":             {withResources("secrets, ConfigMaps"), 4, firstRule + ".resources"},
	"bare wildcard":          {withResources("'*'"), 4, firstRule + ".resources"},
	"wildcard group":         {withResources("secrets.*"), 4, firstRule + ".resources"},
	"events group":           {withResources("events.events.k8s.io"), 4, firstRule + ".resources"},
	"extensions group":       {withResources("'*.extensions'"), 4, firstRule + ".resources"},
	"no REST API":            {withResources("apiserveripinfo"), 4, firstRule + ".resources"},
	"resource listed twice":  {withResources("secrets, secrets."), 4, firstRule + ".resources"},
	"overlap":                {edit(blockFile, "*.apps", "*."), 7, firstRule + ".resources"},
	"events after *.*":       {file(rule("'*.*'", kmsV2), rule("events", identity)), 7, "resources[1].resources[0]"},
	"wildcard in two rules":  {file(rule("'*.apps'", kmsV2), rule("'*.apps'", aescbc)), 7, "resources[1].resources[0]"},
	"no providers":           {file("- resources: [secrets]\n"), 4, firstRule + ".providers"},
	"null identity":          {withProviders("identity:"), 6, firstProvider},
	"identity as a word":     {withProviders("identity"), 6, firstProvider},
	"identity with a field":  {withProviders("identity: {a: b}"), 6, firstProvider + ".identity"},
	"two providers in one":   {withProviders("{" + identity + ", " + aescbc + "}"), 6, firstProvider},
	"unknown provider":       {withProviders("aesctr: {}"), 6, firstProvider},
	"no keys":                {withProviders("aescbc: {}"), 6, firstProvider + ".aescbc.keys"},
	"no key name":            {withKey("aescbc", "", key32), 6, firstKey + ".name"},
	"no secret":              {withKey("aescbc", "a", "''"), 6, firstKey + ".secret"},
	"secret without padding": {withKey("aescbc", "a", key32[:43]), 6, firstKey + ".secret"},
	"short secret":           {withKey("aescbc", "a", key32[:20]), 6, firstKey + ".secret"},
	"short secretbox secret": {withKey("secretbox", "a", key16), 6, firstProvider + ".secretbox.keys[0].secret"},
	"key as a field name":    {withProviders(edit(aescbc, "secret: ", "secret:")), 6, firstKey},

	"repeated KMS v2 name":  {file(rule("secrets", kmsV2), rule("configmaps", kmsV2)), 9, "resources[1].providers[0].kms.name"},
	"KMS v2 repeats KMS v1": {withProviders(edit(kmsV1, "old", "bao"), kmsV2), 7, firstRule + ".providers[1].kms.name"},
	"colon in a name":       {withProviders(edit(kmsV2, "bao", "'a:b'")), 6, firstProvider + ".kms.name"},
	"no KMS name":           {withProviders(edit(kmsV2, "name: bao, ", "")), 6, firstProvider + ".kms.name"},
	"KMS v3":                {withProviders(edit(kmsV2, "v2", "v3")), 6, firstProvider + ".kms.apiVersion"},
	"cachesize with v2":     {withField(kmsV2, "cachesize: 1000"), 6, firstProvider + ".kms.cachesize"},
	"zero cache size":       {withField(kmsV1, "cachesize: 0"), 6, firstProvider + ".kms.cachesize"},
	"quoted cache size":     {withField(kmsV1, "cachesize: '1'"), 6, firstProvider + ".kms.cachesize"},
	"fractional cache size": {withField(kmsV1, "cachesize: 1.5"), 6, firstProvider + ".kms.cachesize"},
	"large cache size":      {withField(kmsV1, "cachesize: 2147483648"), 6, firstProvider + ".kms.cachesize"},
	"timeout: 3":            {edit(blockFile, "3s", "3"), 13, firstProvider + ".kms.timeout"},
	"zero timeout":          {withField(kmsV2, "timeout: 0s"), 6, firstProvider + ".kms.timeout"},
	"misspelled field":      {edit(blockFile, "timeout", "timeuot"), 13, firstProvider + ".kms"},
	"no endpoint":           {withProviders("kms: {name: a}"), 6, firstProvider + ".kms.endpoint"},
	"endpoint as a path":    {withProviders(edit(kmsV2, "unix://", "")), 6, firstProvider + ".kms.endpoint"},
	"invalid endpoint":      {withProviders(edit(kmsV2, "kms.sock", "%zz")), 6, firstProvider + ".kms.endpoint"},
	"invalid gRPC target":   {withProviders(edit(kmsV2, "kms.sock", "%25zz")), 6, firstProvider + ".kms.endpoint"},

	"case of a field":       {withField(kmsV1, "cacheSize: 1"), 6, firstProvider + ".kms"},
	"repeated field":        {withField(kmsV2, "name: bao"), 6, firstProvider + ".kms.name"},
	"overridden merge":      {withField(kmsV2, "<<: {name: other}"), 6, firstProvider + ".kms.name"},
	"merged scalar":         {withField(kmsV2, "<<: "+key32), 6, firstProvider + ".kms.<<"},
	"YAML 1.1 boolean":      {withKey("aescbc", "no", key32), 6, firstKey + ".name"},
	"number as a name":      {withKey("aescbc", "1", key32), 6, firstKey + ".name"},
	"wrong tag":             {withKey("aescbc", "a", "!!int "+key32), 6, firstKey + ".secret"},
	"key as an alias":       {withKey("aescbc", "a", "*"+key24), 0, ""},
	"recursive alias":       {withProviders("&a {<<: *a}"), 0, ""},
	"unquoted wildcard":     {withResources("*.*"), 4, ""},
	"unterminated quote":    {withKey("aescbc", "a", "'"+key32), 6, ""},
	"tab as indentation":    {edit(blockFile, "  - resources", "\t- resources"), 5, ""},
	"tab before a comment":  {edit(blockFile, "# A comment.", "# A\n\t# comment."), 5, ""},
	"tab between comments":  {edit(withResources("a,\n   \tb"), "  providers", "# A\n \t\n# comment.\n  providers"), 7, ""},
	"YAML in braces":        {edit(jsonFile, `"secrets"`, "secrets"), 2, ""},
	"JSON, trailing data":   {jsonFile + "\n{}", 5, ""},
	"JSON, truncated":       {jsonFile[:len(jsonFile)-1], 4, ""},
	"JSON, repeated field":  {edit(jsonFile, `"timeout"`, `"name"`), 3, firstProvider + ".kms.name"},
	"JSON, case of a field": {edit(jsonFile, `"providers"`, `"Providers"`), 2, firstRule},
	"JSON, float":           {edit(jsonFile, "10", "10.0"), 3, firstProvider + ".kms.cachesize"},
	"JSON, huge number":     {edit(jsonFile, `"old"`, "1e999"), 3, firstProvider + ".kms.name"},
	"JSON, merge key":       {edit(jsonFile, `"timeout": null`, `"<<": {}`), 3, firstProvider + ".kms"},
}

func TestParseAcceptsValidFiles(t *testing.T) {
	for name, content := range validFiles {
		t.Run(name, func(t *testing.T) {
			if _, err := compareWithUpstream(t, t.TempDir(), content); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestParseRejectsInvalidFiles(t *testing.T) {
	for name, c := range invalidFiles {
		_, err := compareWithUpstream(t, t.TempDir(), c.content)
		invalid, ok := errors.AsType[*Error](err)
		if !ok || invalid.Line != c.line || invalid.Field != c.field {
			t.Errorf("%s: got %v, want an error for %q on line %d", name, err, c.field, c.line)
			continue
		}
		goldentest.CheckEntry(t, name, invalid.Cause()+"; "+invalid.Fix)
	}
}

func TestProvidersForJoinsRulesWithTheSameName(t *testing.T) {
	config, err := Parse([]byte(file(rule("secrets, pods", kmsV2), rule("events", identity), rule("secrets.", kmsV1), rule("'*.'", aescbc))))
	if err != nil {
		t.Fatal(err)
	}
	bao := Provider{Type: KMSv2, Name: "bao", Endpoint: "unix:///kms.sock", SocketPath: "/kms.sock"}
	old := Provider{Type: KMSv1, Name: "old", Endpoint: "unix:///old.sock", SocketPath: "/old.sock"}
	for name, want := range map[string]struct {
		providers []Provider
		isCovered bool
	}{
		"secrets":          {[]Provider{bao, old}, true},
		"pods":             {[]Provider{bao}, true},
		"events":           {[]Provider{{Type: Identity}}, false},
		"nodes":            {[]Provider{{Type: AESCBC}}, true},
		"*.":               {[]Provider{{Type: AESCBC}}, true},
		"deployments.apps": {nil, false},
	} {
		providers, isCovered := config.ProvidersFor(ParseResource(name)), config.Covers(ParseResource(name))
		for i := range providers {
			providers[i].source, providers[i].keys = nil, nil
		}
		if !reflect.DeepEqual(providers, want.providers) || isCovered != want.isCovered {
			t.Errorf("%s: providers = %v, covered = %v; want %v", name, providers, isCovered, want)
		}
	}
}

// init copies providers into files that the installer identifies by checksum.
func TestJSONSourceIsEncodedLikeYAMLSource(t *testing.T) {
	encode := func(content string) (text string) {
		config, err := Parse([]byte(content))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range config.Providers() {
			encoded, err := yaml.Marshal(p.Source())
			if err != nil {
				t.Fatal(err)
			}
			text += string(encoded)
		}
		return text
	}
	if asJSON, asYAML := encode(jsonFile), encode("---\n"+jsonFile); asJSON != asYAML || !strings.Contains(asJSON, key32) {
		t.Errorf("read as JSON:\n%s\nread as YAML:\n%s", asJSON, asYAML)
	}
}
