package manager

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
)

const (
	planCRD    = "KMSRotationPlan"
	reportCRD  = "KMSNodeReport"
	clusterCRD = "OpenBaoCluster"

	// celRule is a placeholder for the message of the CEL rule on the rejected field.
	celRule = "<CEL rule>"
)

// invalidSpec describes a change to a valid spec and the error that the API server must return.
type invalidSpec struct {
	name   string
	change managertest.Fields
	field  string
	detail string // a substring of a built-in validation error, or celRule
}

// invalidPlanSpecs violates each validation rule of the KMSRotationPlan spec.
var invalidPlanSpecs = []invalidSpec{
	{"no provider", managertest.Fields{"providerName": nil}, "spec.providerName", "Required value"},
	{"empty provider", managertest.Fields{"providerName": ""}, "spec.providerName", "at least 1 chars long"},
	{"long provider", managertest.Fields{"providerName": strings.Repeat("p", 1025)}, "spec.providerName", "may not be more than 1024"},
	{"newline in provider", managertest.Fields{"providerName": "a\nb"}, "spec.providerName", celRule},
	{"NUL in the provider", managertest.Fields{"providerName": "a\x00b"}, "spec.providerName", celRule},
	{"trailing space in provider", managertest.Fields{"providerName": "a "}, "spec.providerName", celRule},

	{"both names and selector", withNodes(managertest.Fields{"names": []string{"a"}, "selector": managertest.Fields{}}), "spec.nodes", celRule},
	{"no names", withNodes(managertest.Fields{"names": []string{}}), "spec.nodes.names", "at least 1 items"},
	{"duplicate name", withNodes(managertest.Fields{"names": []string{"cp-1", "cp-2", "cp-1"}}), "spec.nodes.names[2]", `Duplicate value: "cp-1"`},
	{"1001 names", withNodes(managertest.Fields{"names": generateNodeNames(1001)}), "spec.nodes.names", "must have at most 1000 items"},
	{"empty name", withNodes(managertest.Fields{"names": []string{""}}), "spec.nodes.names[0]", "at least 1 chars long"},
	{"long name", withNodes(managertest.Fields{"names": []string{strings.Repeat("n", 254)}}), "spec.nodes.names[0]", "may not be more than 253"},
	{"uppercase name", withNodes(managertest.Fields{"names": []string{"CP-1"}}), "spec.nodes.names[0]", "should match"},
	{"name with consecutive dots", withNodes(managertest.Fields{"names": []string{"a..b"}}), "spec.nodes.names[0]", "should match"},
	{"unknown operator", withSelector("Is", "a"), "spec.nodes.selector", celRule},
	{"In without values", withSelector("In"), "spec.nodes.selector", celRule},
	{"NotIn without values", withSelector("NotIn"), "spec.nodes.selector", celRule},
	{"Exists with values", withSelector("Exists", "a"), "spec.nodes.selector", celRule},
	{"DoesNotExist with values", withSelector("DoesNotExist", "a"), "spec.nodes.selector", celRule},

	{"age below a second", managertest.Fields{"reportMaxAge": "999ms"}, "spec.reportMaxAge", celRule},
	{"age above a day", managertest.Fields{"reportMaxAge": "24h1s"}, "spec.reportMaxAge", celRule},
	{"age without a unit", managertest.Fields{"reportMaxAge": "180"}, "spec.reportMaxAge", celRule},
	{"age with an unknown unit", managertest.Fields{"reportMaxAge": "1d"}, "spec.reportMaxAge", celRule},
	{"age overflows", managertest.Fields{"reportMaxAge": "9999999999h"}, "spec.reportMaxAge", celRule},
	{"age too long", managertest.Fields{"reportMaxAge": strings.Repeat("1", 40) + "s"}, "spec.reportMaxAge", "may not be more than 40"},
	{"negative settle time", managertest.Fields{"settleTime": "-5m"}, "spec.settleTime", celRule},
	{"settle time above a week", managertest.Fields{"settleTime": "168h0m0.001s"}, "spec.settleTime", celRule},
	{"malformed settle time", managertest.Fields{"settleTime": "5 minutes"}, "spec.settleTime", celRule},
	{"settle time as a number", managertest.Fields{"settleTime": 300}, "spec.settleTime", "must be of type string"},

	{"rewrite without resources", managertest.Fields{"rewrite": managertest.Fields{"resources": []string{}}},
		"spec.rewrite.resources", "at least 1 items"},
	{"flag as a rewrite resource", managertest.Fields{"rewrite": managertest.Fields{"resources": []string{"--ignore-plans"}}},
		"spec.rewrite.resources[0]", celRule},
	{"duplicate rewrite resource", managertest.Fields{"rewrite": managertest.Fields{"resources": []string{"secrets", "secrets"}}},
		"spec.rewrite.resources[1]", "Duplicate value"},
	{"rewrite resource with an API version",
		managertest.Fields{"rewrite": managertest.Fields{"resources": []string{"apps/v1/deployments"}}}, "spec.rewrite.resources[0]",
		celRule},

	{"empty retirement", managertest.Fields{"retirement": managertest.Fields{}}, "spec.retirement.beforeVersion", "Required value"},
	{"before version 1", withRetirement(managertest.Fields{"beforeVersion": 1}), "spec.retirement.beforeVersion", "greater than or equal to 2"},
	{"before version too large", withRetirement(managertest.Fields{"beforeVersion": 1 << 31}), "spec.retirement.beforeVersion",
		"2147483647"},
	{"handwritten retirement", managertest.Fields{"retirement": managertest.Fields{"beforeVersion": 2}}, "spec.retirement.digest", "Required value"},
	{"malformed plannedAt", withRetirement(managertest.Fields{"plannedAt": "yesterday"}), "spec.retirement.plannedAt", "should match"},
	{"empty backups", withRetirement(managertest.Fields{"backups": ""}), "spec.retirement.backups", "at least 1 chars long"},
	{"long backups", withRetirement(managertest.Fields{"backups": strings.Repeat("b", 1025)}), "spec.retirement.backups", "may not be more than 1024"},
	{"retirement without nodes", withRetirement(managertest.Fields{"nodes": []managertest.Fields{}}), "spec.retirement.nodes", "at least 1 items"},
	{"truncated digest", withRetirement(managertest.Fields{"digest": digest[:70]}), "spec.retirement.digest", "should match"},
	{"scan hash with a prefix", withScan(managertest.Fields{"sha256": digest}), "spec.retirement.scans[0].sha256", "may not be more than 64"},
	{"truncated scan hash", withScan(managertest.Fields{"sha256": digest[8:]}), "spec.retirement.scans[0].sha256", "should match"},
	{"scan revision 0", withScan(managertest.Fields{"revision": 0}), "spec.retirement.scans[0].revision", "greater than or equal to 1"},
	{"negative afterRevision", withScan(managertest.Fields{"afterRevision": -1}),
		"spec.retirement.scans[0].afterRevision", "greater than or equal to 1"},
	{"negative unknown count", withScan(managertest.Fields{"unknown": -1}), "spec.retirement.scans[0].unknown", "greater than or equal to 0"},
	{"scan requires version 0", withScanNeed(managertest.Fields{"transitVersion": 0}),
		"spec.retirement.scans[0].needs[0].transitVersion", "greater than or equal to 1"},
	{"negative live count", withScanNeed(managertest.Fields{"live": -1}), "spec.retirement.scans[0].needs[0].live",
		"greater than or equal to 0"},
	{"shell syntax in resource", withScanNeed(managertest.Fields{"resource": "secrets; reboot"}),
		"spec.retirement.scans[0].needs[0].resource", "should match"},

	{"misspelled field", managertest.Fields{"settletime": "5m"}, "spec.settletime", "unknown field"},
}

