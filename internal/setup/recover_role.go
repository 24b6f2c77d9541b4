package setup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
)

// liveRole is the role in OpenBao. During a recovery, only it and the flags decide who may log in,
// because the bundle and the directory can be older than a revocation.
type liveRole struct {
	*provision.Role
	// secretIDNodes lists the nodes that have an AppRole SecretID.
	secretIDNodes []string
}

const outdatedBundleFix = "use the cluster's latest bundle"

// withLiveRole returns o with the nodes, names and addresses of the role. given holds the options
// before the saved ones were added.
func (o Options) withLiveRole(ctx context.Context, dir *directory, given Options) (Options, error) {
	role, err := o.readLiveRole(ctx, dir)
	if err != nil {
		return o, err
	}
	o.BoundCIDRs = given.BoundCIDRs
	for _, entry := range role.CIDRs {
		if block, ok := provision.ParseCIDR(entry); ok {
			o.BoundCIDRs = union(o.BoundCIDRs, []string{block.Masked().String()})
		}
	}
	source := o.recovery
	source.restoreCredential(dir, listenerCertFile, listenerKeyFile)
	nodes := union(o.Nodes, source.nodes())
	switch {
	case o.issuesCertificates():
		nodes = source.selectCertificateNodes(dir, role, nodes)
		source.replaceLostClientCA(dir)
	case o.AuthMethod == config.MethodAppRole:
		nodes = role.secretIDNodes
	case o.AuthMethod == config.MethodCert:
		names := slices.DeleteFunc(union(role.Names, strings.Split(o.CertCommonName, ",")), func(name string) bool {
			problem, _ := checkCommonName(name)
			return problem != "" || !role.AdmitsName(name)
		})
		if len(names) == 0 {
			return o, newRecoveryError("has no common name that the role admits", outdatedBundleFix)
		}
		o.CertCommonName = strings.Join(names, ",")
		source.restoreCredential(dir, certFile, keyFile)
	default:
		if len(role.Audiences) > 0 && len(union(role.Audiences, strings.Split(o.JWTAudience, ","))) > len(union(role.Audiences)) {
			return o, newRecoveryError("has an audience that the role does not admit", outdatedBundleFix)
		}
		source.restoreCredential(dir, jwtFile)
	}
	o.Nodes = union(given.Nodes, slices.DeleteFunc(nodes, func(node string) bool { return !nameSyntax.MatchString(node) }))
	if len(o.Nodes) == 0 { // the default would give the role a shared credential
		return o, newRecoveryError("finds no node to create a bundle for", "list the nodes with --nodes")
	}
	return o, nil
}

func (o *Options) readLiveRole(ctx context.Context, dir *directory) (role liveRole, err error) {
	c, err := config.Parse(dir.files[configFile])
	if err != nil {
		return role, err
	}
	p := flagProblems{}
	spec := &provision.Spec{Config: c, ServerCA: p.readServerCA(o)}
	if err := p.err(o.options()); err != nil {
		return role, err
	}
	token, err := o.Environment.Token(ctx)
	if err != nil {
		return role, err
	}
	if token == "" {
		return role, newRecoveryError("needs a token to read the cluster's role", "log in to OpenBao, or set BAO_TOKEN")
	}
	server, err := provision.Connect(ctx, spec, o.Environment, token)
	if err != nil {
		return role, err
	}
	if role.Role, err = server.ReadRole(ctx); err != nil {
		return role, err
	}
	if role.Role == nil {
		return role, newRecoveryError("names a role that OpenBao does not have",
			outdatedBundleFix+"; if OpenBao has lost its data, restore it from a snapshot"+identity.RestoreHint)
	}
	if c.Auth.AppRole != nil {
		secretIDs, err := server.ListSecretIDs(ctx)
		role.secretIDNodes = slices.Collect(maps.Keys(secretIDs))
		return role, err
	}
	return role, nil
}

// nodes returns the node of the bundle, if the source is one.
func (s *recoverySource) nodes() []string {
	if s.bundle == nil {
		return nil
	}
	return []string{cmp.Or(s.bundle.Node, anyNode)}
}

// bundleFile returns the content of a file in the node's bundle, or nil if that is not the source.
func (s *recoverySource) bundleFile(node, name string) []byte {
	if !slices.Contains(s.nodes(), node) || s.bundle.File(name) == nil {
		return nil
	}
	return s.bundle.File(name).Content
}

// selectCertificateNodes returns the nodes that the role admits. known lists candidates for a role
// with patterns. An enrolled node needs its public key, because it must not get a file key.
func (s *recoverySource) selectCertificateNodes(dir *directory, role liveRole, known []string) []string {
	nodes := slices.DeleteFunc(union(role.Names, known), func(node string) bool { return !role.AdmitsName(node) })
	for _, name := range role.Names {
		node := provision.NodeOf(name)
		if node == name {
			continue
		}
		nodes = slices.DeleteFunc(nodes, func(other string) bool { return other == node })
		path := credentialFile(node, keyFile)
		key := dir.keepExisting(path, s.bundleFile(node, tpmPublicKeyFile))
		if provision.TPMName(node, findPublicKey(key)) == name {
			dir.files[path], nodes = key, append(nodes, node)
		}
	}
	return nodes
}

// replaceLostClientCA makes this run create a client CA, and add it to the role, if the directory has
// lost its key. An existing CA is never added, because the role may have dropped it on purpose.
func (s *recoverySource) replaceLostClientCA(dir *directory) {
	if !dir.has(clientCAKeyFile) {
		const text = "init adds the client CA to the role, and then deletes this file.\n"
		s.privateFiles = append(s.privateFiles, file{newClientCAFile, 0o600, "", []byte(text)})
	}
	if !dir.has(clientCAKeyFile) || dir.has(newClientCAFile) {
		delete(dir.files, clientCAFile) // it is the lost key's certificate
	}
}

// restoreCredential keeps the bundle's credential, which init cannot issue.
func (s *recoverySource) restoreCredential(dir *directory, names ...string) {
	for _, node := range s.nodes() {
		for _, name := range names {
			if content := s.bundleFile(node, name); content != nil && !dir.has(credentialFile(node, name)) {
				s.privateFiles = append(s.privateFiles, file{credentialFile(node, name), 0o600, "", content})
			}
		}
	}
}

// insertFiles adds privateFiles to the generated files. They follow the settings, which make the
// directory recognizable, and precede the client CA.
func (s *recoverySource) insertFiles(files []file) []file {
	return slices.Insert(files, slices.IndexFunc(files, func(f file) bool { return f.name == settingsFile })+1, s.privateFiles...)
}
