package setup

import (
	"cmp"
	"net/netip"
	"regexp"
	"strings"

	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/config"
)

// Values of Options.Backend and ScriptOptions.Backend. They affect only the setup script.
const (
	OpenBao = "openbao"
	Vault   = "vault"
)

// scriptDialect holds the names in the setup script that depend on the backend.
type scriptDialect struct{ Product, CLI, EnvPrefix string }

var scriptDialects = map[string]scriptDialect{
	OpenBao: {Product: "OpenBao", CLI: "bao", EnvPrefix: "BAO"},
	Vault:   {Product: "Vault", CLI: "vault", EnvPrefix: "VAULT"},
}

// ScriptOptions holds the inputs of the setup script that are not in the provider configuration.
type ScriptOptions struct {
	// Backend is OpenBao, the default, or Vault.
	Backend string
	// CommonNames lists the client certificates that may log in, for the cert auth method.
	CommonNames []string
	// Nodes lists the nodes that get their own AppRole SecretID. If it is empty, they share one.
	Nodes []string
	// BoundCIDRs lists the source addresses or CIDR blocks that may log in and use a token. If it is
	// empty, the script does not set the role's binding.
	BoundCIDRs []string
}

// RenderOpenBaoScript returns an idempotent shell script that creates the Transit mount and key,
// the policy, the auth method and the role for the configuration.
//
// It rejects values that the script cannot express safely, with a *FlagError for o and a
// *config.Error for configuration fields.
func RenderOpenBaoScript(c *config.Config, o ScriptOptions) (string, error) {
	dialect, ok := scriptDialects[cmp.Or(o.Backend, OpenBao)]
	if !ok {
		return "", newFlagError("backend", "must be one of openbao, vault", "use a supported value")
	}
	cidrs, err := formatCIDRs(o.BoundCIDRs)
	if err != nil {
		return "", err
	}
	v := struct {
		*config.Config
		scriptDialect
		// Mount is the auth method's mount path without the auth/ prefix.
		Mount, Role string
		// CommonNames and BoundCIDRs are comma-separated lists.
		CommonNames, BoundCIDRs string
		Nodes                   []string
		// Policy is the policy in HCL. PolicyName is derived from the key path, so that two control
		// planes cannot share a policy by accident. OpenBao lowercases policy names.
		Policy, PolicyName string
	}{
		Config: c, scriptDialect: dialect, CommonNames: strings.Join(o.CommonNames, ","), Nodes: o.Nodes, BoundCIDRs: cidrs,
		Policy:     policy.Render(c.Transit.MountPath, c.Transit.KeyName),
		PolicyName: strings.ToLower(c.Transit.MountPath + "/" + c.Transit.KeyName),
	}
	var p scriptProblems
	if strings.HasPrefix(c.Transit.MountPath, "-") {
		p.add("transit.mountPath", "begins with -, which the bao CLI interprets as a flag", "mount the engine at another path")
	}
	if c.Auth.Namespace != "" && c.Auth.Namespace != c.OpenBao.Namespace {
		p.add("auth.namespace", "differs from openbao.namespace, but the setup script supports only one namespace",
			"create the auth method manually, with policy paths relative to its namespace")
	}
	if a := c.Auth.Cert; a != nil {
		v.Mount, v.Role = a.MountPath, a.Name
		p.checkRoleName("auth.cert.name", a.Name)
		for name := range strings.SplitSeq(v.CommonNames, ",") { // an empty list yields an empty name
			if text, fix := checkCommonName(name); text != "" {
				return "", newFlagError("cert-common-name", text, fix)
			}
		}
	}
	if a := c.Auth.JWT; a != nil {
		v.Mount, v.Role = a.MountPath, a.Role
		p.checkRoleName("auth.jwt.role", a.Role)
		p.checkLiteral("auth.jwt.expectedIssuer", a.ExpectedIssuer)
		p.checkLiteral("auth.jwt.expectedSubject", a.ExpectedSubject)
		if len(a.ExpectedAudience) == 0 {
			p.add("auth.jwt.expectedAudience", emptyBinding, "use the value of the claim in the nodes' JWTs")
		}
		for _, audience := range a.ExpectedAudience {
			if text, fix := checkListEntry(audience); text != "" {
				p.add("auth.jwt.expectedAudience", text, fix)
			}
		}
	}
	if a := c.Auth.AppRole; a != nil {
		v.Mount, v.Role = a.MountPath, a.RoleID
		p.checkRoleName("auth.approle.roleId", a.RoleID)
	}
	if len(p) > 0 {
		return "", &config.Error{Problems: p}
	}
	v.Mount = strings.TrimPrefix(v.Mount, "auth/")
	text, err := renderTemplate(setupFile, v)
	return string(text), err
}

// scriptProblems collects the configuration values that the setup script cannot use.
type scriptProblems []config.Problem

func (p *scriptProblems) add(field, text, fix string) {
	*p = append(*p, config.Problem{Field: field, Text: text, Fix: fix})
}

var (
	roleSyntax      = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_])?$`)
	listEntrySyntax = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:/@+ -]*$`)
)

func (p *scriptProblems) checkRoleName(field, v string) {
	if !roleSyntax.MatchString(v) {
		p.add(field, "is not a valid OpenBao role name", "use only letters, digits, _, - and ., and do not start or end with - or .")
	}
}

// emptyBinding describes a missing constraint, which would let other clients use the role.
const emptyBinding = "is empty, which would make the role too permissive"

// checkLiteral rejects empty values and values that make the bao CLI read a file or standard input.
func (p *scriptProblems) checkLiteral(field, v string) {
	switch {
	case v == "":
		p.add(field, emptyBinding, "use the value of the claim in the nodes' JWTs")
	case strings.HasPrefix(v, "@"), strings.HasPrefix(v, `\`), v == "-":
		p.add(field, "begins with a character that is special to the bao CLI", "create the role with the OpenBao API instead")
	}
}

// checkListEntry rejects values that OpenBao would not interpret as exactly one literal list entry.
func checkListEntry(v string) (text, fix string) {
	switch {
	case v == "":
		return emptyBinding, "use the exact value from the credential"
	case !listEntrySyntax.MatchString(v) || strings.TrimSpace(v) != v:
		return "has a character other than letters, digits, inner spaces and . _ : / @ + -", "use the exact value from the credential"
	}
	return "", ""
}

// checkCommonName rejects names that do not restrict the role to control-plane nodes.
func checkCommonName(name string) (text, fix string) {
	if auth.IsKubeletName(name) {
		return "is a kubelet's name, and anyone with a bootstrap token can obtain a certificate for it",
			"issue client certificates with another name from a dedicated CA"
	}
	return checkListEntry(name)
}

// formatCIDRs returns the entries as a comma-separated list of CIDR blocks, or a *FlagError. A
// block with host bits is rejected because it allows more addresses than it appears to.
func formatCIDRs(entries []string) (string, error) {
	var blocks []string
	for _, entry := range entries {
		block, err := netip.ParsePrefix(entry)
		if address, addressErr := netip.ParseAddr(entry); addressErr == nil {
			block, err = address.Prefix(address.BitLen())
		}
		if err != nil || block != block.Masked() {
			return "", newFlagError("bound-cidrs",
				"contains an entry that is neither an IP address nor a CIDR block without host bits",
				"use entries such as 192.0.2.10 or 192.0.2.0/28")
		}
		blocks = append(blocks, block.String())
	}
	return strings.Join(blocks, ","), nil
}
