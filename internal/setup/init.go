package setup

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
)

// Init creates or updates the output directory, and returns a report with the next steps
// (docs/design/config-and-cli.md). It returns a *FlagError if the options are invalid or conflict
// with the directory, and a *config.Error if the directory's config.yaml is invalid.
func Init(o Options) (*output.Report, error) {
	if err := cmp.Or(o.validateName(), o.validateEncoding()); err != nil {
		return nil, err
	}
	if o.Dir == "" {
		migration := o.withMigrationSource()
		o.Dir, o.source = migration.instanceName(), migration.source
	}
	dir, err := readDirectory(o.Dir)
	if err != nil {
		return nil, err
	}
	if o, err = o.withSavedOptions(dir); err != nil {
		return nil, err
	}
	c, err := newCluster(o)
	if err != nil {
		return nil, err
	}
	files, bundles, err := c.generateFiles(dir, time.Now())
	if err != nil {
		return nil, err
	}
	r := &output.Report{
		Provider: &report.Provider{Name: c.ProviderName, Version: c.Build.Version, Fingerprint: c.config.Fingerprint()},
		Next:     c.nextSteps(dir, bundles),
	}
	if r.Files, err = dir.writeFiles(files); err != nil {
		return nil, err
	}
	return r.Finalize(output.KindInit), nil
}

// cluster holds the validated, defaulted options and the content of the files that they refer to.
type cluster struct {
	Options
	config     *config.Config
	configText []byte
	serverCA   []byte
	groups     []resourceGroup
	talos      talosAPIServer
}

func newCluster(o Options) (*cluster, error) {
	c := &cluster{Options: o.withMigrationSource().withDerivedDefaults()}
	if err := c.renderConfig(""); err != nil {
		return nil, err
	}
	if err := c.validate(&o); err != nil {
		return nil, err
	}
	if err := c.checkSavedIdentity(c.config); err != nil {
		return nil, err
	}
	// The fingerprint is known only after the configuration has been parsed.
	return c, c.renderConfig(c.config.Fingerprint())
}

// renderConfig sets configText. An existing configuration is used as it is.
func (c *cluster) renderConfig(fingerprint string) (err error) {
	if c.configText = c.saved.config; c.configText == nil {
		data := c.newTemplateData()
		data.Fingerprint = fingerprint
		c.configText, err = renderTemplate(configFile, data)
	}
	return err
}

// generateFiles returns the files of the output directory in the order in which to write them.
// Bundles come last, so that they never contain an identity or a credential that was not saved.
func (c *cluster) generateFiles(dir *directory, now time.Time) (files []file, bundles []*bundle.Bundle, err error) {
	if files, err = c.generateSharedFiles(dir); err != nil {
		return nil, nil, err
	}
	if c.issuesCertificates() {
		certificates, err := c.ensureCertificates(dir, now)
		if err != nil {
			return nil, nil, err
		}
		files = append(files, certificates...)
	}
	contents := maps.Clone(dir.files)
	for _, f := range files {
		contents[f.name] = f.content
	}
	for _, node := range c.Nodes {
		b, err := c.buildBundle(node, contents)
		if err != nil {
			return nil, nil, err
		}
		archive, err := b.Marshal()
		if err != nil {
			return nil, nil, err
		}
		bundles = append(bundles, b)
		files = append(files, file{node + ".tar", 0o600, "secret; bundle for " + cmp.Or(b.Node, "any control-plane node"), archive})
	}
	return files, bundles, nil
}

// generateSharedFiles returns the files that do not depend on a node.
func (c *cluster) generateSharedFiles(dir *directory) ([]file, error) {
	settings, settingsErr := marshalSettings(c.saved.settings.text, c.savedSettings(c.config))
	script, scriptErr := RenderOpenBaoScript(c.config, c.scriptOptions())
	plan, planErr := c.renderPlan()
	files := []file{
		{configFile, 0o640, "provider configuration and permanent identity", c.configText},
		{gitignoreFile, 0o644, "", dir.keepExisting(gitignoreFile, []byte(gitignore))},
		{caFile, 0o644, "", c.serverCA},
		{planFile, 0o644, "KMSRotationPlan for the optional manager", dir.keepExisting(planFile, plan)},
		{setupFile, 0o644, "creates the key, policy and role", []byte(script)},
	}
	if c.MigrateFrom != "" {
		if dir.has(migrateFromFile) && !slices.Equal(dir.files[migrateFromFile], c.source.content) {
			return nil, newFlagError("migrate-from", "differs from the saved "+migrateFromFile+", whose keys older etcd backups may need",
				"omit the flag; if no node uses the bundles yet, move the saved file away and run init again")
		}
		files = append(files, file{migrateFromFile, 0o600, "secret; older etcd backups need it", c.source.content})
	}
	if c.For == Talos {
		files = append(files, file{talosConfigFile, 0o600, "", c.talos.excerpt})
	}
	// The settings come last, because they refer to the copies and omit what moved to the configuration.
	files = append(files, file{settingsFile, 0o644, "settings for later runs", settings})
	return files, cmp.Or(settingsErr, scriptErr, planErr)
}

func (c *cluster) renderPlan() ([]byte, error) {
	resources := c.describeBundle(anyNode).Resources
	return renderTemplate(planFile, map[string]any{
		"Name": c.instanceName(), "ProviderName": c.ProviderName,
		"TransitKey": c.TransitMount + "/keys/" + c.TransitKey, "Namespace": c.Namespace,
		"Resources": resources, "HasWildcard": strings.Contains(strings.Join(resources, ","), "*"),
	})
}

// validateEncoding rejects invalid UTF-8, which cannot be quoted safely. The absolute path of the
// output directory must also be printable, because it appears in suggested commands.
func (o *Options) validateEncoding() error {
	p := flagProblems{}
	flags := o.options()
	if dir, err := filepath.Abs(o.Dir); err != nil || !utf8.ValidString(dir) || strings.ContainsFunc(dir, isUnprintable) {
		p.add("dir", "resolves to a path with non-printable characters", "use a directory whose absolute path is printable")
	}
	for _, f := range flags {
		var values []string
		switch v := f.Value.(type) {
		case *string:
			values = []string{*v}
		case *[]string:
			values = *v
		}
		for _, v := range values {
			if !utf8.ValidString(v) {
				p.add(f.Name, "is not valid UTF-8", "remove the invalid bytes")
			}
		}
	}
	return p.err(flags)
}

func isUnprintable(r rune) bool { return !unicode.IsPrint(r) }

func (c *cluster) nextSteps(dir *directory, bundles []*bundle.Bundle) []output.Step {
	steps := []output.Step{{
		Text:     "Log in to " + scriptDialects[c.Backend].Product + " as an administrator, and run the setup script",
		Commands: []string{"sh -e " + shellQuote(dir.join(setupFile))},
	}}
	if slices.ContainsFunc(bundles, func(b *bundle.Bundle) bool { return len(b.ExternalFiles) > 0 }) {
		steps = append(steps, output.Step{Text: fmt.Sprintf("Some bundles have no credential. Provide it on each node, or run init again "+
			"when it is in %s/NODE. See %sinstall/credentials.md", credentialDir, docsURL)})
	}
	return append(steps, c.installStep(dir), output.Step{
		Text: "Back up the output directory. Its .gitignore keeps Git from adding the bundles and private/, so back those up separately",
	})
}

func (c *cluster) installStep(dir *directory) output.Step {
	const followGuide = "Install each bundle on its node, as described in " + docsURL
	switch {
	case c.isKeyMigration():
		return output.Step{Text: fmt.Sprintf("%smigrate-key.md, with N=%d", followGuide, c.instance)}
	case c.For == Talos:
		return output.Step{Text: followGuide + "install/talos.md"}
	case c.For == K3s, c.For == RKE2:
		return output.Step{Text: followGuide + "install/k3s.md"}
	}
	step := output.Step{Text: "Install the binaries and then the bundle on one node at a time. See " + docsURL + "quick-start.md"}
	for _, node := range c.Nodes {
		host := node
		if node == anyNode {
			host = "NODE"
		}
		step.Commands = append(step.Commands, "ssh "+host+" sudo kubectl baokms install - < "+shellQuote(dir.join(node+".tar")))
	}
	return step
}
