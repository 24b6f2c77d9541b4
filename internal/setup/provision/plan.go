package provision

import (
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/transit"
)

// Plan lists the changes that bring OpenBao from a State to a Spec.
type Plan struct {
	Key     KeyDecision
	Changes []Change
	// Warnings are sentences without a trailing period.
	Warnings []string

	spec  *Spec
	state State
	// revoked lists the entries of Spec.Remove that a change takes care of.
	revoked []string
}

// fields is the body of a write request.
type fields = map[string]any

// Change is one write to OpenBao.
type Change struct {
	// Summary is an imperative phrase, such as "create the key".
	Summary string
	// Path is the API path to write to.
	Path string

	kind   changeKind
	fields fields
	// ifAbsent is a path that must not exist for the change to be needed, or empty. Only a script
	// reads it, because it may run much later.
	ifAbsent string
	// edits lets a script compute the lists in fields from the role as it is then.
	edits []listEdit
	node  string
}

// changeKind marks the changes that need special handling. The zero value is a plain write.
type changeKind int

const (
	// keyCreation places the creator mark and then creates the key.
	keyCreation changeKind = iota + 1
	roleUpdate
	// secretIDCreation returns the SecretID of Change.node.
	secretIDCreation
	// secretIDSearch destroys the SecretIDs of Change.node, whose accessors are unknown.
	secretIDSearch
)

// NewPlan returns the changes in the order in which to make them, or a refusal. It performs no I/O.
func NewPlan(spec *Spec, state State) (*Plan, error) {
	p := &Plan{spec: spec, state: state}
	// The key comes before the role, so that the loser of a race for the key never joins the role.
	for _, step := range []func() error{p.planKey, p.planAuthMethod, p.planRole} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	for _, entry := range spec.Remove {
		matches := func(revoked string) bool {
			return NormalizeCIDR(revoked) == NormalizeCIDR(entry) || NodeOf(revoked) == entry
		}
		if state.isKnown && !slices.ContainsFunc(p.revoked, matches) {
			p.warn("Removing %s revokes nothing, because the role %s has no such entry", entry, spec.rolePath())
		}
	}
	return p, nil
}

func (p *Plan) add(c Change) { p.Changes = append(p.Changes, c) }

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

func (p *Plan) planKey() (err error) {
	s, state := p.spec, p.state
	if state.isKnown {
		p.Key, err = s.decideKey(state.keyState, s.Intent != nil && hasMark(state.policy, s.Intent.Mark), state.isFromStandby)
	} else {
		p.Key, err = s.intendedDecision()
	}
	if err != nil {
		return err
	}
	if p.Warnings, err = s.checkProfile(state.keyState, p.Key); err != nil {
		return err
	}

	if path := mountPath(s.Config.Transit.MountPath); p.Key == CreateKey && state.transitMount == nil {
		p.add(Change{Summary: "enable the Transit secrets engine", Path: path, fields: fields{"type": transitType}, ifAbsent: path})
	}
	if !state.isUpsertDisabled {
		p.add(Change{Summary: "stop encrypt requests from creating keys", Path: s.keySettingsPath(), fields: fields{"disable_upsert": true}})
	}
	switch path := policyPath(s.policyName()); {
	case p.Key == CreateKey:
		p.add(Change{Summary: "create the key and its policy", Path: s.keyPath(), kind: keyCreation, fields: fields{"type": transit.KeyType}})
	case state.isRoleGranted || s.isGrantedBy(state.policy):
	case state.policy == "":
		p.add(Change{Summary: "create the policy", Path: path, fields: fields{"policy": s.completePolicy("")}, ifAbsent: path})
	default:
		p.add(Change{Summary: "add the provider's rules to the policy", Path: path, fields: fields{"policy": s.completePolicy(state.policy)}})
	}
	return nil
}

// isAuthMount reports whether m has the configured auth method. oidc is another name for jwt.
func (s *Spec) isAuthMount(m *mount) bool {
	return m.Type == s.Config.Auth.Method || m.Type == "oidc" && s.Config.Auth.JWT != nil
}

func (p *Plan) planAuthMethod() error {
	s, live := p.spec, p.state.authMount
	mount, method := s.authMount(), s.Config.Auth.Method
	switch {
	case live == nil:
		p.add(Change{
			Summary: "enable the " + method + " auth method", Path: "sys/" + mount, fields: fields{"type": method}, ifAbsent: mountPath(mount),
		})
	case !s.isAuthMount(live):
		return problem.New(CodeMountType, fmt.Sprintf("%s is an auth method of the type %s, not %s", mount, live.Type, method), otherMountFix)
	}
	// SecretIDs cannot be guessed, and five failed logins of one node would lock out all nodes. Once
	// the role exists, the setting is the administrator's.
	if s.Config.Auth.AppRole != nil && p.state.role == nil && (live == nil || !live.Config.Lockout.IsDisabled) {
		p.add(Change{
			Summary: "disable the lockout after failed logins", Path: mountPath(mount) + "/tune",
			fields: fields{"user_lockout_config": fields{"lockout_disable": true}}, ifAbsent: s.rolePath(),
		})
	}
	if s.Config.Auth.JWT != nil {
		return p.planIssuer()
	}
	return nil
}

const otherMountFix = "choose another path with auth-mount in init.yaml, or after the first run in config.yaml"

// planIssuer configures a new JWT auth method. It never changes one, because other roles may use it.
func (p *Plan) planIssuer() error {
	s, live := p.spec, p.state.jwtConfig
	path, issuer := s.authMount()+"/config", s.Config.Auth.JWT.ExpectedIssuer
	switch {
	case live != nil && live.Issuer != "" && live.Issuer != issuer:
		return problem.New(CodeMountType, fmt.Sprintf("%s accepts only the issuer %s, not %s", s.authMount(), live.Issuer, issuer), otherMountFix)
	case live != nil:
	case len(s.IssuerKeys) > 0:
		p.add(Change{
			Summary: "trust the JWT issuer", Path: path, ifAbsent: path,
			fields: fields{"bound_issuer": issuer, "jwt_validation_pubkeys": splitPEM(string(s.IssuerKeys))},
		})
	case p.state.isKnown:
		return s.newMissingIssuerError()
	}
	return nil
}

func (s *Spec) newMissingIssuerError() *problem.Error {
	return problem.New(CodeMissingInput, s.authMount()+" has no keys to verify JWTs with",
		"save the issuer's public keys as issuer.pem in the directory, or configure that auth method with the issuer's discovery URL")
}

func joinList(entries []string) string { return strings.Join(entries, ", ") }
