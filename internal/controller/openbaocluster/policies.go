package openbaocluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/openbao/openbao/api/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/policy"
)

const (
	// policyVerifyInterval is the delay after a successful verification or a permanent error.
	policyVerifyInterval = 5 * time.Minute
	// policyRetryInterval is the delay after a transient error.
	policyRetryInterval = 30 * time.Second
)

// approvalPolicyName is the policy that allows the controller to write only the policy texts that
// an administrator approved.
const approvalPolicyName = "baokms-approval"

const approvalRule = `path %s {
  capabilities       = ["read", "update"]
  allowed_parameters = { policy = [%s] }
}
`

// managedPolicies returns the text of each managed policy by name: the controller's policy, which
// covers both upgrade strategies, the backup policies and one provider policy per KMS key.
func (sc *clusterScope) managedPolicies() map[string]string {
	policies := map[string]string{
		authMount:          controllerPolicy,
		snapshotPolicyName: snapshotPolicy,
		caBackupMount:      caBackupPolicy,
		keysPolicyName:     renderKeysPolicy(sc.cluster.Spec.KMSKeys),
	}
	for _, key := range sc.cluster.Spec.KMSKeys {
		policies[key.MountPath+"/"+key.KeyName] = policy.Render(key.MountPath, key.KeyName)
	}
	return policies
}

// renderApprovalPolicy returns a policy that allows writing exactly the given texts. No text may
// start or end with *, which OpenBao would treat as a glob.
func renderApprovalPolicy(policies map[string]string) string {
	var blocks []string
	for _, name := range slices.Sorted(maps.Keys(policies)) {
		path := "sys/policies/acl/" + strings.ToLower(name) // OpenBao converts policy names before it authorizes a request.
		blocks = append(blocks, fmt.Sprintf(approvalRule, render.QuoteHCL(path), render.QuoteHCL(policies[name])))
	}
	return strings.Join(blocks, "\n")
}

// policyReconciler keeps the managed policies in OpenBao equal to their approved text.
type policyReconciler struct {
	*clusterScope
	connector *connector
	observed  observedState
}

func newPolicyReconciler(sc *clusterScope, connector *connector, observed observedState) *policyReconciler {
	return &policyReconciler{clusterScope: sc, connector: connector, observed: observed}
}

// reconcile periodically restores the managed policies and reports the result in the
// status. It runs even if earlier steps failed, because a restricted provider policy can cause a
// control-plane outage.
func (r *policyReconciler) reconcile(ctx context.Context) {
	c := r.cluster
	if !c.Spec.ReconcilePolicies {
		c.Status.Policies = nil
		r.removeCondition(v1alpha1.ConditionPoliciesReady)
		return
	}
	node := r.newPolicyClient(ctx)
	if node == nil {
		r.markOverdueVerification()
		return
	}
	desired := r.managedPolicies()
	revision := digest(renderApprovalPolicy(desired))
	s := v1alpha1.PoliciesStatus{}
	if c.Status.Policies != nil {
		s = *c.Status.Policies
	}
	due := time.Time{}
	loginFailed := findCondition(c.Status.Conditions, v1alpha1.ConditionPoliciesReady).Reason == reasonControllerUnauthorized
	switch {
	case s.Revision != revision: // The desired policies changed, so verify them immediately.
	case loginFailed && r.observed.raft != nil: // Reading the Raft state proved that the login works again.
	case s.RetryAfter != nil:
		due = s.RetryAfter.Time
	case s.LastVerified != nil:
		due = s.LastVerified.Add(policyVerifyInterval)
	}
	if wait := due.Sub(r.now()); wait > 0 && wait <= policyVerifyInterval { // A longer wait indicates clock skew.
		r.requeueWithin(wait)
		return
	}
	observed, err := restorePolicies(ctx, node, desired)
	s = v1alpha1.PoliciesStatus{Revision: revision, Observed: observed, LastVerified: s.LastVerified}
	if err == nil {
		s.LastVerified = &metav1.Time{Time: r.now()}
		r.markTrue(v1alpha1.ConditionPoliciesReady, reasonPoliciesVerified, "All %d managed policies match the approved text.", len(desired))
	} else {
		s.RetryAfter = &metav1.Time{Time: r.now().Add(policyRetryDelay(err))}
		r.markPolicyFailure(err)
	}
	c.Status.Policies = &s
}

