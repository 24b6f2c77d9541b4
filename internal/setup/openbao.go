package setup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/setup/provision"
)

// withEnvironment returns o with the server that the bao CLI would use, for the values that are unset.
// Once there is a configuration, it alone names the server.
func (o Options) withEnvironment(dir *directory) Options {
	o.CA = cmp.Or(o.CA, o.Environment.Variable("CACERT"))
	if dir.has(configFile) {
		return o
	}
	address := o.environmentAddress()
	o.Address = cmp.Or(o.Address, address)
	if !o.saved.settings.has("namespace") {
		o.Namespace = cmp.Or(o.Namespace, o.environmentNamespace())
	}
	if o.Address == address && !o.saved.settings.has("tls-server-name") {
		o.TLSServerName = cmp.Or(o.TLSServerName, o.Environment.Variable("TLS_SERVER_NAME"))
	}
	return o
}

func (o *Options) environmentAddress() string {
	return strings.TrimSuffix(o.Environment.Variable("ADDR"), "/")
}

func (o *Options) environmentNamespace() string {
	return strings.Trim(o.Environment.Variable("NAMESPACE"), "/")
}

// describeIgnoredEnvironment returns a warning for each variable that names another server.
func (o *Options) describeIgnoredEnvironment() (warnings []string) {
	if address := o.environmentAddress(); address != "" && !slices.Contains(o.addresses(), address) {
		warnings = append(warnings, fmt.Sprintf("The environment names the server %s, but this cluster uses %s", address, o.Address))
	}
	if namespace := o.environmentNamespace(); namespace != "" && namespace != o.Namespace {
		warnings = append(warnings,
			fmt.Sprintf("The environment names the namespace %s, but this cluster uses %s", namespace, cmp.Or(o.Namespace, "the root namespace")))
	}
	return warnings
}

// newSpec returns what the cluster needs in OpenBao. contents holds the directory's files by name,
// including those that this run has generated.
func (c *cluster) newSpec(dir *directory, contents map[string][]byte) *provision.Spec {
	describeNodes := func(names []string) (nodes []provision.Node) {
		for _, name := range names {
			secret := map[string]string{"cert": keyFile, "jwt": jwtFile, "approle": secretIDFile}[c.AuthMethod]
			listenerCert, listenerKey := contents[credentialFile(name, listenerCertFile)], contents[credentialFile(name, listenerKeyFile)]
			nodes = append(nodes, provision.Node{
				Name: name, Secret: contents[credentialFile(name, secret)], Certificate: contents[credentialFile(name, certFile)],
				Listener: slices.Concat(listenerCert, []byte("\n"), listenerKey),
			})
		}
		return nodes
	}
	spec := &provision.Spec{
		Config: c.config, ServerCA: c.serverCA,
		Intent: dir.readIntent(), UseExistingKey: c.UseExistingKey, Repin: c.Repin,
		Nodes: describeNodes(c.Nodes), RemovedNodes: describeNodes(c.Remove),
		Names: c.commonNames(), CIDRs: c.roleAddresses(), Saved: c.savedEntries, Remove: c.Remove,
		ClientCA: contents[clientCAFile], AddClientCA: contents[newClientCAFile] != nil, IssuerKeys: contents[issuerFile],
	}
	c.addTPMKeys(spec, dir)
	return spec
}

// configureOpenBao changes OpenBao as an administrator, or without a token only verifies it as a node.
// It returns the pin for the bundles. A refusal leaves both OpenBao and the directory unchanged.
func (r *run) configureOpenBao(ctx context.Context) (identity.Pin, error) {
	token, err := r.Environment.Token(ctx)
	if err != nil {
		return identity.Pin{}, err
	}
	if err := r.checkCAChange(ctx, token); err != nil {
		return identity.Pin{}, err
	}
	server, err := r.connect(ctx, token)
	if err != nil {
		return identity.Pin{}, err
	}
	if token == "" {
		verification, err := server.VerifyAsNode(ctx)
		r.warn(verification.Warnings...)
		return verification.Pin, err
	}
	state, err := server.Observe(ctx)
	if err != nil {
		return identity.Pin{}, err
	}
	plan, err := r.newPlan(state)
	if err != nil {
		return identity.Pin{}, err
	}
	// OpenBao must not depend on anything that is not saved. The settings of an established directory
	// wait, so that they never omit a node that the role still admits.
	isEstablished := plan.Key == provision.VerifyKey && r.recovery == nil
	err = r.saveFiles(ctx, func(f file) bool { return f.name != settingsFile || !isEstablished })
	if err != nil {
		return identity.Pin{}, err
	}
	pin, completed, err := server.Apply(ctx, plan, r)
	for i := range completed {
		r.report.OpenBao.Changes[i].Applied = true
	}
	return pin, err
}

