package provision

import (
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/problem"
)

// nodeMetadata is the metadata key of a SecretID that names its node.
const nodeMetadata = "node"

func (p *Plan) planRole() error {
	if p.state.role == nil {
		if err := p.planRoleCreation(); err != nil {
			return err
		}
	}
	if p.state.role != nil || !p.state.isKnown {
		if err := p.planRoleUpdate(); err != nil {
			return err
		}
	}
	if p.spec.Config.Auth.AppRole != nil {
		p.planSecretIDs()
	}
	return nil
}

func (p *Plan) planRoleCreation() error {
	s := p.spec
	// OpenBao renders and parses the default policy on every request. Omitting it doubles throughput.
	data := fields{"token_no_default_policy": true, "token_ttl": "1h", "token_max_ttl": "1h"}
	for _, edit := range s.listEdits(&Role{}) {
		if len(edit.add) > 0 && !edit.unbinds() {
			data[edit.field] = edit.add
		}
	}
	switch a := s.Config.Auth; {
	case a.JWT != nil:
		maps.Copy(data, fields{"role_type": "jwt", "user_claim": "sub", "bound_subject": a.JWT.ExpectedSubject})
	case a.AppRole != nil:
		data["role_id"] = a.AppRole.RoleID
	case len(s.ClientCA) > 0:
		data["certificate"] = string(s.ClientCA)
	case p.state.isKnown:
		return s.newMissingCAError()
	default:
		return nil // the script requires the role to exist
	}
	summary := "create the role"
	if admitted := slices.Concat(s.Names, s.CIDRs); len(admitted) > 0 {
		summary += " for " + joinList(admitted)
	}
	p.add(Change{Summary: summary, Path: s.rolePath(), fields: data, ifAbsent: s.rolePath()})
	return nil
}

func (s *Spec) newMissingCAError() *problem.Error {
	return problem.New(CodeMissingInput, "the role "+s.rolePath()+" does not exist, and the directory has no CA for it",
		"save the CA that issues the nodes' certificates as client-ca.pem in the directory")
}

// planRoleUpdate writes only the fields that change, so that the administrator's settings stay.
func (p *Plan) planRoleUpdate() error {
	s, live := p.spec, p.state.role
	change := Change{Path: s.rolePath(), kind: roleUpdate, fields: fields{}}
	if live == nil {
		change.Summary, change.edits = "merge the cluster's entries into the role", s.listEdits(&Role{})
		if s.Config.Auth.Cert != nil && slices.Contains(s.Remove, OtherCAs) && len(s.ClientCA) > 0 {
			change.fields["certificate"] = string(s.ClientCA)
		}
		p.add(change)
		return nil
	}

	summaries, err := p.planTrust(change.fields)
	if err != nil {
		return err
	}
	hasPolicy := p.state.isRoleGranted || slices.Contains(live.Policies, s.policyName())
	if !hasPolicy && p.Key == CreateKey {
		return s.newForeignRoleError("exists and does not serve this key")
	}
	for _, edit := range s.listEdits(live) {
		if edit.field == policiesField && hasPolicy {
			continue
		}
		result, err := edit.merge(s.rolePath())
		if err != nil {
			return err
		}
		if len(result.added)+len(result.removed) > 0 {
			change.fields[edit.field], change.edits = result.entries, append(change.edits, edit)
			summaries = append(summaries, result.describe(edit.noun)...)
			p.revoked = append(p.revoked, result.removed...)
		}
	}
	if len(change.fields) > 0 {
		if s.Config.Auth.JWT != nil {
			change.fields["role_type"], change.fields["bound_claims_type"] = live.Type, live.ClaimsType // a write resets them
		}
		change.Summary = joinList(slices.Compact(summaries))
		p.add(change)
	}
	return nil
}

