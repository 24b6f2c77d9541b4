package setup

import (
	"regexp"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
)

// commonNames returns the names that the role must admit, or nil unless the auth method is cert.
func (o *Options) commonNames() []string {
	switch {
	case o.issuesCertificates():
		return o.Nodes
	case o.AuthMethod == config.MethodCert:
		return strings.Split(o.CertCommonName, ",")
	}
	return nil
}

// withRemovals returns o without the entries of --remove, so that no later run adds them again. Only the
// role's entries remain in Remove. given holds the options before the saved ones were added.
func (o Options) withRemovals(given Options) (_ Options, err error) {
	entries := o.Remove
	o.Remove = nil
	for _, entry := range entries {
		switch {
		// A listed node or name takes precedence, so that nothing can prevent its revocation.
		case slices.Contains(o.Nodes, entry), slices.Contains(o.commonNames(), entry):
			o.Remove = append(o.Remove, entry)
		case entry == oldKeysEntry:
			o, err = o.withoutOldKeys(given)
		case o.isResource(entry):
			o.removedResources = append(o.removedResources, entry)
		default:
			o.Remove = append(o.Remove, entry)
		}
		if err != nil {
			return o, err
		}
	}
	if o, err = o.withoutRemovedResources(given); err != nil {
		return o, err
	}
	return o.withoutRoleEntries(given)
}

func (o Options) withoutRoleEntries(given Options) (Options, error) {
	isRemoved := func(entry string) bool { return containsEntry(o.Remove, entry) }
	if slices.ContainsFunc(slices.Concat(given.Nodes, given.BoundCIDRs), isRemoved) {
		return o, newFlagError("remove", "contains an entry that --nodes or --bound-cidrs adds", "pass each entry to only one flag")
	}
	nodes := slices.DeleteFunc(slices.Clone(o.Nodes), isRemoved)
	names := strings.Join(slices.DeleteFunc(strings.Split(o.CertCommonName, ","), isRemoved), ",")
	if len(nodes) == 0 && len(o.Nodes) > 0 || names == "" && o.CertCommonName != "" {
		return o, newFlagError("remove", "would leave the cluster without a node or name", "add its successor first, or in the same run")
	}
	o.Nodes, o.CertCommonName, o.BoundCIDRs = nodes, names, slices.DeleteFunc(slices.Clone(o.BoundCIDRs), isRemoved)
	// Unbinding is not saved, because later runs would undo every new binding.
	if o.unbindsRole = slices.Contains(o.BoundCIDRs, provision.AnyAddress); o.unbindsRole {
		o.BoundCIDRs = nil
	}
	return o, nil
}

// containsEntry reports whether list has the node, the name or any form of the address.
func containsEntry(list []string, entry string) bool {
	return slices.ContainsFunc(list, func(other string) bool { return provision.NormalizeCIDR(other) == provision.NormalizeCIDR(entry) })
}

// roleAddresses returns the addresses that the role must admit.
func (o *Options) roleAddresses() []string {
	if o.unbindsRole {
		return []string{provision.AnyAddress}
	}
	return o.BoundCIDRs
}

// checkRole reports values that would make the role too permissive, or that the printed commands
// cannot express. It returns an error for a configuration field that has no option.
func (p flagProblems) checkRole(c *config.Config, o *Options) error {
	for _, entry := range o.BoundCIDRs {
		// A block with host bits allows more addresses than it appears to.
		if block, ok := provision.ParseCIDR(entry); !ok || block != block.Masked() {
			p.add("bound-cidrs", "contains an entry that is neither an IP address nor a CIDR block without host bits",
				"use entries such as 192.0.2.10 or 192.0.2.0/28")
		}
	}
	for _, name := range o.commonNames() {
		if text, fix := checkCommonName(name); text != "" {
			p.add("cert-common-name", text, fix)
		}
	}
	if slices.Contains(o.Remove, "") {
		p.add("remove", "contains an empty entry", "list nodes, names, addresses or resources")
	}
	if slices.Contains(o.Remove, provision.OtherCAs) && c.Auth.Cert == nil {
		p.add("remove", "contains "+provision.OtherCAs+", which requires --auth-method cert", "remove that entry")
	}
	if problems := checkRoleFields(c); len(problems) > 0 {
		return p.addConfigProblems(&config.Error{Problems: problems}, o.options())
	}
	return nil
}

func checkRoleFields(c *config.Config) (p roleProblems) {
	if strings.HasPrefix(c.Transit.MountPath, "-") {
		p.add("transit.mountPath", "begins with -, which the bao CLI interprets as a flag", "mount the engine at another path")
	}
	if c.Auth.Namespace != "" && c.Auth.Namespace != c.OpenBao.Namespace {
		p.add("auth.namespace", "differs from openbao.namespace, but init supports only one namespace",
			"create the auth method manually, with policy paths relative to its namespace")
	}
	if a := c.Auth.Cert; a != nil {
		p.checkRoleName("auth.cert.name", a.Name)
	}
	if a := c.Auth.JWT; a != nil {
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
		p.checkRoleName("auth.approle.roleId", a.RoleID)
	}
	return p
}

// roleProblems collects the configuration values that init cannot create a role for.
type roleProblems []config.Problem

func (p *roleProblems) add(field, text, fix string) {
	*p = append(*p, config.Problem{Field: field, Text: text, Fix: fix})
}

var (
	roleSyntax      = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_])?$`)
	listEntrySyntax = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:/@+ -]*$`)
)

func (p *roleProblems) checkRoleName(field, v string) {
	if !roleSyntax.MatchString(v) {
		p.add(field, "is not a valid OpenBao role name", "use only letters, digits, _, - and ., and do not start or end with - or .")
	}
}

// emptyBinding describes a missing constraint, which would let other clients use the role.
const emptyBinding = "is empty, which would make the role too permissive"

// checkLiteral rejects empty values and values that make the bao CLI read a file or standard input.
func (p *roleProblems) checkLiteral(field, v string) {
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