func TestPlanRejectsInvalidSpec(t *testing.T) {
	t.Parallel()
	for _, c := range invalidPlanSpecs {
		t.Run(c.name, func(t *testing.T) {
			plan := managertest.NewObject("KMSRotationPlan", managertest.UniqueName(t, "plan"), managertest.Fields{"spec": planSpec(c.change)})
			assertRejected(t, managertest.Env.Client.Create(t.Context(), plan, client.DryRunAll, strict),
				c.field, expectedDetail(t, planCRD, c.field, c.detail))
		})
	}
}

func TestPlanAcceptsBoundaryValues(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name   string
		change managertest.Fields
	}{
		{"minimal spec", nil},
		{"short provider", managertest.Fields{"providerName": "p"}},
		{"long provider", managertest.Fields{"providerName": strings.Repeat("ü", 1024)}},
		{"provider with spaces and punctuation", managertest.Fields{"providerName": "OpenBao, workload A (ü)"}},
		{"one name", withNodes(managertest.Fields{"names": []string{"n"}})},
		{"1000 names", withNodes(managertest.Fields{"names": generateNodeNames(1000)})},
		{"longest name", withNodes(managertest.Fields{"names": []string{strings.Repeat("n", 253)}})},
		{"name with dots", withNodes(managertest.Fields{"names": []string{"ip-10-0-0-1.eu-west-1.compute.internal"}})},
		{"every node", withNodes(managertest.Fields{"selector": managertest.Fields{}})},
		{"label with an empty value",
			withNodes(managertest.Fields{"selector": managertest.Fields{"matchLabels": managertest.Fields{"node-role.kubernetes.io/control-plane": ""}}})},
		{"In", withSelector("In", "a", "b")},
		{"NotIn", withSelector("NotIn", "a")},
		{"Exists", withSelector("Exists")},
		{"DoesNotExist", withSelector("DoesNotExist")},
		{"Exists with no values", withSelector("Exists", []string{}...)},
		{"default nodes", managertest.Fields{"nodes": nil}},
		{"default nodes with an exception", withNodes(managertest.Fields{"except": []string{"cp-3"}})},
		{"shortest age", managertest.Fields{"reportMaxAge": "1s"}},
		{"shortest age in milliseconds", managertest.Fields{"reportMaxAge": "1000ms"}},
		{"longest age", managertest.Fields{"reportMaxAge": "24h"}},
		{"longest age in four parts", managertest.Fields{"reportMaxAge": "23h59m59s1000ms"}},
		{"zero settle time", managertest.Fields{"settleTime": "0s"}},
		{"fractional settle time", managertest.Fields{"settleTime": "0.5h"}},
		{"longest settle time", managertest.Fields{"settleTime": "168h0m0s"}},
		{"rewrite", managertest.Fields{"rewrite": managertest.Fields{
			"resources": []string{"secrets", "services/specs", "example.org/things", "deployments.apps"}}}},
		{"before version 2", withRetirement(managertest.Fields{"beforeVersion": 2})},
		{"largest beforeVersion", withRetirement(managertest.Fields{"beforeVersion": 1<<31 - 1})},
		{"longest backups", withRetirement(managertest.Fields{"backups": strings.Repeat("済", 1024)})},
		{"scan", withScan(managertest.Fields{"plans": []string{"p"}, "afterRevision": 1, "unknown": 0, "needs": []managertest.Fields{}})},
		{"scan with 2048 entries",
			withScan(managertest.Fields{"needs": slices.Repeat([]retirement.ScanNeed{{ProviderName: "kms", KeyIDHash: digest[7:50],
				TransitVersion: 3, Resource: "example.org/things"}}, 2048)})},
		{"scan with a custom resource", withScanNeed(managertest.Fields{"resource": "example.org/things"})},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			plan := managertest.NewObject("KMSRotationPlan", managertest.UniqueName(t, "plan"), managertest.Fields{"spec": planSpec(c.change)})
			if err := managertest.Env.Client.Create(t.Context(), plan, client.DryRunAll, strict); err != nil {
				t.Fatal(err)
			}
			// The manager must be able to decode every object that the API server accepts.
			doc, err := plan.MarshalJSON()
			if err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(doc, new(v1alpha1.KMSRotationPlan)); err != nil {
				t.Errorf("decoding the accepted plan: %v", err)
			}
		})
	}
}

