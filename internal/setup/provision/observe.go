package provision

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/transit"
)

// State is what OpenBao holds for a Spec. A nil field is absent. The zero State is unknown: it yields
// a Plan whose script finds out the state when it runs.
type State struct {
	isKnown bool
	// isFromStandby is true if the state may be stale.
	isFromStandby bool

	keyState
	// policy is the text of the cluster's policy.
	policy string

	authMount *mount
	jwtConfig *jwtConfig
	role      *Role
	// isRoleGranted is true if one of the role's other policies grants what the cluster's policy does.
	isRoleGranted bool
	roleID        string
	// secretIDs maps each node to the accessors of its valid SecretIDs. For a node that stays, only
	// the SecretID in the directory counts.
	secretIDs map[string][]string
}

// keyState is the part of a State that a node may read.
type keyState struct {
	transitMount     *mount
	key              *transit.Key
	isUpsertDisabled bool
}

func (k keyState) observedKey() identity.ObservedKey { return k.key.Observed(k.transitMount.Accessor) }

type mount struct {
	Type, Accessor string
	Config         struct {
		Lockout struct {
			IsDisabled bool `json:"user_lockout_disable"`
		} `json:"user_lockout_config"`
	}
}

type jwtConfig struct {
	Issuer string `json:"bound_issuer"`
}

// Role holds the fields of a live role that init manages. Those of other auth methods are empty.
type Role struct {
	Policies []string `json:"token_policies"`
	// CIDRs holds addresses and CIDR blocks. It is empty if the role admits every address.
	CIDRs []string `json:"token_bound_cidrs"`

	// Names holds common names and patterns. It is empty if the role admits every name.
	Names []string `json:"allowed_common_names"`
	// CAs holds PEM certificates.
	CAs string `json:"certificate"`

	Subject    string   `json:"bound_subject"`
	Audiences  []string `json:"bound_audiences"`
	Type       string   `json:"role_type"`
	ClaimsType string   `json:"bound_claims_type"`

	SecretIDCIDRs []string `json:"secret_id_bound_cidrs"`
}

// AdmitsName reports whether a cert role accepts the common name.
func (r *Role) AdmitsName(name string) bool {
	return len(r.Names) == 0 || listEdit{kind: nameList}.findCovering(r.Names, name) != ""
}

// ReadRole returns the cluster's role, or nil if it does not exist.
func (s *Server) ReadRole(ctx context.Context) (*Role, error) {
	return read[Role](ctx, s, s.spec.rolePath())
}

// Observe reads the state with an administrator's token. It changes nothing.
func (s *Server) Observe(ctx context.Context) (state State, err error) {
	state = State{isKnown: true, isFromStandby: s.health.isStandby()}
	if state.keyState, err = s.observeKey(ctx, mountPath(s.spec.Config.Transit.MountPath)); err != nil {
		return State{}, err
	}
	if state.policy, err = s.readPolicy(ctx, s.spec.policyName()); err != nil {
		return State{}, err
	}
	if state.authMount, err = read[mount](ctx, s, mountPath(s.spec.authMount())); err != nil {
		return State{}, err
	}
	if state.authMount != nil && s.spec.isAuthMount(state.authMount) {
		if err := s.observeAuthMethod(ctx, &state); err != nil {
			return State{}, err
		}
	}
	return state, nil
}

// observeKey reads the Transit mount from descriptionPath, and the key.
func (s *Server) observeKey(ctx context.Context, descriptionPath string) (state keyState, err error) {
	state.transitMount, err = read[mount](ctx, s, descriptionPath)
	if err != nil || state.transitMount == nil || state.transitMount.Type != transitType {
		return state, err
	}
	if state.key, err = s.readKey(ctx); err != nil {
		return state, err
	}
	settings, err := read[struct {
		IsUpsertDisabled bool `json:"disable_upsert"`
	}](ctx, s, s.spec.keySettingsPath())
	state.isUpsertDisabled = settings != nil && settings.IsUpsertDisabled
	return state, err
}

func (s *Server) readKey(ctx context.Context) (*transit.Key, error) {
	body, err := s.get(ctx, s.spec.keyPath(), nil, http.StatusNotFound)
	if body == nil || err != nil {
		return nil, err
	}
	key, err := transit.DecodeKey(body)
	if err != nil {
		return nil, problem.New(CodeKeyUnusable, fmt.Sprintf("the provider cannot use the key %s: %v", s.spec.keyPath(), err), "")
	}
	return &key, nil
}

// readPolicy returns the text of a policy, or "" if it does not exist.
func (s *Server) readPolicy(ctx context.Context, name string) (string, error) {
	data, err := read[struct{ Policy string }](ctx, s, policyPath(name))
	if data == nil {
		return "", err
	}
	return data.Policy, nil
}

func (s *Server) observeAuthMethod(ctx context.Context, state *State) (err error) {
	if s.spec.Config.Auth.JWT != nil {
		if state.jwtConfig, err = read[jwtConfig](ctx, s, s.spec.authMount()+"/config"); err != nil {
			return err
		}
	}
	if state.role, err = s.ReadRole(ctx); err != nil || state.role == nil {
		return err
	}
	if !slices.Contains(state.role.Policies, s.spec.policyName()) {
		if state.isRoleGranted, err = s.hasGrantingPolicy(ctx, state.role.Policies); err != nil {
			return err
		}
	}
	if s.spec.Config.Auth.AppRole != nil {
		return s.observeAppRole(ctx, state)
	}
	return nil
}

// hasGrantingPolicy reports whether a policy with another name, from Terraform for example, grants
// what the provider needs. A policy that the administrator may not read proves nothing.
func (s *Server) hasGrantingPolicy(ctx context.Context, names []string) (bool, error) {
	for _, name := range names {
		text, err := s.readPolicy(ctx, name)
		if err != nil && !HasCode(err, CodeDenied) {
			return false, err
		}
		if s.spec.isGrantedBy(text) {
			return true, nil
		}
	}
	return false, nil
}

func (s *Server) observeAppRole(ctx context.Context, state *State) error {
	role, err := read[struct {
		ID string `json:"role_id"`
	}](ctx, s, s.spec.rolePath()+"/role-id")
	if err != nil || role == nil {
		return err
	}
	state.roleID, state.secretIDs = role.ID, map[string][]string{}
	for _, node := range slices.Concat(s.spec.Nodes, s.spec.RemovedNodes) {
		secretID := string(bytes.TrimSpace(node.Secret))
		if secretID == "" {
			continue
		}
		// This request changes nothing, although it uses POST.
		found, err := s.write(ctx, s.spec.rolePath()+"/secret-id/lookup", fields{"secret_id": secretID})
		if err != nil {
			return err
		}
		if accessor, ok := found.Data["secret_id_accessor"].(string); ok {
			state.secretIDs[node.Name] = []string{accessor}
		}
	}
	return s.findRemovedSecretIDs(ctx, state)
}

// findRemovedSecretIDs finds the SecretIDs of removed nodes by their metadata. The directory lacks
// those from an interrupted run, and those from before it was rebuilt.
func (s *Server) findRemovedSecretIDs(ctx context.Context, state *State) error {
	names := s.spec.removedNames()
	if len(names) == 0 {
		return nil
	}
	accessors, err := s.ListSecretIDs(ctx)
	for _, node := range names {
		state.secretIDs[node] = append(state.secretIDs[node], without(accessors[node], state.secretIDs[node])...)
	}
	return err
}

// ListSecretIDs returns the accessors of the AppRole's SecretIDs by node. Those that init did not
// create have the empty name.
func (s *Server) ListSecretIDs(ctx context.Context) (map[string][]string, error) {
	path := s.spec.rolePath() + "/secret-id"
	body, err := s.get(ctx, path, url.Values{"list": {"true"}}, http.StatusNotFound)
	if body == nil || err != nil {
		return nil, err
	}
	list, err := decodeData[struct{ Keys []string }](s, path, body)
	if err != nil {
		return nil, err
	}
	accessors := map[string][]string{}
	for _, accessor := range list.Keys {
		found, err := s.write(ctx, path+"-accessor/lookup", fields{"secret_id_accessor": accessor})
		if err != nil {
			return nil, err
		}
		metadata, _ := found.Data["metadata"].(map[string]any)
		node, _ := metadata[nodeMetadata].(string)
		accessors[node] = append(accessors[node], accessor)
	}
	return accessors, nil
}

// HasCode reports whether err is a *problem.Error with the given code.
func HasCode(err error, code string) bool {
	p, ok := errors.AsType[*problem.Error](err)
	return ok && p.Code == code
}

func encodeJSON(value any) string {
	text, _ := json.Marshal(value) // the callers pass only strings, numbers, lists and maps
	return string(text)
}
