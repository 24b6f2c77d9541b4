package metrics

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const kmsPrefix = "k8s:enc:kms:v2:p:"

func operationSample(resource, direction, prefix string, count int) string {
	return fmt.Sprintf("%s{resource=%q,status=\"OK\",transformation_type=%q,transformer_prefix=%q} %d\n",
		metricOperations, resource, direction, prefix, count)
}

func writeCounters(resource string, plaintext, encrypted int) string {
	return operationSample(resource, "to_storage", "", plaintext) + operationSample(resource, "to_storage", kmsPrefix, encrypted)
}

func reloadSample(status string, at int) string {
	return fmt.Sprintf("%s{status=%q} %d\n", metricReloadTime, status, at)
}

func mustParse(t *testing.T, startedAt int, samples string) *Snapshot {
	t.Helper()
	s, err := Parse(strings.NewReader(fmt.Sprintf("%s%s %d\n", samples, metricProcessStart, startedAt)))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestWriteKeysRequireWriteUnderLoadedConfiguration(t *testing.T) {
	polled := statusSample("p", keyOne, 100) + statusSample("q", keyTwo, 100)
	written := polled + writeSample("p", keyOne, 50)
	for name, c := range map[string]struct {
		samples string
		want    []string
	}{
		"Status only":         {polled, nil},
		"write":               {written, []string{hashOne}},
		"write before reload": {written + reloadSample("success", 60), nil},
		"failed reload":       {written + reloadSample("failure", 60), []string{hashOne}},
		"key migration":       {written + reloadSample("success", 60) + writeSample("q", keyTwo, 70), []string{hashTwo}},
		"idle since rotation": {statusSample("p", keyTwo, 100) + writeSample("p", keyOne, 50), []string{hashTwo}},
	} {
		if got := mustParse(t, 1, c.samples).WriteKeyIDHashes; !slices.Equal(got, c.want) {
			t.Errorf("%s: WriteKeyIDHashes = %q, want %q", name, got, c.want)
		}
	}
}

func TestFailedReloadIsDated(t *testing.T) {
	failed := reloadSample("failure", 1000)
	for name, c := range map[string]struct {
		samples string
		want    bool
	}{
		"no failure":                 {statusSample("p", keyOne, 100), false},
		"just failed":                {failed + statusSample("p", keyOne, 950), true},
		"next attempt is due":        {failed + statusSample("p", keyOne, 1070), true},
		"after an earlier success":   {failed + reloadSample("success", 900) + statusSample("p", keyOne, 1000), true},
		"corrected file":             {failed + reloadSample("success", 1001) + statusSample("p", keyOne, 1000), false},
		"reverted file":              {failed + statusSample("p", keyOne, 1180), false},
		"no provider shows the time": {failed, false},
	} {
		if got := mustParse(t, 1, c.samples).Facts().IsReloadFailing; got != c.want {
			t.Errorf("%s: IsReloadFailing = %t, want %t", name, got, c.want)
		}
	}
}

func TestPlaintextResources(t *testing.T) {
	for name, c := range map[string]struct{ samples, want string }{
		"Secrets":                     {writeCounters("secrets", 1, 0), "secrets"},
		"excluded resource":           {writeCounters("events", 9, 0), ""},
		"previously encrypted":        {writeCounters("pods", 1, 0) + operationSample("pods", "from_storage", kmsPrefix, 1), "pods"},
		"plaintext read":              {operationSample("secrets", "from_storage", "identity", 1), ""},
		"aescbc key name":             {operationSample("secrets", "to_storage", "key1:", 1), ""},
		"no resource label":           {writeCounters("", 1, 0), UnknownResource},
		"no label, with an exclusion": {writeCounters("", 1, 1) + statusSample("p", keyOne, 9) + writeSample("p", keyOne, 5), ""},
	} {
		if got := strings.Join(mustParse(t, 1, c.samples).Facts().PlaintextResources, ","); got != c.want {
			t.Errorf("%s: PlaintextResources = %q, want %q", name, got, c.want)
		}
	}
}

func TestFactsOfUnattributedAndUndatedPlaintext(t *testing.T) {
	for name, c := range map[string]struct {
		samples string
		want    APIServerFacts
	}{
		"no resource labels, encrypted": {writeCounters("", 0, 1), APIServerFacts{}},
		"no resource labels, plaintext": {writeCounters("", 1, 0),
			APIServerFacts{PlaintextResources: []string{UnknownResource}, HasUnattributedPlaintext: true}},
		"reload":        {writeCounters("secrets", 1, 0) + reloadSample("success", 5), APIServerFacts{UndatedPlaintextResources: []string{"secrets"}}},
		"failed reload": {writeCounters("secrets", 1, 0) + reloadSample("failure", 5), APIServerFacts{PlaintextResources: []string{"secrets"}}},
	} {
		got := mustParse(t, 1, c.samples).Facts()
		got.Writes, got.ProviderKeys = nil, nil // see TestWritesNameProviderOfEachResource
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: Facts() = %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWriteTrackerFollowsReloadsAndRestarts(t *testing.T) {
	var tracker WriteTracker
	for _, step := range []struct {
		name                                        string
		startedAt, reloadedAt, plaintext, encrypted int
		wantFault                                   bool
	}{
		{"first scrape after an earlier reload", 1, 10, 5, 0, false},
		{"plaintext write", 1, 10, 6, 0, true},
		{"idle", 1, 10, 6, 0, true},
		{"plaintext write followed by a repair", 1, 20, 7, 0, false},
		{"idle after the repair", 1, 20, 7, 0, false},
		{"encrypted write", 1, 20, 7, 1, false},
		{"reload followed by a plaintext write", 1, 30, 8, 2, true},
		{"restart with a repair", 40, 0, 0, 1, false},
		{"restart followed by a plaintext write", 50, 0, 1, 0, true},
	} {
		s := mustParse(t, step.startedAt, reloadSample("success", step.reloadedAt)+writeCounters("secrets", step.plaintext, step.encrypted))
		if got := tracker.Update(s).PlaintextResources; slices.Contains(got, "secrets") != step.wantFault {
			t.Errorf("%s: PlaintextResources = %q, want fault %t", step.name, got, step.wantFault)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(statusSample("p", keyOne, 9) + writeSample("p", keyOne, 5) + writeCounters("secrets", 1, 1) + metricProcessStart + " 1\n")
	f.Fuzz(func(t *testing.T, metrics string) {
		s, err := Parse(strings.NewReader(metrics))
		if err != nil {
			return
		}
		for _, name := range new(WriteTracker).Update(s).PlaintextResources {
			if name != UnknownResource && !resourceName.MatchString(name) {
				t.Errorf("invalid resource name %q", name)
			}
		}
	})
}
