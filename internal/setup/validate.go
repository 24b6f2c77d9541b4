package setup

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/internal/provider/config"
)

// validate validates the options and configText, and sets the remaining fields of c. original holds
// the options before defaulting, so that a missing flag is reported once and not again for each
// default derived from it.
func (c *cluster) validate(original *Options) (err error) {
	o, flags := &c.Options, original.options()
	p := flagProblems{}
	p.checkRequired(original, flags)
	p.checkChoices(flags)
	p.checkApplicable(original)
	c.config, err = config.Parse(c.configText)
	if err := p.addConfigProblems(err, o.options()); err != nil {
		return err
	}
	if c.config != nil {
		if err := p.checkRole(c.config, o); err != nil {
			return err
		}
	}
	p.checkNodes(o)
	p.checkNodeSettings(o)
	c.serverCA = p.readServerCA(o)
	c.enrollment = p.readEnrollment(o)
	c.encrypted = p.resolveResources(o)
	if o.For == Talos {
		c.talos = p.checkTalos(o)
	}
	p.dropDerived(flags)
	return p.err(flags)
}

// nameSyntax matches DNS subdomains, which are valid as object, file, key and role names.
var nameSyntax = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)

// maxNameLength leaves room for the suffix of a key migration in a 63-character label.
const maxNameLength = 56

func (o *Options) validateName() error {
	if nameSyntax.MatchString(o.Name) && len(o.Name) <= maxNameLength {
		return nil
	}
	return &FlagError{[]config.Problem{{
		Field: "NAME", Text: "is not a valid cluster name",
		Fix: fmt.Sprintf("use up to %d lowercase letters, digits, inner hyphens and dots, for example workload-a", maxNameLength),
	}}}
}

func (p flagProblems) checkNodes(o *Options) {
	for _, node := range o.Nodes {
		if !nameSyntax.MatchString(node) {
			p.add("nodes", "contains an invalid node name", "use the names that 'kubectl get nodes' shows")
		}
	}
	if o.CertDays < 1 || o.CertDays > maxCertDays {
		p.add("cert-days", fmt.Sprintf("must be between 1 and %d", maxCertDays), "use a lifetime in that range")
	}
}

// checkRequired reports required flags that are empty.
func (p flagProblems) checkRequired(o *Options, flags []Option) {
	for _, f := range flags {
		if v, isString := f.Value.(*string); isString && *v == "" && f.requiredIf.isMet(o) {
			example := fmt.Sprintf("%q", f.Example)
			switch f.label {
			case "--" + f.Name:
				example = f.label + " " + f.Example
			case settingLabel(f.Name):
				example = f.Name + ": " + f.Example
			}
			p.add(f.Name, "is missing: "+strings.TrimSuffix(f.Help, f.requiredIf.helpSuffix()), "for example "+example)
		}
	}
}

// checkApplicable reports flags that have no effect with the selected auth method or deployment
// type, instead of silently ignoring them. Empty and default values are treated as unset.
func (p flagProblems) checkApplicable(original *Options) {
	defaultValues := Defaults()
	defaults := defaultValues.options()
	for i, f := range original.options() {
		flag, value := f.onlyIf.selector()
		if _, invalid := p[flag]; invalid || f.appliesTo(original) {
			continue
		}
		if v := f.value(); !v.IsZero() && !v.Equal(defaults[i].value()) {
			p.add(f.Name, "requires --"+flag+" "+value, "remove it, or change --"+flag)
		}
	}
}

func (p flagProblems) checkChoices(flags []Option) {
	for _, f := range flags {
		if v, isString := f.Value.(*string); isString && f.Choices != nil && !slices.Contains(f.Choices, *v) {
			p.add(f.Name, "must be one of "+strings.Join(f.Choices, ", "), "use a supported value")
		}
	}
}

// addConfigProblems attributes configuration problems to the corresponding flags. It returns an error
// if a field has no flag.
func (p flagProblems) addConfigProblems(err error, flags []Option) error {
	var e *config.Error
	if err == nil {
		return nil
	}
	if !errors.As(err, &e) || e.Err != nil {
		return fmt.Errorf("validating the generated configuration: %w", err)
	}
	for _, problem := range e.Problems {
		i := slices.IndexFunc(flags, func(f Option) bool { return f.field != "" && f.field == problem.Field })
		if i < 0 {
			return e
		}
		p.add(flags[i].Name, problem.Text, problem.Fix)
	}
	return nil
}

// dropDerived removes problems with defaults that were derived from an invalid or missing flag.
func (p flagProblems) dropDerived(flags []Option) {
	derivedFrom := map[string]string{
		"auth-role": "provider-name", "auth-mount": "auth-method", "socket-group": "group-id",
		"transit-mount-id": "transit-mount", "key-lineage-id": "transit-key", "cert-common-name": "nodes",
	}
	for _, f := range flags {
		v, isString := f.Value.(*string)
		if _, invalid := p[derivedFrom[f.Name]]; invalid && isString && *v == "" {
			delete(p, f.Name)
		}
	}
}

// pathSyntax matches paths that need no quoting in a shell, a systemd unit, tmpfiles.d or a
// manifest.
var pathSyntax = regexp.MustCompile(`^/[A-Za-z0-9._/@+-]+$`)

// containerSystemPath matches paths where a volume mount would hide a system directory of the
// container.
var containerSystemPath = regexp.MustCompile(`^/(usr|proc|sys|dev|bin|sbin|lib[^/]*)/`)

// sandboxedDirs are hidden from the systemd service by ProtectHome and PrivateTmp.
var sandboxedDirs = []string{"/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/"}

