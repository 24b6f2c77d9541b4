package view

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/text"
)

// ClusterKind is the kind of the JSON output for a cluster without plans.
const ClusterKind = "ClusterStatus"

// Cluster is the JSON output for a cluster without plans.
type Cluster struct {
	APIVersion string      `json:"apiVersion"`
	Kind       string      `json:"kind"`
	Encryption *Encryption `json:"encryption"`
}

// Encryption is the measured state of the cluster that the kubeconfig selects. docs/status.md
// documents the fields.
type Encryption struct {
	// Result is pass, warn, unknown or fail.
	Result report.Result `json:"result"`
	// UnrelatedToPlans is true if the plans describe other clusters, as in a management
	// cluster. Result then does not decide the exit code.
	UnrelatedToPlans bool        `json:"unrelatedToPlans,omitempty"`
	Resources        []Resource  `json:"resources"`
	Keys             []Key       `json:"keys"`
	APIServers       []APIServer `json:"apiServers"`
	// Checks has one result for each check of the assessment.
	Checks []report.Check `json:"checks"`
	// Skipped describes the facts that are missing.
	Skipped []string `json:"skipped"`
	Next    Step     `json:"next"`

	assessment health.Assessment
}

// Resource lists the providers with which the API servers store a resource.
type Resource struct {
	Name string `json:"name"`
	// StoredWith has the format of metrics.ResourceWrites.Providers.
	StoredWith []string `json:"storedWith"`
}

// Key is the current key of a KMS v2 provider on at least one API server.
type Key struct {
	// ProviderName is the name in the EncryptionConfiguration. It is empty if only a node report has the key.
	ProviderName string `json:"providerName,omitempty"`
	KeyIDHash    string `json:"keyIDHash"`
	// TransitVersion is known only from node reports.
	TransitVersion int `json:"transitVersion,omitempty"`
}

// APIServer states what could be read from an API server.
type APIServer struct {
	// Name is the name of its node, or an address.
	Name          string `json:"name"`
	Reached       bool   `json:"reached"`
	ListedSecrets bool   `json:"listedSecrets"`
	// Error explains why its readiness or metrics are missing.
	Error string `json:"error,omitempty"`
}

// Step is the one action that an operator should take next.
type Step struct {
	// Reason is the reason code of the finding that the step resolves, or empty if there is none.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message"`
	Command string `json:"command,omitempty"`
}

// EncryptionFacts is the input of NewEncryption.
type EncryptionFacts struct {
	Nodes      []health.Node
	APIServers []APIServer
	// ProviderNames maps key ID hashes to the names of their providers.
	ProviderNames map[string]string
	Skipped       []string
	TransitKey    health.TransitKey
}

// NewEncryption assesses the facts. The result is at best unknown if neither an API server's metrics
// nor a provider shows whether the cluster encrypts at all.
func NewEncryption(f EncryptionFacts) *Encryption {
	a := health.Assess(health.Facts{Nodes: f.Nodes})
	e := &Encryption{
		Result: a.Result(), Resources: listResources(f.Nodes), Keys: listKeys(f), APIServers: f.APIServers,
		Checks: a.Checks(f.TransitKey), Skipped: f.Skipped, assessment: a,
		Next: Step{Message: "No step is required. To verify the objects in etcd, follow docs/verify-encryption.md."},
	}
	switch {
	case len(a.Findings) > 0 && (e.IsFaulty() || e.isObserved()):
		finding := a.Findings[0]
		e.Next = Step{Reason: string(finding.Reason), Message: health.FormatSentence(finding.NextStep()), Command: finding.Command(f.TransitKey)}
	case !e.isObserved():
		e.Result, e.Next = report.Unknown, Step{Message: "Run the command as a user who may get the API server's /metrics."}
	}
	return e
}

// IsFaulty reports whether the result is fail or unknown.
func (e *Encryption) IsFaulty() bool { return e.Result.Severity() > report.Warn.Severity() }

func (e *Encryption) isObserved() bool {
	return slices.ContainsFunc(e.assessment.Only(health.CheckAPIServerWrites, health.CheckProviderReady).Coverage,
		func(c health.Coverage) bool { return c.IsEvaluated })
}

// listResources prefers the writes under the loaded configurations to earlier ones.
func listResources(nodes []health.Node) []Resource {
	current, earlier := map[string][]string{}, map[string][]string{}
	for _, n := range nodes {
		if n.Metrics == nil {
			continue
		}
		for _, w := range n.Metrics.Writes {
			providers := current
			if w.IsUndated {
				providers = earlier
			}
			providers[w.Resource] = append(providers[w.Resource], w.Providers...)
		}
	}
	maps.Copy(earlier, current)
	if len(earlier) > 1 { // an API server that names resources omits the name only for internal writes
		delete(earlier, metrics.UnknownResource)
	}
	resources := []Resource{}
	for _, name := range slices.Sorted(maps.Keys(earlier)) {
		resources = append(resources, Resource{name, slices.Compact(slices.Sorted(slices.Values(earlier[name])))})
	}
	return resources
}

func listKeys(f EncryptionFacts) []Key {
	hashes, versions := map[string]bool{}, map[string]int{}
	for _, n := range f.Nodes {
		if n.Metrics != nil {
			for _, hash := range n.Metrics.KeyIDHashes {
				hashes[hash] = true
			}
		}
		if n.Provider != nil {
			for _, s := range n.Provider.Versions {
				versions[s.KeyIDHash] = s.TransitVersion
			}
		}
	}
	keys := []Key{}
	for _, hash := range slices.Sorted(maps.Keys(hashes)) {
		keys = append(keys, Key{f.ProviderNames[hash], hash, versions[hash]})
	}
	return keys
}