// checkCAChange refuses a new CA file that would disconnect the nodes.
func (r *run) checkCAChange(ctx context.Context, token string) error {
	if r.spec.Intent != nil || !r.dir.has(caFile) || bytes.Equal(r.dir.files[caFile], r.serverCA) {
		return nil
	}
	warnings, err := provision.CheckCAChange(ctx, r.spec, r.Environment, token, r.dir.files[caFile])
	r.warn(warnings...)
	return err
}

func (r *run) connect(ctx context.Context, token string) (*provision.Server, error) {
	server, err := provision.Connect(ctx, r.spec, r.Environment, token)
	if err != nil {
		return nil, err
	}
	r.report.OpenBao.Address, r.cli = server.Address, server.CLI()
	r.warn(server.Warnings...)
	return server, nil
}

func (r *run) newPlan(state provision.State) (*provision.Plan, error) {
	plan, err := provision.NewPlan(r.spec, state)
	if err != nil {
		return nil, err
	}
	r.plan = plan
	r.warn(plan.Warnings...)
	for _, change := range plan.Changes {
		r.report.OpenBao.Changes = append(r.report.OpenBao.Changes, output.OpenBaoChange{Summary: change.Summary, Path: change.Path})
	}
	return plan, nil
}

// printCommands adds the commands of a dry run to the report, and saves what they depend on.
func (r *run) printCommands(ctx context.Context) error {
	state, err := r.observeIfPossible(ctx)
	if err != nil {
		return err
	}
	plan, err := r.newPlan(state)
	if err != nil {
		return err
	}
	// A repeated dry run keeps the mark, because the first commands may have been handed over.
	needsMark := plan.Key == provision.CreateKey && r.spec.Intent.Mark == ""
	if r.isNew || needsMark || r.issuesCertificates() && !r.dir.has(clientCAKeyFile) {
		if err := r.saveFiles(ctx, func(f file) bool { return !strings.HasPrefix(f.name, credentialDir) }); err != nil {
			return err
		}
	}
	if needsMark {
		if err := r.SaveMark(provision.NewMark()); err != nil {
			return err
		}
	}
	r.report.OpenBao.Script, err = plan.Script(r.cli)
	step := output.Step{Text: "Run the same command without --dry-run"}
	if len(plan.Changes) > 0 {
		r.report.Next = append(r.report.Next, output.Step{Text: "Have an administrator of OpenBao run the printed commands"})
		step.Text += ". It needs no token if " + credentialDir + " has a node's credential, which init issues by default"
	}
	r.report.Next = append(r.report.Next, step)
	return err
}

// observeIfPossible returns the unknown state if there is no usable token or no reachable server.
func (r *run) observeIfPossible(ctx context.Context) (state provision.State, err error) {
	token, err := r.Environment.Token(ctx)
	if err == nil && token == "" {
		return state, nil
	}
	var server *provision.Server
	if err == nil {
		server, err = r.connect(ctx, token)
	}
	if err == nil {
		if state, err = server.Observe(ctx); !provision.HasCode(err, provision.CodeDenied) {
			return state, err
		}
	}
	cause, _, _ := strings.Cut(err.Error(), "; ")
	r.warn("The commands check each object when they run, because init could not read OpenBao: " + cause)
	return provision.State{}, ctx.Err()
}

// readIntent returns the directory's intent to create a key, or nil if the directory may be in use.
func (d *directory) readIntent() *provision.Intent {
	if d.isNew() || d.has(intentFile) && !d.hasBundles {
		return &provision.Intent{Mark: string(bytes.TrimSpace(d.files[intentFile]))}
	}
	return nil
}

// SaveMark implements provision.Recorder.
func (r *run) SaveMark(mark string) error {
	r.spec.Intent.Mark = mark
	return r.dir.writeFile(file{intentFile, 0o600, "", []byte(mark + "\n")})
}

// SaveSecretID implements provision.Recorder.
func (r *run) SaveSecretID(node, secretID string) error {
	f := file{credentialFile(node, secretIDFile), 0o600, "", []byte(secretID)}
	r.dir.files[f.name] = f.content
	if err := r.dir.checkWritable([]file{f}); err != nil {
		return err
	}
	return r.dir.writeFile(f)
}

// snapshotStep returns the step that backs up OpenBao. reason is a sentence without its period.
func (r *run) snapshotStep(reason string) output.Step {
	connection := "-address=" + shellQuote(cmp.Or(r.report.OpenBao.Address, r.addresses()[0])) + " -ca-cert=" + shellQuote(r.dir.join(caFile))
	if r.TLSServerName != "" {
		connection += " -tls-server-name=" + shellQuote(r.TLSServerName)
	}
	// The command overwrites its file, and an earlier snapshot can be the only copy of a key version. The
	// shell inserts the time, so that the command is also safe to repeat.
	file := shellQuote("openbao-"+r.instanceName()) + "-$(date +%FT%H%M%S).snap"
	return output.Step{
		Text:     "Take a snapshot of OpenBao now, or have its administrators take one, and store it away from OpenBao. " + reason,
		Commands: []string{fmt.Sprintf("%s operator raft snapshot save %s %s", r.cli, connection, file)},
	}
}
