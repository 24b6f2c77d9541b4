package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
)

// Init configures OpenBao, creates or updates the output directory, and returns a report with the
// next steps (docs/design/init.md). It returns a *FlagError if the options are invalid or conflict with
// the directory, and a *config.Error if the directory's config.yaml is invalid. With any other error,
// the report is nil unless it has changes or warnings to show.
func Init(ctx context.Context, o Options) (*output.Report, error) {
	r, err := newRun(ctx, o)
	if err != nil {
		return nil, err
	}
	if r.DryRun {
		err = r.printCommands(ctx)
	} else {
		var pin identity.Pin
		if pin, err = r.configureOpenBao(ctx); err == nil {
			err = r.finish(ctx, pin)
		}
	}
	if err != nil {
		if len(r.report.OpenBao.Changes)+len(r.report.Warnings) == 0 {
			return nil, err
		}
		r.report.Result, r.report.Files, r.report.Next = report.Fail, nil, nil
	}
	return r.report, err
}

// run holds the state of one call of Init.
type run struct {
	*cluster
	dir *directory
	// isNew is the result of dir.isNew before the first write.
	isNew bool
	// files holds the generated files other than the bundles, in the order in which to write them.
	files []file
	spec  *provision.Spec
	// plan is nil in a run without a token.
	plan *provision.Plan
	// cli is the server's command-line client.
	cli    string
	report *output.Report
}

// newRun validates the options and the directory, and generates the files in memory.
func newRun(ctx context.Context, o Options) (*run, error) {
	if err := cmp.Or(o.validateName(), o.validateEncoding()); err != nil {
		return nil, err
	}
	given := o
	o, dir, err := o.openDirectory()
	if err != nil {
		return nil, err
	}
	if o.recovery != nil {
		if o, err = o.withLiveRole(ctx, dir, given); err != nil {
			return nil, err
		}
	}
	if o, err = o.withEnvironment(dir).withRemovals(given); err != nil {
		return nil, err
	}
	r := &run{dir: dir, isNew: dir.isNew(), cli: "bao"}
	if r.cluster, err = newCluster(o); err != nil {
		return nil, err
	}
	if r.files, err = r.generateFiles(dir, time.Now()); err != nil {
		return nil, err
	}
	if o.recovery != nil {
		r.files = o.recovery.insertFiles(r.files)
	}
	// A bundle that cannot be written must stop the run before OpenBao changes.
	archives, _, err := r.generateBundles(r.contents())
	if err != nil {
		return nil, err
	}
	if err := dir.checkWritable(slices.Concat(r.files, archives)); err != nil {
		return nil, err
	}
	r.spec = r.newSpec(dir, r.contents())
	r.report = &output.Report{
		Provider: &report.Provider{Name: r.ProviderName, Version: r.Build.Version, Fingerprint: r.config.Fingerprint()},
		OpenBao:  &output.OpenBao{Namespace: r.Namespace, Changes: []output.OpenBaoChange{}},
		Warnings: slices.Concat(r.describeIgnoredEnvironment(), r.describeIgnoredRemovals(), r.describeSiblings()),
	}
	r.report.Finalize(output.KindInit)
	return r, nil
}

// contents returns the directory's files by name, as they are after this run.
func (r *run) contents() map[string][]byte {
	contents := maps.Clone(r.dir.files)
	for _, f := range r.files {
		contents[f.name] = f.content
	}
	return contents
}

func (r *run) warn(warnings ...string) { r.report.Warnings = append(r.report.Warnings, warnings...) }

// saveFiles writes the selected files. In a new directory the intent comes first, because a
// configuration without an intent or a pin marks the directory as in use.
func (r *run) saveFiles(ctx context.Context, isSelected func(file) bool) error {
	files := slices.DeleteFunc(slices.Clone(r.files), func(f file) bool { return !isSelected(f) })
	if r.isNew {
		files = slices.Insert(files, 0, file{intentFile, 0o600, "", []byte(r.spec.Intent.Mark + "\n")})
	}
	err := r.dir.writeFiles(ctx, files)
	r.report.Files = r.dir.describeFiles(files)
	return err
}