// markOverdueVerification withdraws a result that could not be renewed for a whole interval.
func (r *policyReconciler) markOverdueVerification() {
	s := r.cluster.Status.Policies
	if s != nil && s.RetryAfter == nil && s.LastVerified != nil && r.now().Sub(s.LastVerified.Time) > 2*policyVerifyInterval {
		r.setCondition(v1alpha1.ConditionPoliciesReady, metav1.ConditionUnknown, reasonPending,
			"The policies cannot be verified without a leader; see the Available condition.")
	}
}

// newPolicyClient returns a client for the leader or, if the leader is unknown, for a ready voter,
// which forwards writes. Finding the leader requires one of the policies that may need restoring. It
// returns nil while OpenBao is unavailable.
func (r *policyReconciler) newPolicyClient(ctx context.Context) *api.Client {
	var pods []string
	switch {
	case r.observed.raft != nil:
		pods = []string{r.observed.raft.Leader}
	case isPermanentError(r.observed.raftErr):
		pods = r.observed.readyVotersActiveFirst()
	}
	for _, pod := range pods {
		if node, err := r.connector.newAuthenticatedClient(ctx, r.observed, pod); err == nil {
			return node
		}
	}
	return nil
}

func (r *policyReconciler) markPolicyFailure(err error) {
	switch {
	case errors.Is(err, errLoginFailed) && isPermanentError(err):
		r.markFalse(v1alpha1.ConditionPoliciesReady, reasonControllerUnauthorized,
			"The policies cannot be verified: %s. See docs/openbao/troubleshoot.md.", formatError(err))
	case isUnauthorized(err):
		r.markFalse(v1alpha1.ConditionPoliciesReady, reasonApprovalMissing,
			"%s. An administrator must review approval.hcl. To approve: kubectl -n %s get "+
				"configmap %s-config -o jsonpath='{.data.approval\\.hcl}' | bao policy write %s -.",
			formatError(err), r.cluster.Namespace, r.cluster.Name, approvalPolicyName)
	default:
		r.markFalse(v1alpha1.ConditionPoliciesReady, reasonPoliciesNotVerified, "%s. The controller will retry.", formatError(err))
	}
}

// policyRetryDelay treats status 400 as permanent only for a login, which OpenBao rejects that way.
func policyRetryDelay(err error) time.Duration {
	response, _ := errors.AsType[*api.ResponseError](err)
	if isPermanentError(err) && (response.StatusCode != http.StatusBadRequest || errors.Is(err, errLoginFailed)) {
		return policyVerifyInterval
	}
	return policyRetryInterval
}

var errLoginFailed = errors.New("the controller's login failed")

// restorePolicies writes every policy that is missing or modified. An error for one policy does not
// prevent the others from being restored, unless it wraps errLoginFailed.
func restorePolicies(ctx context.Context, node *api.Client, desired map[string]string) ([]v1alpha1.ObservedPolicy, error) {
	var header http.Header
	node = node.WithResponseCallbacks(func(r *api.Response) { header = r.Header })
	var observed []v1alpha1.ObservedPolicy
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(desired)) {
		text, err := node.Sys().GetPolicyWithContext(ctx, name)
		if err == nil && text != desired[name] {
			if err = node.Sys().PutPolicyWithContext(ctx, name, desired[name]); err == nil {
				log.FromContext(ctx).Info("Restored OpenBao policy", "policy", name, "wasMissing", text == "", "digest", digest(desired[name]))
			}
		}
		if isLoginFailure(err, header) {
			return nil, fmt.Errorf("%w: %w", errLoginFailed, err)
		}
		o := v1alpha1.ObservedPolicy{Name: name}
		if err == nil {
			o.Digest = digest(desired[name])
		} else {
			errs = append(errs, fmt.Errorf("policy %s: %w", name, err))
		}
		observed = append(observed, o)
	}
	return observed, errors.Join(errs...)
}

// isLoginFailure distinguishes a failed inline login from a denied request, which has the same status
// code. OpenBao sets a header if the auth method responds with a rejection. If the method returns an
// error instead, as it does after a failed TokenReview, only the message identifies the login.
func isLoginFailure(err error, header http.Header) bool {
	response, isResponse := errors.AsType[*api.ResponseError](err)
	return isResponse && (header.Get("X-Vault-Inline-Auth-Failed") == "true" ||
		strings.Contains(response.Error(), "failed to perform inline authentication"))
}

// isPermanentError reports whether a retry will fail until OpenBao's configuration changes.
func isPermanentError(err error) bool {
	var response *api.ResponseError
	return isUnauthorized(err) || errors.As(err, &response) && response.StatusCode == http.StatusNotFound
}

func digest(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }
