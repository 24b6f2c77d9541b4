package metrics

import (
	"fmt"
	"slices"
	"testing"
)

func secretsSample(family string, count int) string {
	return fmt.Sprintf("%s{group=\"\",resource=\"secrets\"} %d\n", family, count)
}

func readSample(resource string, count int) string {
	return operationSample(resource, "from_storage", kmsPrefix, count)
}

func TestMeasureFindsOmittedSecrets(t *testing.T) {
	const (
		get       = metricEtcdRequests + `{group="",operation="get",resource="secrets"} 2` + "\n"
		getByType = metricEtcdRequests + `{operation="get",type="secrets"} 2` + "\n"
	)
	other := writeCounters("configmaps", 0, 2)
	for _, c := range []struct {
		name, before, after string
		sample              Sample
		want                bool
	}{
		{"only another resource is counted", other, other + get, SampleNewest, true},
		{"nothing is counted", "", get, SampleNewest, true},
		{"Secrets were counted before a reload", readSample("secrets", 1), readSample("secrets", 1) + get, SampleNewest, true},
		{"the read is counted", other, other + get + readSample("secrets", 2), SampleNewest, false},
		{"no Secret was read", other, other + get, SampleSkipped, false},
		{"another backend answered the read", other, other, SampleNewest, false},
		{"before 1.34, a watch reads meanwhile", other, other + getByType + readSample("", 1), SampleNewest, true},
		{"before 1.32, the read is counted", readSample("", 1), readSample("", 3) + getByType, SampleNewest, false},
		{"before 1.32, the read is not counted", readSample("", 1), readSample("", 1) + getByType, SampleNewest, true},
	} {
		if got := Measure(mustParse(t, 1, c.before), mustParse(t, 1, c.after), map[string]Sample{"secrets": c.sample}).OmitsSecrets; got != c.want {
			t.Errorf("%s: OmitsSecrets = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestOneScrapeFindsOmittedSecrets(t *testing.T) {
	cached := secretsSample(metricCacheInitializations, 1)
	stored := cached + secretsSample(metricObjects, 3)
	for _, c := range []struct {
		name, samples string
		want          bool
	}{
		{"cached Secrets were not counted", stored + readSample("configmaps", 1), true},
		{"a change was not counted", secretsSample(metricEtcdEvents, 1), true},
		{"they were counted", stored + readSample("secrets", 3), false},
		{"they may have been counted without a name", stored + readSample("", 3), false},
		{"there are none", cached + secretsSample(metricObjects, 0), false},
		{"there is no watch cache", secretsSample(metricObjects, 3), false},
		{"a reload may have added them", stored + reloadSample("success", 5), false},
	} {
		if got := mustParse(t, 1, c.samples).Facts().OmitsSecrets; got != c.want {
			t.Errorf("%s: OmitsSecrets = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestWriteTrackerFindsOmittedSecretsAfterReload(t *testing.T) {
	type scrape struct{ reloadedAt, events, reads int }
	for _, c := range []struct {
		name    string
		scrapes []scrape
		want    []bool
	}{
		{"idle", []scrape{{5, 1, 1}, {5, 1, 1}, {5, 1, 1}, {5, 1, 1}}, []bool{false, false, false, false}},
		{"the read is scraped before its event", []scrape{{5, 0, 1}, {5, 1, 1}, {5, 1, 1}, {5, 1, 1}}, []bool{false, false, false, false}},
		{"the event is scraped before its read", []scrape{{5, 1, 1}, {5, 1, 1}, {5, 2, 1}, {5, 2, 2}}, []bool{false, false, false, false}},
		{"omitted until the next reload", []scrape{{5, 1, 1}, {5, 1, 1}, {5, 2, 1}, {5, 2, 1}, {9, 2, 1}, {9, 2, 1}, {9, 2, 1}},
			[]bool{false, false, false, true, false, false, false}},
	} {
		var tracker WriteTracker
		var got []bool
		for _, s := range c.scrapes {
			samples := reloadSample("success", s.reloadedAt) + secretsSample(metricEtcdEvents, s.events) + readSample("secrets", s.reads)
			got = append(got, tracker.Update(mustParse(t, 1, samples)).OmitsSecrets)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: OmitsSecrets = %v, want %v", c.name, got, c.want)
		}
	}
}