// WriteCluster writes the state of a cluster without plans, and its next step.
func WriteCluster(w io.Writer, e *Encryption) error {
	page := text.NewPage(text.Style{})
	e.writeSummary(page)
	e.writeNextStep(page)
	_, err := io.WriteString(w, page.String())
	return err
}

// decidesNextStep reports whether the cluster needs a repair before any step of a plan. e may be nil.
func (e *Encryption) decidesNextStep() bool { return e != nil && !e.UnrelatedToPlans && e.IsFaulty() }

// writeSummary writes nothing if e is nil.
func (e *Encryption) writeSummary(page *text.Page) {
	if e == nil {
		return
	}
	if e.UnrelatedToPlans {
		page.Heading("Encryption of the cluster that stores the plans: " + e.describeResult())
		page.Paragraph("  ", 2, "No plan is known to describe it, so it does not affect the exit code.")
	} else {
		page.Heading("Encryption of this cluster: " + e.describeResult())
	}
	page.Fields(
		text.Field{Name: "Resources", Value: e.describeResources()},
		text.Field{Name: "Key", Value: e.describeKeys()},
		text.Field{Name: "Reads", Value: e.describeReads()},
		text.Field{Name: "API servers", Value: e.describeAPIServers()},
		text.Field{Name: "Skipped", Value: strings.Join(e.Skipped, "; ")},
	)
	for i, finding := range e.assessment.Findings {
		if i == 0 {
			page.Blank()
		}
		page.Paragraph(fmt.Sprintf("  %s: ", finding.Result), 4, finding.Message())
	}
}

func (e *Encryption) writeNextStep(page *text.Page) {
	heading := "Next step"
	if !e.IsFaulty() {
		heading += " (optional)"
	}
	page.Heading(heading)
	page.Paragraph("  ", 2, e.Next.Message)
	if e.Next.Command != "" {
		page.Command(4, e.Next.Command)
	}
}

func (e *Encryption) describeResult() string {
	isEncrypted := func(r Resource) bool { return !slices.Equal(r.StoredWith, []string{metrics.IdentityProvider}) }
	switch {
	case e.Next.Reason == string(health.ReasonKeyNotLoaded) && len(e.Keys) == 0 && slices.ContainsFunc(e.Resources, isEncrypted):
		return "no KMS v2 provider"
	case e.Next.Reason == string(health.ReasonKeyNotLoaded) && len(e.Keys) == 0 && !e.failsReads():
		return "not enabled"
	case e.Result == report.Fail:
		return "failing"
	case e.Result == report.Unknown:
		return "unknown"
	}
	return "healthy as far as checked"
}

// describeResources groups the resources by their providers.
func (e *Encryption) describeResources() string {
	groups := map[string][]string{}
	for _, r := range e.Resources {
		var providers []string
		for _, provider := range r.StoredWith {
			providers = append(providers, describeProvider(provider))
		}
		description := strings.Join(providers, " or ")
		groups[description] = append(groups[description], r.Name)
	}
	var lines []string
	for _, description := range slices.Sorted(maps.Keys(groups)) {
		lines = append(lines, strings.Join(groups[description], ", ")+": "+description)
	}
	return cmp.Or(strings.Join(lines, "; "), "none observed")
}

func describeProvider(provider string) string {
	if name, isKMS := metrics.KMSProviderName(provider); isKMS {
		return "KMS v2 provider " + name
	}
	if name, isKMS := strings.CutPrefix(provider, "kms:v1:"); isKMS {
		return "KMS v1 provider " + name
	}
	if provider == metrics.IdentityProvider {
		return "plaintext"
	}
	return "local " + strings.TrimSuffix(provider, ":v1") + " key"
}

func (e *Encryption) describeKeys() string {
	var keys []string
	for _, key := range e.Keys {
		description := key.KeyIDHash[:min(hashPrefixLength, len(key.KeyIDHash))]
		if key.ProviderName != "" {
			description += " from provider " + key.ProviderName
		}
		if key.TransitVersion > 0 {
			description += fmt.Sprintf(" (version %d)", key.TransitVersion)
		}
		keys = append(keys, description)
	}
	return strings.Join(keys, "; ")
}

func (e *Encryption) failsReads() bool {
	return e.assessment.Only(health.CheckAPIServerReads, health.CheckProviderDecryption).Result() == report.Fail
}

func (e *Encryption) describeReads() string {
	switch {
	case e.failsReads():
		return "decryption fails"
	case slices.ContainsFunc(e.APIServers, func(s APIServer) bool { return s.ListedSecrets }):
		return "no decryption fails, and listing Secrets works"
	case e.assessment.Only(health.CheckAPIServerReads).Result() == report.Pass:
		return "no decryption fails"
	}
	return "unknown"
}

func (e *Encryption) describeAPIServers() string {
	var reached, unreached []string
	for _, s := range e.APIServers {
		if s.Reached {
			reached = append(reached, s.Name)
		} else {
			unreached = append(unreached, s.Name)
		}
	}
	description := "reached " + cmp.Or(strings.Join(reached, ", "), "none")
	if len(unreached) > 0 {
		description += "; no direct connection to " + strings.Join(unreached, ", ")
	}
	return description
}