// invalidReports violates the validation rules of KMSNodeReport. A non-nil status is written to the
// status subresource.
var invalidReports = []struct {
	name     string
	provider string
	status   managertest.Fields
	field    string
	detail   string
}{
	{"empty provider", "", nil, "spec.providerName", "at least 1 chars long"},
	{"newline in provider", "a\nb", nil, "spec.providerName", celRule},
	{"leading space in provider", " a", nil, "spec.providerName", celRule},
	{"neither plan nor problem", "a", withRetirementPlans(managertest.Fields{"beforeVersion": 2}), "status.retirementPlans[0]", celRule},
	{"both plan and problem", "a",
		withRetirementPlans(managertest.Fields{"beforeVersion": 2, "plan": loadReportFields("plan.json"), "problem": loadReportFields("problem.json")}),
		"status.retirementPlans[0]", celRule},
	{"before version 1", "a", withRetirementPlans(managertest.Fields{"beforeVersion": 1, "problem": loadReportFields("problem.json")}),
		"status.retirementPlans[0].beforeVersion", "greater than or equal to 2"},
	{"duplicate beforeVersion", "a",
		withRetirementPlans(managertest.Fields{"beforeVersion": 2, "problem": loadReportFields("problem.json")},
			managertest.Fields{"beforeVersion": 2, "problem": loadReportFields("problem.json")}),
		"status.retirementPlans", celRule},
	{"257 retirement plans", "a", withRetirementPlans(generateRetirementPlans(257)...),
		"status.retirementPlans", "must have at most 256 items"},
	{"unknown report field", "a", managertest.Fields{"report": managertest.Fields{"more": 1}}, "status.report.more", "unknown field"},
	{"malformed time", "a", managertest.Fields{"observedAt": "yesterday"}, "status.observedAt", "date-time"},
}

