package output

import (
	"fmt"
	"io"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/text"
)

// WriteText writes a human-readable report and returns any error from w.
//
// Each check starts with its label (ok, warn, FAIL, unknown or skip) and its ID, so that the output
// is easy to search. A change is written as YAML with the JSON field names, so that it can be
// pasted into a review. The summary comes last, where it stays visible after scrolling.
func WriteText(w io.Writer, r *Report, s text.Style) error {
	p := page{text.NewPage(s)}
	p.writeHeader(r)
	p.writeChecks(r.Checks)
	if r.Registry != nil || r.Transit != nil {
		p.writeKey(r.Registry, r.Transit)
	}
	if r.Rotation != nil {
		p.writeRotation(r.Rotation)
	}
	if r.Change != nil {
		p.writeChange(r.Change, r.Result)
	}
	if r.OpenBao != nil {
		p.writeOpenBao(r.OpenBao)
	}
	if len(r.Files) > 0 {
		p.writeFiles(r.Files)
	}
	if r.Benchmark != nil {
		p.writeBenchmark(r.Benchmark)
	}
	if r.Confidence != "" || len(r.Limitations) > 0 {
		p.writeConfidence(r.Confidence, r.Limitations)
	}
	if len(r.Warnings) > 0 {
		p.writeWarnings(r.Warnings)
	}
	if len(r.Next) > 0 {
		p.writeNextSteps(r.Next)
	}
	if len(r.Checks) > 0 {
		p.Blank()
		p.Paragraph("", 0, formatSummary(r.Checks))
	}
	_, err := io.WriteString(w, p.String())
	return err
}

// page extends text.Page with methods that write report sections.
type page struct{ *text.Page }

// titles maps report kinds to headings.
var titles = map[string]string{
	KindDoctor:          "Doctor",
	KindProbe:           "Probe",
	KindRotation:        "Rotation verification",
	KindRetirementPlan:  "Retirement plan",
	KindRetirement:      "Retirement",
	KindRestorationPlan: "Restoration plan",
	KindRestoration:     "Restoration",
	KindInit:            "Init",
	KindBenchmark:       "Benchmark",
}

// writeHeader writes the title, the provider's identity and the timestamp.
func (p page) writeHeader(r *Report) {
	p.Heading(titles[r.Kind])
	var facts []text.Field
	if r.Provider != nil {
		facts = []text.Field{
			{Name: "provider", Value: r.Provider.Name},
			{Name: "version", Value: r.Provider.Version},
			{Name: "configuration", Value: r.Provider.Fingerprint},
		}
	}
	p.Fields(append(facts, text.Field{Name: "generated at", Value: string(r.GeneratedAt)})...)
}

// resultLabels maps results to labels.
var resultLabels = map[report.Result]struct {
	name  string
	color text.Color
}{
	report.Pass:    {"ok", text.Green},
	report.Warn:    {"warn", text.Yellow},
	report.Skip:    {"skip", text.Dim},
	report.Unknown: {"unknown", text.Yellow},
	report.Fail:    {"FAIL", text.Red},
}

func (p page) writeChecks(checks []report.Check) {
	if len(checks) > 0 {
		p.Blank()
	}
	for _, c := range checks {
		label := resultLabels[c.Result]
		if c.Result == report.Pass || c.Result == report.Skip {
			skipReason := ""
			if len(c.SkippedBecause) > 0 {
				skipReason = "blocked by " + strings.Join(c.SkippedBecause, ", ")
			}
			p.Labeled(label.color, label.name, joinNonEmpty(": ", c.ID, joinNonEmpty("; ", skipReason, c.Message)))
			continue
		}
		p.Labeled(label.color, label.name, c.ID+" (impact: "+formatImpact(c.Impact)+")")
		p.Paragraph("      ", 6, joinNonEmpty(": ", c.Reason, c.Message))
		p.Paragraph("      next: ", 12, c.NextStep)
	}
}

// formatImpact returns the display name of an impact.
func formatImpact(i report.Impact) string {
	if i == report.ImpactAvailability {
		return "API server availability"
	}
	return strings.ReplaceAll(string(i), "_", " ")
}

// joinNonEmpty is like strings.Join but omits empty parts.
func joinNonEmpty(separator string, parts ...string) string {
	var nonEmpty []string
	for _, s := range parts {
		if s != "" {
			nonEmpty = append(nonEmpty, s)
		}
	}
	return strings.Join(nonEmpty, separator)
}

// formatSummary returns the number of checks per result.
func formatSummary(checks []report.Check) string {
	count := map[report.Result]int{}
	for _, c := range checks {
		count[c.Result]++
	}
	var parts []string
	for _, category := range []struct {
		result           report.Result
		singular, plural string
	}{
		{report.Pass, "ok", "ok"},
		{report.Warn, "warning", "warnings"},
		{report.Fail, "failed", "failed"},
		{report.Unknown, "unknown", "unknown"},
		{report.Skip, "skipped", "skipped"},
	} {
		if n := count[category.result]; n > 0 {
			parts = append(parts, formatCount(n, category.singular, category.plural))
		}
	}
	return joinNonEmpty(": ", formatCount(len(checks), "check", "checks"), strings.Join(parts, ", "))
}

// formatCount returns n followed by the singular or plural noun.
func formatCount(n int, singularNoun, pluralNoun string) string {
	if n == 1 {
		return "1 " + singularNoun
	}
	return fmt.Sprintf("%d %s", n, pluralNoun)
}

// writeConfidence writes the confidence level and the limitations of the report.
func (p page) writeConfidence(level string, limitations []string) {
	p.Heading(joinNonEmpty(": ", "Confidence", level))
	if len(limitations) > 0 {
		p.Paragraph("  ", 2, "A single node cannot verify:")
	}
	for _, s := range limitations {
		p.Paragraph("  - ", 4, s)
	}
}

// writeNextSteps writes a numbered list of steps with their commands.
func (p page) writeOpenBao(o *OpenBao) {
	p.Heading("OpenBao")
	p.Fields(text.Field{Name: "address", Value: o.Address}, text.Field{Name: "namespace", Value: o.Namespace})
	if len(o.Changes) == 0 {
		p.Paragraph("  ", 2, "No changes.")
	}
	for _, c := range o.Changes {
		state := "  to do  "
		if c.Applied {
			state = "  done   "
		}
		p.Paragraph(state, len(state), c.Path+": "+c.Summary)
	}
}

func (p page) writeWarnings(warnings []string) {
	p.Heading("Warnings")
	for _, warning := range warnings {
		p.Paragraph("  - ", 4, warning)
	}
}

func (p page) writeNextSteps(steps []Step) {
	p.Heading("Next steps")
	for i, s := range steps {
		prefix := fmt.Sprintf("  %d. ", i+1)
		p.Paragraph(prefix, len(prefix), s.Text)
		for _, c := range s.Commands {
			p.Command(len(prefix)+2, c)
		}
	}
}
