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
	change fields
	field  string
	detail string // a substring of a built-in validation error, or celRule
}

// invalidPlanSpecs violates each validation rule of the KMSRotationPlan spec.
var invalidPlanSpecs = []invalidSpec{
	{"no provider", fields{"providerName": nil}, "spec.providerName", "Required value"},
	{"empty provider", fields{"providerName": ""}, "spec.providerName", "at least 1 chars long"},
	{"long provider", fields{"providerName": strings.Repeat("p", 1025)}, "spec.providerName", "may not be more than 1024"},
	{"newline in provider", fields{"providerName": "a\nb"}, "spec.providerName", celRule},
	{"NUL in the provider", fields{"providerName": "a\x00b"}, "spec.providerName", celRule},
	{"trailing space in provider", fields{"providerName": "a "}, "spec.providerName", celRule},

	{"both names and selector", withNodes(fields{"names": []string{"a"}, "selector": fields{}}), "spec.nodes", celRule},
	{"no names", withNodes(fields{"names": []string{}}), "spec.nodes.names", "at least 1 items"},
	{"duplicate name", withNodes(fields{"names": []string{"cp-1", "cp-2", "cp-1"}}), "spec.nodes.names[2]", `Duplicate value: "cp-1"`},
	{"1001 names", withNodes(fields{"names": generateNodeNames(1001)}), "spec.nodes.names", "must have at most 1000 items"},
	{"empty name", withNodes(fields{"names": []string{""}}), "spec.nodes.names[0]", "at least 1 chars long"},
	{"long name", withNodes(fields{"names": []string{strings.Repeat("n", 254)}}), "spec.nodes.names[0]", "may not be more than 253"},
	{"uppercase name", withNodes(fields{"names": []string{"CP-1"}}), "spec.nodes.names[0]", "should match"},
	{"name with consecutive dots", withNodes(fields{"names": []string{"a..b"}}), "spec.nodes.names[0]", "should match"},
	{"unknown operator", withSelector("Is", "a"), "spec.nodes.selector", celRule},
	{"In without values", withSelector("In"), "spec.nodes.selector", celRule},
	{"NotIn without values", withSelector("NotIn"), "spec.nodes.selector", celRule},
	{"Exists with values", withSelector("Exists", "a"), "spec.nodes.selector", celRule},
	{"DoesNotExist with values", withSelector("DoesNotExist", "a"), "spec.nodes.selector", celRule},

	{"age below a second", fields{"reportMaxAge": "999ms"}, "spec.reportMaxAge", celRule},
	{"age above a day", fields{"reportMaxAge": "24h1s"}, "spec.reportMaxAge", celRule},
	{"age without a unit", fields{"reportMaxAge": "180"}, "spec.reportMaxAge", celRule},
	{"age with an unknown unit", fields{"reportMaxAge": "1d"}, "spec.reportMaxAge", celRule},
	{"age overflows", fields{"reportMaxAge": "9999999999h"}, "spec.reportMaxAge", celRule},
	{"age too long", fields{"reportMaxAge": strings.Repeat("1", 40) + "s"}, "spec.reportMaxAge", "may not be more than 40"},
	{"negative settle time", fields{"settleTime": "-5m"}, "spec.settleTime", celRule},
	{"settle time above a week", fields{"settleTime": "168h0m0.001s"}, "spec.settleTime", celRule},
	{"malformed settle time", fields{"settleTime": "5 minutes"}, "spec.settleTime", celRule},
	{"settle time as a number", fields{"settleTime": 300}, "spec.settleTime", "must be of type string"},

	{"rewrite without resources", fields{"rewrite": fields{"resources": []string{}}},
		"spec.rewrite.resources", "at least 1 items"},
	{"flag as a rewrite resource", fields{"rewrite": fields{"resources": []string{"--ignore-plans"}}},
		"spec.rewrite.resources[0]", celRule},
	{"duplicate rewrite resource", fields{"rewrite": fields{"resources": []string{"secrets", "secrets"}}},
		"spec.rewrite.resources[1]", "Duplicate value"},
	{"rewrite resource with an API version",
		fields{"rewrite": fields{"resources": []string{"apps/v1/deployments"}}}, "spec.rewrite.resources[0]",
		celRule},

	{"empty retirement", fields{"retirement": fields{}}, "spec.retirement.beforeVersion", "Required value"},
	{"before version 1", withRetirement(fields{"beforeVersion": 1}), "spec.retirement.beforeVersion", "greater than or equal to 2"},
	{"before version too large", withRetirement(fields{"beforeVersion": 1 << 31}), "spec.retirement.beforeVersion",
		"2147483647"},
	{"handwritten retirement", fields{"retirement": fields{"beforeVersion": 2}}, "spec.retirement.digest", "Required value"},
	{"malformed plannedAt", withRetirement(fields{"plannedAt": "yesterday"}), "spec.retirement.plannedAt", "should match"},
	{"empty backups", withRetirement(fields{"backups": ""}), "spec.retirement.backups", "at least 1 chars long"},
	{"long backups", withRetirement(fields{"backups": strings.Repeat("b", 1025)}), "spec.retirement.backups", "may not be more than 1024"},
	{"retirement without nodes", withRetirement(fields{"nodes": []fields{}}), "spec.retirement.nodes", "at least 1 items"},
	{"truncated digest", withRetirement(fields{"digest": digest[:70]}), "spec.retirement.digest", "should match"},
	{"scan hash with a prefix", withScan(fields{"sha256": digest}), "spec.retirement.scans[0].sha256", "may not be more than 64"},
	{"truncated scan hash", withScan(fields{"sha256": digest[8:]}), "spec.retirement.scans[0].sha256", "should match"},
	{"scan revision 0", withScan(fields{"revision": 0}), "spec.retirement.scans[0].revision", "greater than or equal to 1"},
	{"negative afterRevision", withScan(fields{"afterRevision": -1}),
		"spec.retirement.scans[0].afterRevision", "greater than or equal to 1"},
	{"negative unknown count", withScan(fields{"unknown": -1}), "spec.retirement.scans[0].unknown", "greater than or equal to 0"},
	{"scan requires version 0", withScanNeed(fields{"transitVersion": 0}),
		"spec.retirement.scans[0].needs[0].transitVersion", "greater than or equal to 1"},
	{"negative live count", withScanNeed(fields{"live": -1}), "spec.retirement.scans[0].needs[0].live",
		"greater than or equal to 0"},
	{"shell syntax in resource", withScanNeed(fields{"resource": "secrets; reboot"}),
		"spec.retirement.scans[0].needs[0].resource", "should match"},

	{"misspelled field", fields{"settletime": "5m"}, "spec.settletime", "unknown field"},
}

