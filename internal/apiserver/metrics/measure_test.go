package metrics

import (
	"fmt"
	"slices"
	"testing"
)

func TestMeasureDatesCounters(t *testing.T) {
	read := func(prefix string, count int) string {
		return operationSample("secrets", "from_storage", prefix, count)
	}
	failures := func(count int) string {
		return fmt.Sprintf(`%s{resource="secrets",status="NotFound",transformation_type="from_storage",transformer_prefix=%q} %d`+"\n",
			metricOperations, kmsPrefix, count)
	}
	// The installer's stages leave plaintext writes, encrypted writes and a later reload.
	installed := writeCounters("secrets", 2, 61) + writeSample("p", keyOne, 4) + reloadSample("success", 5) + statusSample("p", keyOne, 9)
	for _, c := range []struct {
		name, before, after string
		sample              Sample
		// want lists the unreadable, undated unreadable, undated plaintext and plaintext read resources.
		want string
	}{
		{"old failures", failures(3), failures(3), SampleSkipped, "[] [] [] []"},
		{"continuing failures", failures(3), failures(4), SampleSkipped, "[secrets] [] [] []"},
		{"failed request", "", "", SampleFailed, "[secrets] [] [] []"},
		{"newest object is encrypted", installed + read("", 61), installed + read("", 61) + read(kmsPrefix, 1), SampleNewest, "[] [] [] []"},
		{"newest object is plaintext", installed + read("", 61), installed + read("", 62), SampleNewest, "[] [] [] [secrets]"},
		{"a later object was deleted", installed, installed + read(kmsPrefix, 1), SampleOutdated, "[] [] [secrets] []"},
		{"no objects remain", installed, installed, SampleEmpty, "[] [] [] []"},
		{"another client's read", installed, installed + read(kmsPrefix, 1), SampleSkipped, "[] [] [secrets] []"},
		{"read without a counter", installed, installed, SampleNewest, "[] [] [secrets] []"},
		{"idle with plaintext", "", read("", 1), SampleNewest, "[] [] [] [secrets]"},
	} {
		before := mustParse(t, 1, c.before)
		if !slices.Contains(before.ListUndecided(), "secrets") {
			t.Errorf("%s: ListUndecided() = %v, want secrets", c.name, before.ListUndecided())
		}
		f := Measure(before, mustParse(t, 1, c.after), map[string]Sample{"secrets": c.sample})
		got := fmt.Sprint(f.UnreadableResources, f.UndatedUnreadableResources, f.UndatedPlaintextResources, f.PlaintextReadResources)
		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}

	// A load balancer can send the second scrape to another API server.
	if f := Measure(mustParse(t, 1, failures(3)), mustParse(t, 2, failures(4)), nil); len(f.UndatedUnreadableResources) != 1 {
		t.Errorf("another process dated the failures: %+v", f)
	}
}

func TestOneScrapeDecidesAboutActiveServer(t *testing.T) {
	if got := mustParse(t, 1, writeCounters("secrets", 0, 1)).ListUndecided(); len(got) > 0 {
		t.Errorf("ListUndecided() = %v, want no second scrape", got)
	}
}