// planTrust rejects a role that admits the credentials of another directory instead of this one's. It
// adds the changed fields to data, and describes them.
func (p *Plan) planTrust(data fields) (summaries []string, err error) {
	s, live := p.spec, p.state.role
	if jwt := s.Config.Auth.JWT; jwt != nil && live.Subject != "" && live.Subject != jwt.ExpectedSubject {
		if !slices.Contains(s.Remove, live.Subject) {
			return nil, s.newSubjectError(live.Subject)
		}
		data["bound_subject"], p.revoked = jwt.ExpectedSubject, append(p.revoked, live.Subject)
		return []string{"replace the subject " + live.Subject + " with " + jwt.ExpectedSubject}, nil
	}
	if s.Config.Auth.Cert == nil || len(s.ClientCA) == 0 {
		return nil, nil
	}
	own, trusted := splitPEM(string(s.ClientCA)), splitPEM(live.CAs)
	missing, others := without(own, trusted), without(trusted, own)
	if len(missing) == len(own) && !s.AddClientCA {
		return nil, s.newForeignCAError()
	}
	if err := p.checkUnlistedTPMNodes(len(others) > 0 && slices.Contains(s.Remove, OtherCAs)); err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		summaries = append(summaries, "add the directory's client CA")
	}
	if len(others) > 0 && slices.Contains(s.Remove, OtherCAs) {
		summaries, others, p.revoked = append(summaries, "remove all other client CAs"), nil, append(p.revoked, OtherCAs)
	}
	if len(others) > 0 {
		p.warn("The role also trusts a client CA that is not in the directory. When every node has a bundle from this directory, "+
			"run init with --remove %s", OtherCAs)
	}
	if len(summaries) > 0 {
		data["certificate"] = strings.Join(slices.Concat(others, own), "")
	}
	return summaries, nil
}

func (s *Spec) newForeignRoleError(text string) *problem.Error {
	return problem.New(CodeForeignRole, "the role "+s.rolePath()+" "+text,
		recoverFix+"; otherwise choose a new role with auth-role in init.yaml, or after the first run in config.yaml")
}

func (s *Spec) newForeignCAError() *problem.Error {
	err := s.newForeignRoleError("trusts only another directory's client CA")
	if !s.Config.Pin().IsZero() {
		// init cannot tell this case from a directory whose CA was removed on purpose.
		err.NextStep = "if OpenBao was restored from before a change of the CA, replace the client CA again, " +
			"as described in docs/install/maintain.md#restore-openbao; " + err.NextStep
	}
	return err
}

func (s *Spec) newSubjectError(subject string) *problem.Error {
	return problem.New(CodeLockout, fmt.Sprintf("the role %s admits only the subject %s", s.rolePath(), subject),
		"to replace it, and lock out the nodes that use it, pass it to --remove; otherwise use a new role")
}

func (p *Plan) planSecretIDs() {
	s, state := p.spec, p.state
	if roleID := s.Config.Auth.AppRole.RoleID; state.role != nil && state.roleID != roleID {
		p.add(Change{Summary: "set the RoleID to " + roleID, Path: s.rolePath() + "/role-id", fields: fields{"role_id": roleID}})
	}
	for _, node := range s.Nodes {
		if len(node.Secret) > 0 && (!state.isKnown || len(state.secretIDs[node.Name]) > 0) {
			continue
		}
		summary := "create a SecretID for " + node.Name
		if len(node.Secret) > 0 {
			summary += ", because the saved one is no longer valid"
		}
		p.add(Change{
			Summary: summary, Path: s.rolePath() + "/secret-id", kind: secretIDCreation, node: node.Name,
			fields: fields{"metadata": encodeJSON(fields{nodeMetadata: node.Name})},
		})
	}
	for _, node := range s.removedNames() {
		change := Change{Summary: "destroy the SecretID of " + node, Path: s.rolePath() + "/secret-id-accessor/destroy", node: node}
		if !state.isKnown {
			change.kind = secretIDSearch
			p.add(change)
		}
		for _, accessor := range state.secretIDs[node] {
			change.fields, p.revoked = fields{"secret_id_accessor": accessor}, append(p.revoked, node)
			p.add(change)
		}
	}
}

// splitPEM returns the PEM blocks of text in canonical form.
func splitPEM(text string) (blocks []string) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, string(pem.EncodeToMemory(block)))
	}
	return blocks
}

// without returns the entries of list that are not in unwanted.
func without(list, unwanted []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(entry string) bool { return slices.Contains(unwanted, entry) })
}