func TestPlanRejectsInvalidSpec(t *testing.T) {
	t.Parallel()
	for _, c := range invalidPlanSpecs {
		t.Run(c.name, func(t *testing.T) {
			plan := newObject("KMSRotationPlan", uniqueName(t, "plan"), fields{"spec": planSpec(c.change)})
			assertRejected(t, env.client.Create(t.Context(), plan, client.DryRunAll, strict),
				c.field, expectedDetail(t, planCRD, c.field, c.detail))
		})
	}
}

func TestPlanAcceptsBoundaryValues(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name   string
		change fields
	}{
		{"minimal spec", nil},
		{"short provider", fields{"providerName": "p"}},
		{"long provider", fields{"providerName": strings.Repeat("ü", 1024)}},
		{"provider with spaces and punctuation", fields{"providerName": "OpenBao, workload A (ü)"}},
		{"one name", withNodes(fields{"names": []string{"n"}})},
		{"1000 names", withNodes(fields{"names": generateNodeNames(1000)})},
		{"longest name", withNodes(fields{"names": []string{strings.Repeat("n", 253)}})},
		{"name with dots", withNodes(fields{"names": []string{"ip-10-0-0-1.eu-west-1.compute.internal"}})},
		{"every node", withNodes(fields{"selector": fields{}})},
		{"label with an empty value",
			withNodes(fields{"selector": fields{"matchLabels": fields{"node-role.kubernetes.io/control-plane": ""}}})},
		{"In", withSelector("In", "a", "b")},
		{"NotIn", withSelector("NotIn", "a")},
		{"Exists", withSelector("Exists")},
		{"DoesNotExist", withSelector("DoesNotExist")},
		{"Exists with no values", withSelector("Exists", []string{}...)},
		{"default nodes", fields{"nodes": nil}},
		{"default nodes with an exception", withNodes(fields{"except": []string{"cp-3"}})},
		{"shortest age", fields{"reportMaxAge": "1s"}},
		{"shortest age in milliseconds", fields{"reportMaxAge": "1000ms"}},
		{"longest age", fields{"reportMaxAge": "24h"}},
		{"longest age in four parts", fields{"reportMaxAge": "23h59m59s1000ms"}},
		{"zero settle time", fields{"settleTime": "0s"}},
		{"fractional settle time", fields{"settleTime": "0.5h"}},
		{"longest settle time", fields{"settleTime": "168h0m0s"}},
		{"rewrite", fields{"rewrite": fields{
			"resources": []string{"secrets", "services/specs", "example.org/things", "deployments.apps"}}}},
		{"before version 2", withRetirement(fields{"beforeVersion": 2})},
		{"largest beforeVersion", withRetirement(fields{"beforeVersion": 1<<31 - 1})},
		{"longest backups", withRetirement(fields{"backups": strings.Repeat("済", 1024)})},
		{"scan", withScan(fields{"plans": []string{"p"}, "afterRevision": 1, "unknown": 0, "needs": []fields{}})},
		{"scan with 2048 entries",
			withScan(fields{"needs": slices.Repeat([]retirement.ScanNeed{{ProviderName: "kms", KeyIDHash: digest[7:50],
				TransitVersion: 3, Resource: "example.org/things"}}, 2048)})},
		{"scan with a custom resource", withScanNeed(fields{"resource": "example.org/things"})},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			plan := newObject("KMSRotationPlan", uniqueName(t, "plan"), fields{"spec": planSpec(c.change)})
			if err := env.client.Create(t.Context(), plan, client.DryRunAll, strict); err != nil {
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
	status   fields
	field    string
	detail   string
}{
	{"empty provider", "", nil, "spec.providerName", "at least 1 chars long"},
	{"newline in provider", "a\nb", nil, "spec.providerName", celRule},
	{"leading space in provider", " a", nil, "spec.providerName", celRule},
	{"neither plan nor problem", "a", withRetirementPlans(fields{"beforeVersion": 2}), "status.retirementPlans[0]", celRule},
	{"both plan and problem", "a",
		withRetirementPlans(fields{"beforeVersion": 2, "plan": loadReportFields("plan.json"), "problem": loadReportFields("problem.json")}),
		"status.retirementPlans[0]", celRule},
	{"before version 1", "a", withRetirementPlans(fields{"beforeVersion": 1, "problem": loadReportFields("problem.json")}),
		"status.retirementPlans[0].beforeVersion", "greater than or equal to 2"},
	{"duplicate beforeVersion", "a",
		withRetirementPlans(fields{"beforeVersion": 2, "problem": loadReportFields("problem.json")},
			fields{"beforeVersion": 2, "problem": loadReportFields("problem.json")}),
		"status.retirementPlans", celRule},
	{"257 retirement plans", "a", withRetirementPlans(generateRetirementPlans(257)...),
		"status.retirementPlans", "must have at most 256 items"},
	{"unknown report field", "a", fields{"report": fields{"more": 1}}, "status.report.more", "unknown field"},
	{"malformed time", "a", fields{"observedAt": "yesterday"}, "status.observedAt", "date-time"},
}

func withRetirementPlans(all ...fields) fields { return fields{"retirementPlans": all} }

func generateRetirementPlans(n int) []fields {
	var all []fields
	for i := range n {
		all = append(all, fields{"beforeVersion": i + 2, "problem": loadReportFields("problem.json")})
	}
	return all
}

func TestNodeReportValidation(t *testing.T) {
	t.Parallel()
	for _, c := range invalidReports {
		t.Run(c.name, func(t *testing.T) {
			node := uniqueName(t, "node")
			o := newObject("KMSNodeReport", "a."+node, fields{"spec": fields{"providerName": c.provider, "nodeName": node}})
			if c.status == nil {
				assertRejected(t, env.client.Create(t.Context(), o, client.DryRunAll, strict),
					c.field, expectedDetail(t, reportCRD, c.field, c.detail))
				return
			}
			createObject(t, o)
			o.Object["status"] = normalizeJSON(c.status)
			assertRejected(t, env.client.Status().Update(t.Context(), o, strict), c.field, expectedDetail(t, reportCRD, c.field, c.detail))
		})
	}
}

// The name must match the spec, so that one reporter cannot occupy the name of another's report.
func TestNodeReportName(t *testing.T) {
	t.Parallel()
	nameRule := ruleMessage(t, reportCRD, "", false)
	node := uniqueName(t, "cp-1")
	for _, c := range []struct {
		description, provider, name string
		valid                       bool
	}{
		{"provider and node", "a", "a." + node, true},
		{"hashed provider", "Keys of a", emptyReport(node, "Keys of a").Name, true},
		{"hashed long provider", strings.Repeat("a", 64), emptyReport(node, strings.Repeat("a", 64)).Name, true},
		{"wrong provider", "a", "b." + node, false},
		{"wrong node", "a", "a.x" + node, false},
		{"unnecessary hash", "a", emptyReport(node, "A").Name, false},
		{"hashed provider with wrong node", "A", emptyReport("x"+node, "A").Name, false},
		{"too short for a hash", "A", "xa", false},
	} {
		o := newObject("KMSNodeReport", c.name, fields{"spec": fields{"providerName": c.provider, "nodeName": node}})
		err := env.client.Create(t.Context(), o, client.DryRunAll, strict)
		if c.valid && err != nil || !c.valid && (err == nil || !strings.Contains(err.Error(), nameRule)) {
			t.Errorf("%s: got error %v, want valid = %t", c.description, err, c.valid)
		}
	}
	assertRejected(t, env.client.Create(t.Context(),
		newObject("KMSNodeReport", node, fields{"spec": fields{"providerName": "a"}}), client.DryRunAll, strict),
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
	for crd, schema := range env.schemas {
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
	schema := *env.schemas[crd]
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
