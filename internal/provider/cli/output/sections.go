package output

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/text"
)

// writeKey writes the registry, the Transit key and a table that compares their versions. Either
// argument may be nil.
func (p page) writeKey(reg *Registry, transit *Transit) {
	if reg != nil {
		p.Heading("Registry (this node)")
		p.writeYAMLField("generation", strconv.FormatUint(reg.Generation, 10))
		p.writeYAMLField("stateHash", reg.StateHash)
		if !reg.ComparedWithTransit {
			p.Paragraph("  ", 2, "local state only: not compared with OpenBao")
		}
	}
	if transit != nil {
		p.Heading("Transit key (OpenBao)")
		p.Fields(transitFacts(transit)...)
	}
	rows := buildVersionRows(reg, transit)
	if len(rows) == 0 {
		return
	}
	p.Heading("Versions")
	p.Table(append([][]string{{"version", "node", "OpenBao", "key_id hash"}}, rows...), nil)
	for _, entry := range versionLegend {
		if slices.ContainsFunc(rows, func(row []string) bool { return row[2] == entry.Name }) {
			p.Paragraph("  "+entry.Name+": ", 4, entry.Value)
		}
	}
}

// versionLegend explains the values of Snapshot.InTransit that indicate a mismatch.
var versionLegend = []text.Field{
	{Name: Differs, Value: "the creation time in OpenBao differs from the one that this node recorded"},
	{Name: Missing, Value: "the version is in this node's registry, but OpenBao does not list it"},
	{Name: Blocked, Value: "a minimum version in OpenBao prevents decryption with this version"},
}

// transitFacts returns the key's settings under OpenBao's field names.
func transitFacts(t *Transit) []text.Field {
	upsert := "not read"
	if t.UpsertDisabled != nil {
		upsert = strconv.FormatBool(*t.UpsertDisabled)
	}
	rotate := "never"
	if t.AutoRotateSeconds != 0 {
		rotate = fmt.Sprintf("%ds", t.AutoRotateSeconds)
	}
	created := make([]string, len(t.Versions))
	for i, v := range t.Versions {
		created[i] = fmt.Sprintf("%d at %s", v.Version, cmp.Or(string(v.CreatedAt), "an unknown time"))
	}
	return []text.Field{
		{Name: "type", Value: t.Type},
		{Name: "latest_version", Value: strconv.Itoa(t.LatestVersion)},
		{Name: "min_decryption_version", Value: formatMinVersion(t.MinDecryptionVersion)},
		{Name: "min_encryption_version", Value: formatMinVersion(t.MinEncryptionVersion)},
		{Name: "min_available_version", Value: formatMinVersion(t.MinAvailableVersion)},
		{Name: "disable_upsert", Value: upsert},
		{Name: "auto_rotate_period", Value: rotate},
		{Name: "created", Value: strings.Join(created, ", ")},
	}
}

func formatMinVersion(v int) string {
	if v <= 1 {
		return fmt.Sprintf("%d (no limit)", v)
	}
	return strconv.Itoa(v)
}

// buildVersionRows returns one row per version in the registry or in OpenBao, in ascending order.
func buildVersionRows(reg *Registry, transit *Transit) [][]string {
	rows := map[int][]string{}
	if transit != nil {
		for _, v := range transit.Versions {
			node := "not observed"
			if v.Known {
				node = "known"
			}
			rows[v.Version] = []string{strconv.Itoa(v.Version), node, "listed", ""}
		}
	}
	if reg != nil {
		for _, s := range reg.Snapshots {
			inTransit := s.InTransit
			if !reg.ComparedWithTransit {
				inTransit = "not compared"
			}
			rows[s.TransitVersion] = []string{
				strconv.Itoa(s.TransitVersion), string(s.State), inTransit, s.KeyIDHash,
			}
		}
	}
	var sorted [][]string
	for _, v := range slices.Sorted(maps.Keys(rows)) {
		sorted = append(sorted, rows[v])
	}
	return sorted
}

// writeRotation writes the rotation state.
func (p page) writeRotation(r *Rotation) {
	p.Heading(joinNonEmpty(": ", "Rotation", string(r.State)))
	var facts []text.Field
	if r.ActiveVersion != 0 || r.ActiveKeyIDHash != "" {
		facts = append(facts, text.Field{Name: "active", Value: formatVersion(r.ActiveVersion, r.ActiveKeyIDHash)})
	}
	if pending := r.Pending; pending != nil {
		observed := fmt.Sprintf("%d of %d", pending.Observations, pending.Required)
		if pending.Stable {
			observed += ", stable"
		}
		promotion := "unknown: no estimate from a running provider"
		if pending.EstimatedPromotion != "" {
			promotion = string(pending.EstimatedPromotion) + ", as estimated by the running provider"
		}
		facts = append(facts,
			text.Field{Name: "pending", Value: formatVersion(pending.TransitVersion, pending.KeyIDHash)},
			text.Field{Name: "observed", Value: observed},
			text.Field{Name: "promotion", Value: promotion})
	}
	p.Fields(facts...)
}

func formatVersion(v int, keyIDHash string) string {
	if keyIDHash == "" {
		return fmt.Sprintf("version %d", v)
	}
	return fmt.Sprintf("version %d, key_id hash %s", v, keyIDHash)
}

// writeYAMLField writes a field as YAML, or nothing if the value is empty. A long value wraps to
// the next line, which is still valid YAML.
func (p page) writeYAMLField(name, value string) {
	if value != "" {
		p.Paragraph("  "+name+": ", 4, value)
	}
}

// writeChange writes a retirement or restoration using the JSON field names. See
// docs/design/config-and-cli.md.
func (p page) writeChange(c *Change, result report.Result) {
	p.Heading(changeTitle(c, result))
	if c.BeforeVersion != 0 {
		p.writeYAMLField("beforeVersion", strconv.Itoa(c.BeforeVersion))
	}
	if c.RemovedVersions != nil {
		p.writeYAMLField("removedVersions", formatYAMLList(c.RemovedVersions))
	}
	if c.RestoredVersions != nil {
		p.writeYAMLField("restoredVersions", formatYAMLList(c.RestoredVersions))
	}
	p.writeYAMLField("activeKeyIdHash", c.ActiveKeyIDHash)
	p.writeYAMLField("stateHash", c.StateHash)
	if c.NextGeneration != 0 {
		p.writeYAMLField("nextGeneration", strconv.FormatUint(c.NextGeneration, 10))
	}
	p.writeYAMLField("nextStateHash", c.NextStateHash)
	if c.Recovery {
		p.writeYAMLField("recovery", "true")
		p.Blank() // Separate the note from the YAML block.
		p.Paragraph("  ", 2, "Recovery: a minimum version in OpenBao already prevents decryption with all of the removed versions.")
	}
}

func changeTitle(c *Change, result report.Result) string {
	switch {
	case c.Applied:
		return "Change: applied"
	case result == report.Fail:
		return "Change: rejected, nothing was changed"
	case c.StateHash == c.NextStateHash:
		return "Change: none required"
	}
	return "Change: planned, nothing was changed"
}

// formatYAMLList formats integers as a YAML flow sequence.
func formatYAMLList(values []int) string {
	return strings.ReplaceAll(fmt.Sprint(values), " ", ", ")
}

// writeFiles lists the files generated by the init command.
func (p page) writeFiles(files []File) {
	p.Heading("Files")
	var fields []text.Field
	for _, f := range files {
		if !f.Changed {
			f.Purpose += " (unchanged)"
		}
		fields = append(fields, text.Field{Name: f.Name, Value: f.Purpose})
	}
	p.Fields(fields...)
}