// finish records the pin and writes the bundles. They come last, so that they never contain an
// identity, a pin or a credential that was not saved.
func (r *run) finish(ctx context.Context, pin identity.Pin) (err error) {
	previous := r.config.Pin()
	if r.configText, err = setPin(r.configText, pin); err != nil {
		return err
	}
	if !previous.IsZero() && previous != pin {
		r.warn("The pin has changed. Install the new bundles on all nodes, and replace every stored copy of the old ones")
	}
	archives, bundles, err := r.generateBundles(r.contents())
	if err != nil {
		return err
	}
	r.files[slices.IndexFunc(r.files, func(f file) bool { return f.name == configFile })].content = r.configText
	r.files = append(r.files, archives...)
	if err := r.saveFiles(ctx, func(file) bool { return true }); err != nil {
		return err
	}
	hasNewKey := r.isNew || r.dir.has(intentFile) || previous != pin
	if hasNewKey {
		r.report.Next = []output.Step{r.snapshotStep("Earlier backups may not contain the key, and the cluster's data cannot be decrypted without it")}
	}
	r.reportReplacedKeys()
	r.report.Next = slices.Concat(r.report.Next, r.describeEncryptionChange(r.dir), r.nextSteps(r.dir, bundles))
	if !hasNewKey && len(r.report.OpenBao.Changes) > 0 {
		r.report.Next = append(r.report.Next, r.snapshotStep("Restoring an earlier backup would undo the changes that init has made in OpenBao"))
	}
	if err := r.dir.removeNodes(r.Remove); err != nil {
		return err
	}
	if r.dropsOldKeys {
		if err := os.RemoveAll(r.dir.join(migrateFromFile)); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(r.dir.join(intentFile)), os.RemoveAll(r.dir.join(newClientCAFile)))
}

// cluster holds the validated, defaulted options and the content of the files that they refer to.
type cluster struct {
	Options
	config     *config.Config
	configText []byte
	serverCA   []byte
	encrypted  encryptedResources
	talos      talosAPIServer
	enrollment enrollment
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
	if c.recovery != nil {
		if err := c.checkRecovered(); err != nil {
			return nil, err
		}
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

// generateFiles returns the files other than the bundles, in the order in which to write them.
func (c *cluster) generateFiles(dir *directory, now time.Time) ([]file, error) {
	files, err := c.generateSharedFiles(dir)
	if err != nil || !c.issuesCertificates() {
		return files, err
	}
	certificates, err := c.ensureCertificates(dir, now)
	return append(files, certificates...), err
}

// generateBundles returns each node's bundle and its archive. contents holds the directory's files by
// name.
func (c *cluster) generateBundles(contents map[string][]byte) (files []file, bundles []*bundle.Bundle, err error) {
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
	settings, settingsErr := marshalSettings(c.saved.settings.text, c.savedSettings())
	plan, planErr := c.updatePlan(dir)
	files := []file{
		{configFile, 0o640, "provider configuration and permanent identity", c.configText},
		{gitignoreFile, 0o644, "", dir.keepExisting(gitignoreFile, []byte(gitignore))},
		{caFile, 0o644, "", c.serverCA},
		{planFile, 0o644, "KMSRotationPlan for the optional manager", plan},
	}
	if err := c.checkSavedSource(dir); err != nil {
		return nil, err
	}
	if c.MigrateFrom != "" {
		files = append(files, file{migrateFromFile, 0o600, "secret; older etcd backups need it", c.source.content})
	}
	if c.For == Talos {
		files = append(files, file{talosConfigFile, 0o600, "", c.talos.excerpt})
	}
	// The settings come last, because they refer to the copies and omit what moved to the configuration.
	files = append(files, file{settingsFile, 0o644, "settings for later runs", settings})
	return files, cmp.Or(settingsErr, planErr)
}

// updatePlan returns the content of planFile. It follows the resources unless the user has edited it.
func (c *cluster) updatePlan(dir *directory) ([]byte, error) {
	previous, err := c.renderPlan(c.encrypted.previous)
	if dir.has(planFile) && !slices.Equal(dir.files[planFile], previous) {
		return dir.files[planFile], err
	}
	return c.renderPlan(c.Resources)
}

func (c *cluster) renderPlan(resources []string) ([]byte, error) {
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
	var steps []output.Step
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
	case c.findSuccessor(c.instance) != "":
		return output.Step{Text: "Use these bundles only to restore an older etcd backup, or if you have abandoned the key migration. See " +
			docsURL + "migrate-key.md#run-init-after-a-migration"}
	case c.isKeyMigration():
		return output.Step{Text: fmt.Sprintf("%smigrate-key.md, with N=%d", followGuide, c.instance)}
	case c.For == Talos:
		return output.Step{Text: followGuide + "install/talos.md"}
	case c.For == K3s, c.For == RKE2:
		return output.Step{Text: followGuide + "install/k3s.md"}
	}
	step := output.Step{Text: "Install the binaries on each node, and then start the installer on all nodes at the same time. See " + docsURL + "quick-start.md"}
	if dir.hasBundles {
		step.Text = "Start the installer on all nodes at the same time. A new node needs the binaries first. See " + docsURL + "install/maintain.md"
	}
	for _, node := range c.Nodes {
		host := node
		if node == anyNode {
			host = "NODE"
		}
		step.Commands = append(step.Commands, "ssh "+host+" sudo kubectl baokms install --wait --yes - < "+shellQuote(dir.join(node+".tar")))
	}
	return step
}