func withRetirementPlans(all ...managertest.Fields) managertest.Fields {
	return managertest.Fields{"retirementPlans": all}
}

func generateRetirementPlans(n int) []managertest.Fields {
	var all []managertest.Fields
	for i := range n {
		all = append(all, managertest.Fields{"beforeVersion": i + 2, "problem": loadReportFields("problem.json")})
	}
	return all
}

func TestNodeReportValidation(t *testing.T) {
	t.Parallel()
	for _, c := range invalidReports {
		t.Run(c.name, func(t *testing.T) {
			node := managertest.UniqueName(t, "node")
			o := managertest.NewObject("KMSNodeReport", "a."+node, managertest.Fields{"spec": managertest.Fields{"providerName": c.provider, "nodeName": node}})
			if c.status == nil {
				assertRejected(t, managertest.Env.Client.Create(t.Context(), o, client.DryRunAll, strict),
					c.field, expectedDetail(t, reportCRD, c.field, c.detail))
				return
			}
			managertest.CreateObject(t, o)
			o.Object["status"] = managertest.NormalizeJSON(c.status)
			assertRejected(t, managertest.Env.Client.Status().Update(t.Context(), o, strict), c.field, expectedDetail(t, reportCRD, c.field, c.detail))
		})
	}
}

// The name must match the spec, so that one reporter cannot occupy the name of another's report.
func TestNodeReportName(t *testing.T) {
	t.Parallel()
	nameRule := ruleMessage(t, reportCRD, "", false)
	node := managertest.UniqueName(t, "cp-1")
	for _, c := range []struct {
		description, provider, name string
		valid                       bool
	}{
		{"provider and node", "a", "a." + node, true},
		{"hashed provider", "Keys of a", managertest.EmptyReport(node, "Keys of a").Name, true},
		{"hashed long provider", strings.Repeat("a", 64), managertest.EmptyReport(node, strings.Repeat("a", 64)).Name, true},
		{"wrong provider", "a", "b." + node, false},
		{"wrong node", "a", "a.x" + node, false},
		{"unnecessary hash", "a", managertest.EmptyReport(node, "A").Name, false},
		{"hashed provider with wrong node", "A", managertest.EmptyReport("x"+node, "A").Name, false},
		{"too short for a hash", "A", "xa", false},
	} {
		o := managertest.NewObject("KMSNodeReport", c.name, managertest.Fields{"spec": managertest.Fields{"providerName": c.provider, "nodeName": node}})
		err := managertest.Env.Client.Create(t.Context(), o, client.DryRunAll, strict)
		if c.valid && err != nil || !c.valid && (err == nil || !strings.Contains(err.Error(), nameRule)) {
			t.Errorf("%s: got error %v, want valid = %t", c.description, err, c.valid)
		}
	}
	assertRejected(t, managertest.Env.Client.Create(t.Context(),
		managertest.NewObject("KMSNodeReport", node, managertest.Fields{"spec": managertest.Fields{"providerName": "a"}}), client.DryRunAll, strict),
		"spec.nodeName", "Required value")
}