// checkNodeSettings validates the credential paths, socket group, image and user and group IDs.
func (p flagProblems) checkNodeSettings(o *Options) {
	for flag, path := range o.credentialPaths() {
		if !pathSyntax.MatchString(path) {
			p.add(flag, "is a path with a character other than letters, digits and . _ / @ + -",
				"use an absolute path that needs no quoting")
		}
		isInside := func(dir string) bool { return strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/") }
		if slices.ContainsFunc([]string{socketDir, reportDir, o.instance.StateDir(), encryptionDir}, isInside) {
			p.add(flag, "is in a directory reserved for sockets, state or the EncryptionConfiguration",
				"use another directory, such as "+o.instance.ConfigDir())
		}
		if path == o.instance.ConfigPath() {
			p.add(flag, "is the path of the configuration file", "use a different file")
		}
		if o.isStaticPod() && containerSystemPath.MatchString(path) {
			p.add(flag, "is in a system directory of the container", "use another directory, such as "+o.instance.ConfigDir())
		}
		if o.isStaticPod() && strings.Count(path, "/") < 3 {
			p.add(flag, "is in a directory that cannot be mounted into a container", "use a dedicated directory, such as "+o.instance.ConfigDir())
		}
		if !o.isStaticPod() && slices.ContainsFunc(sandboxedDirs, isInside) {
			p.add(flag, "is in a directory that is hidden from the service: "+strings.Join(sandboxedDirs, " "),
				"use another directory, such as "+o.instance.ConfigDir())
		}
	}
	targets := map[string]bool{o.CACertFile: true}
	for _, c := range o.credentials() {
		if targets[c.path] {
			p.add(c.flag, "is the path of another file in the bundle", "use a different file")
		}
		targets[c.path] = true
	}
	p.checkSocketGroup(o)
	if !o.isStaticPod() {
		return
	}
	p.checkImage(o.Image)
	p.checkID("user-id", o.UserID)
	p.checkID("group-id", o.GroupID)
}

// checkSocketGroup rejects groups that would expose the socket to more than the API server, and
// groups that a pod cannot use.
func (p flagProblems) checkSocketGroup(o *Options) {
	if o.SocketGroup == "root" || o.SocketGroup == "0" {
		p.add("socket-group", "is the root group, which would give other processes access",
			"omit it if the API server runs as root; otherwise use the API server's group")
	}
	if o.ReportSocket {
		const text, fix = "is reserved for readers of the node report", "use a different group"
		if o.SocketGroup == reportGroup || o.SocketGroup == reportGID {
			p.add("socket-group", text, fix)
		}
		if o.For == StaticPod && strconv.Itoa(o.GroupID) == reportGID {
			p.add("group-id", text, fix)
		}
	}
	if !o.isStaticPod() {
		return
	}
	switch n, err := strconv.ParseUint(o.SocketGroup, 10, 64); {
	case err != nil:
		p.add("socket-group", "is a group name, which a container cannot resolve", "use the numeric group ID on the node")
	case n > math.MaxInt32:
		p.add("socket-group", "exceeds the maximum group ID for a pod, 2147483647", "assign a lower ID to the API server's group")
	}
}

// credential is a file that the provider logs in with, or presents to OpenBao's listener.
type credential struct {
	flag string
	name string // in the bundle
	path string // on the node
}

func (o *Options) credentials() []credential {
	byMethod := map[string][]credential{
		config.MethodJWT:     {{"jwt-file", jwtFile, o.JWTFile}},
		config.MethodCert:    {{"cert-file", certFile, o.CertFile}, {"cert-key-file", keyFile, o.CertKeyFile}},
		config.MethodAppRole: {{"secret-id-file", secretIDFile, o.SecretIDFile}},
	}
	all := byMethod[o.AuthMethod]
	// The listener's certificate has its own files, unless it is the login certificate.
	if o.AuthMethod != config.MethodCert || o.ClientCertFile != o.CertFile {
		all = append(all, credential{"client-cert-file", listenerCertFile, o.ClientCertFile})
	}
	if (o.AuthMethod != config.MethodCert || o.ClientKeyFile != o.CertKeyFile) && o.ClientKeyFile != o.ClientCertFile {
		all = append(all, credential{"client-key-file", listenerKeyFile, o.ClientKeyFile})
	}
	return slices.DeleteFunc(all, func(c credential) bool { return c.path == "" })
}

// credentialPaths returns the paths of the CA and credential files on the node, by flag name.
func (o *Options) credentialPaths() map[string]string {
	paths := map[string]string{"ca-cert-file": o.CACertFile}
	for _, c := range o.credentials() {
		paths[c.flag] = c.path
	}
	return paths
}

// checkID rejects a user or group ID that is root or out of range.
func (p flagProblems) checkID(flag string, n int) {
	if n < 1 || n > 1<<31-2 {
		p.add(flag, "must be between 1 and 2147483646", "use a non-root ID that is otherwise unused on the node")
	}
}

var imageSyntax = regexp.MustCompile(`^[a-z0-9][A-Za-z0-9._:/-]*[A-Za-z0-9](@sha256:[0-9a-f]{64})?$`)

// checkImage requires a version tag or a digest. With a floating tag, any restart could
// unexpectedly change the version on a single node.
func (p flagProblems) checkImage(v string) {
	if v == "" {
		return
	}
	const fix = "use registry/name:version, or name@sha256:DIGEST"
	named, _, digest := strings.Cut(v, "@")
	_, tag, tagged := strings.Cut(named[strings.LastIndexByte(named, '/')+1:], ":")
	switch {
	case !imageSyntax.MatchString(v) || strings.Contains(v, "//"):
		p.add("image", "is not a valid image reference", fix)
	case !digest && (!tagged || tag == "latest"):
		p.add("image", "is not pinned to a version", fix)
	}
}