func TestEveryCELRuleHasTestCase(t *testing.T) {
	t.Parallel()
	// These rules have dedicated tests.
	covered := []string{
		ruleMessage(t, planCRD, "spec.providerName", true),
		ruleMessage(t, reportCRD, "", false),
		ruleMessage(t, clusterCRD, "", false),
		ruleMessage(t, clusterCRD, "spec.seal", true),
	}
	for _, c := range invalidPlanSpecs {
		covered = append(covered, expectedDetail(t, planCRD, c.field, c.detail))
	}
	for _, c := range invalidReports {
		covered = append(covered, expectedDetail(t, reportCRD, c.field, c.detail))
	}
	for _, c := range invalidClusterSpecs {
		covered = append(covered, expectedDetail(t, clusterCRD, c.field, c.detail))
	}
	for _, c := range invalidStorageUpdates {
		covered = append(covered, ruleMessage(t, clusterCRD, c.field, true))
	}
	for crd, schema := range managertest.Env.Schemas {
		for _, message := range allRuleMessages(schema) {
			if !slices.Contains(covered, message) {
				t.Errorf("%s: no test case violates the rule with message %q", crd, message)
			}
		}
	}
}

// expectedDetail resolves celRule to the message of the field's rule, and returns any other detail
// unchanged.
func expectedDetail(t *testing.T, crd, field, detail string) string {
	t.Helper()
	if detail == celRule {
		return ruleMessage(t, crd, field, false)
	}
	return detail
}

// ruleMessage returns the message of the CEL rule on a field, so that tests can identify the rule
// without repeating its wording. An empty field is the object's root. transition selects the rule
// that refers to oldSelf.
func ruleMessage(t *testing.T, crd, field string, transition bool) string {
	t.Helper()
	schema := *managertest.Env.Schemas[crd]
	for _, segment := range strings.FieldsFunc(field, func(r rune) bool { return r == '.' }) {
		property, _, indexed := strings.Cut(segment, "[")
		schema = schema.Properties[property]
		if indexed {
			schema = *schema.Items.Schema
		}
	}
	var matches []string
	for _, rule := range schema.XValidations {
		if strings.Contains(rule.Rule, "oldSelf") == transition {
			matches = append(matches, rule.Message)
		}
	}
	if len(matches) != 1 || matches[0] == "" {
		t.Fatalf("%s: field %q has rule messages %q, want exactly one", crd, field, matches)
	}
	return matches[0]
}

// allRuleMessages returns the messages of all CEL rules in s and its descendants.
func allRuleMessages(s *apiextensionsv1.JSONSchemaProps) []string {
	var all []string
	for _, rule := range s.XValidations {
		all = append(all, rule.Message)
	}
	for _, field := range s.Properties {
		all = append(all, allRuleMessages(&field)...)
	}
	if s.Items != nil {
		all = append(all, allRuleMessages(s.Items.Schema)...)
	}
	return all
}
