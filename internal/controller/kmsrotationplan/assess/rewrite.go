package assess

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// This file evaluates spec.rewrite and contains the rules for the Rewritten condition.

// Migrator describes the cluster's StorageVersionMigration support and existing migrations.
type Migrator struct {
	// UnavailableReason is ReasonNoMigrationAPI, ReasonMigrationsUnreadable, or empty if migrations
	// are available.
	UnavailableReason string
	// Resources maps the names in spec.rewrite.resources to API resources. ResourceErrors maps each
	// name that could not be resolved to an error message.
	Resources      map[string]metav1.GroupResource
	ResourceErrors map[string]string
	// Migrations contains all StorageVersionMigrations, including those of other plans.
	Migrations []storagemigrationv1.StorageVersionMigration
	// SpaceProblem, if set, prevents new migrations.
	SpaceProblem *SpaceProblem
}

// SpaceProblem describes a failed check of etcd's free space.
type SpaceProblem struct {
	// Reason is ReasonInsufficientSpace or ReasonEtcdSizeUnknown.
	Reason string
	// Cause is an error message.
	Cause string
}

// spaceRetryInterval is the time after which a failed space check is repeated.
const spaceRetryInterval = 30 * time.Second

// Migration identifies a StorageVersionMigration to create if it does not exist.
type Migration struct {
	Name     string
	Resource metav1.GroupResource
}

// rewrite is the evaluated state of spec.rewrite.
type rewrite struct {
	unavailableReason string
	status            v1alpha1.RewriteStatus
	missing           []Migration   // migrations to create
	waiting           []string      // resources whose migration cannot start yet
	remoteNodes       []string      // nodes that belong to another cluster
	spaceProblem      *SpaceProblem // set if it prevents a migration from starting
}

// evaluateRewrite returns the state of the requested rewrite, or nil if none is requested.
// Migrations start only while a rewrite is safe. A failed migration is retried only after an
// administrator deletes it. A successful one is recorded in the status and is not repeated.
func (e *evaluation) evaluateRewrite(in Input) *rewrite {
	spec, migrator := e.plan.Spec.Rewrite, in.Migrator
	if spec == nil {
		return nil
	}
	r := &rewrite{unavailableReason: migrator.UnavailableReason,
		remoteNodes: e.nodeNames(func(n *node) bool { return n.hasValidReport() && !n.isLocal })}
	canStart := e.isSettled() && migrator.UnavailableReason == "" && len(r.remoteNodes) == 0 && e.plan.DeletionTimestamp == nil
	recorded, ended := false, 0
	for _, name := range spec.Resources {
		current := v1alpha1.ResourceRewrite{Resource: name, Migration: e.migrationName(name)}
		previous := e.previousRewrite(current)
		i := slices.IndexFunc(migrator.Migrations,
			func(m storagemigrationv1.StorageVersionMigration) bool { return m.Name == current.Migration })
		switch {
		case i >= 0:
			current.State, current.Message = migrationState(&migrator.Migrations[i])
		case previous.State == v1alpha1.MigrationSucceeded, previous.State != "" && migrator.UnavailableReason != "":
			current = previous
		case migrator.ResourceErrors[name] != "":
			current.Migration, current.Message = "", sanitizeText(migrator.ResourceErrors[name])
		case canStart && migrator.SpaceProblem != nil:
			r.spaceProblem = migrator.SpaceProblem
			e.scheduleRequeue(e.now.Add(spaceRetryInterval))
			continue
		case canStart:
			current.State = v1alpha1.MigrationPending
			r.missing = append(r.missing, Migration{current.Migration, migrator.Resources[name]})
		default:
			r.waiting = append(r.waiting, name)
			continue
		}
		recorded = recorded || previous.State != ""
		if current.State == v1alpha1.MigrationSucceeded || current.State == v1alpha1.MigrationFailed {
			ended++
		}
		r.status.Resources = append(r.status.Resources, current)
	}
	e.setRewriteTimes(r, recorded, ended == len(spec.Resources))
	return r
}

// setRewriteTimes sets startedAt and endedAt. recorded means that the previous status describes the
// same rewrite.
func (e *evaluation) setRewriteTimes(r *rewrite, recorded, ended bool) {
	if !slices.ContainsFunc(r.status.Resources, func(p v1alpha1.ResourceRewrite) bool { return p.State != "" }) {
		return
	}
	now, previous := floorSecond(e.now), v1alpha1.RewriteStatus{}
	if recorded {
		previous = *e.prev.Rewrite.DeepCopy()
	}
	if r.status.StartedAt = previous.StartedAt; previous.StartedAt == nil {
		r.status.StartedAt = &now
	}
	if !ended {
		return
	}
	if r.status.EndedAt = previous.EndedAt; previous.EndedAt == nil {
		r.status.EndedAt = &now
	}
}

// previousRewrite returns the previous status of the same resource and migration, if any.
func (e *evaluation) previousRewrite(current v1alpha1.ResourceRewrite) v1alpha1.ResourceRewrite {
	if e.prev.Rewrite != nil {
		for _, p := range e.prev.Rewrite.Resources {
			if p.Resource == current.Resource && p.Migration == current.Migration {
				return p
			}
		}
	}
	return v1alpha1.ResourceRewrite{}
}

// migrationName returns a name that is unique per plan, resource and trigger. The trigger is
// evidenceFrom if a retirement is requested, and the newest common key otherwise.
func (e *evaluation) migrationName(resource string) string {
	trigger := ""
	switch {
	case e.retirement != nil && e.retirement.evidenceFrom != nil:
		trigger = formatTime(e.retirement.evidenceFrom.Time)
	case e.retirement == nil && e.newest != nil:
		trigger = e.newest.KeyIDHash
	}
	const maxPrefixLength = 240 // leaves room for the suffix within the 253-character limit
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%s", e.plan.UID, resource, trigger))
	return fmt.Sprintf("%s-%x", strings.TrimRight(e.plan.Name[:min(len(e.plan.Name), maxPrefixLength)], "-."), sum[:5])
}

// migrationState derives the state from the migration's conditions, which have the same names.
func migrationState(m *storagemigrationv1.StorageVersionMigration) (state v1alpha1.MigrationState, message string) {
	for _, state := range []v1alpha1.MigrationState{v1alpha1.MigrationSucceeded, v1alpha1.MigrationFailed, v1alpha1.MigrationRunning} {
		if c := meta.FindStatusCondition(m.Status.Conditions, string(state)); c != nil && c.Status == metav1.ConditionTrue {
			return state, strings.TrimRight(sanitizeText(c.Message), ".")
		}
	}
	return v1alpha1.MigrationPending, ""
}

func rewriteNotRequested(e *evaluation) (reason, message string) {
	if e.rewrite != nil {
		return "", ""
	}
	return ReasonNotRequested, "The plan does not request a rewrite."
}

// rewriteVerified takes precedence over migration states, because a manual rewrite can complete the
// work of a failed migration.
func rewriteVerified(e *evaluation) (reason, message string) {
	if e.retirement == nil || e.retirement.digest == "" {
		return "", ""
	}
	return ReasonRewriteVerified, joinSentences("The scans in spec.retirement.evidence found no objects that use the old versions.",
		e.retirement.describeScanScope())
}

// rewriteCommand returns the command that rewrites resources without the migration API.
func rewriteCommand(resources ...string) string {
	return fmt.Sprintf("`bao-kms-manager rewrite %s`", strings.Join(resources, " "))
}

func remoteCluster(e *evaluation) (reason, message string) {
	return ReasonRemoteCluster, sentenceEndingIn("The data belongs to another cluster: no Node in this cluster owns the reports of",
		e.rewrite.remoteNodes, fmt.Sprintf(
			"Once RewriteSafe is True, run %s with that cluster's kubeconfig and remove spec.rewrite from the plan.",
			rewriteCommand(e.plan.Spec.Rewrite.Resources...)))
}

func cannotMigrate(e *evaluation) (reason, message string) {
	switch e.rewrite.unavailableReason {
	case ReasonNoMigrationAPI:
		message = "The API server does not serve StorageVersionMigration in storagemigration.k8s.io/v1. " +
			"Upgrade to Kubernetes 1.37 or later and enable the feature gate StorageVersionMigrator. " +
			"Alternatively, once RewriteSafe is True, run " + rewriteCommand(e.plan.Spec.Rewrite.Resources...) +
			" and remove spec.rewrite from the plan."
	case ReasonMigrationsUnreadable:
		message = "The manager cannot list StorageVersionMigrations. Apply config/rbac from this release; if " +
			"this persists, check the manager log."
	}
	return e.rewrite.unavailableReason, message
}

func spaceCheckFailed(e *evaluation) (reason, message string) {
	problem, spec := e.rewrite.spaceProblem, e.plan.Spec.Rewrite
	if problem == nil {
		return "", ""
	}
	remedy := "Defragment etcd, or raise its quota and spec.rewrite.etcdQuotaBytes."
	switch {
	case problem.Reason == ReasonEtcdSizeUnknown:
		remedy = "Apply config/rbac from this release and check that etcd is healthy."
	case spec.EtcdQuotaBytes == 0:
		remedy = "This quota is assumed. Set spec.rewrite.etcdQuotaBytes if it differs, or defragment etcd."
	}
	return problem.Reason, fmt.Sprintf("%s %s Alternatively, remove spec.rewrite and run %s, which can pause for compaction.",
		sentenceWithDetail("Migrations cannot start", sanitizeText(problem.Cause)), remedy, rewriteCommand(spec.Resources...))
}

// sentenceWithDetail returns "STATEMENT: DETAIL.", or "STATEMENT." if detail is empty.
func sentenceWithDetail(statement, detail string) string {
	if detail == "" {
		return statement + "."
	}
	return statement + ": " + detail + "."
}

func rewriteFailed(e *evaluation) (reason, message string) {
	var failures []string
	for _, p := range e.rewrite.status.Resources {
		if p.State == v1alpha1.MigrationFailed {
			failures = append(failures,
				fmt.Sprintf("%s Fix the cause, then run `kubectl delete storageversionmigrations "+
					"%s` so that the manager re-creates the migration, or run %s.",
					sentenceWithDetail("Rewriting "+p.Resource+" failed", p.Message), p.Migration, rewriteCommand(p.Resource)))
		}
	}
	return ReasonRewriteFailed, joinLimited(failures)
}

func invalidResources(e *evaluation) (reason, message string) {
	var refused []string
	for _, p := range e.rewrite.status.Resources {
		if p.State == "" {
			refused = append(refused, p.Message+".")
		}
	}
	if refused == nil {
		return "", ""
	}
	return ReasonInvalidResources, joinLimited(refused) + " Correct spec.rewrite.resources."
}

// rewriteInProgress matches while migrations are pending or running. It adds a warning if
// RewriteSafe is no longer True.
func rewriteInProgress(e *evaluation) (reason, message string) {
	var pending, running []string
	for _, p := range e.rewrite.status.Resources {
		switch p.State {
		case v1alpha1.MigrationPending:
			pending = append(pending, p.Resource)
		case v1alpha1.MigrationRunning:
			running = append(running, sentenceWithDetail("Kubernetes is rewriting "+p.Resource, p.Message))
		}
	}
	message = joinSentences(joinLimited(running), sentenceAbout(pending, "is", "are",
		"waiting for Kubernetes, which runs one migration per resource at a time. If this persists, "+
			"check `kubectl get storageversionmigrations` and the logs of the manager and "+
			"kube-controller-manager, which needs the StorageVersionMigrator feature gate."))
	switch {
	case message == "", e.isSettled():
	case e.retirement != nil:
		message = joinSentences(message,
			fmt.Sprintf("RewriteSafe is no longer True. Migrations in progress remain valid as long as OpenBao "+
				"rejects encryption with versions below %d.", e.retirement.spec.BeforeVersion))
	default:
		message = joinSentences(message, "RewriteSafe is no longer True, so new writes might use an older key. Verify the result "+
			"with `bao-kms-manager evidence`.")
	}
	return ReasonRewriting, message
}

func rewriteNotSafe(e *evaluation) (reason, message string) {
	waiting := e.rewrite.waiting
	return ReasonNotSafe, sentenceAbout(waiting, "is", "are",
		"not rewritten until RewriteSafe is True. A rewrite that used an older key or preceded a "+
			"required min_encryption_version increase must be repeated.")
}

// rewriteUnverified matches after all migrations succeed. A migration can succeed despite skipping
// objects.
func rewriteUnverified(e *evaluation) (reason, message string) {
	s := e.rewrite.status
	next := "Run `bao-kms-manager evidence` to verify that no object uses an older version, and " +
		"`bao-kms-manager rewrite` to rewrite any that do."
	if e.retirement != nil {
		next += fmt.Sprintf(" Then add the output of %s to spec.retirement.evidence.scans and set rewriteStartedAt to %s.",
			scanCommand, formatTime(s.StartedAt.Time))
	}
	return ReasonRewriteUnverified,
		fmt.Sprintf("Kubernetes reports that %s %s rewritten between %s and %s, but migrations can skip objects. %s",
			formatList(e.plan.Spec.Rewrite.Resources), pluralize(len(s.Resources), "was", "were"),
			formatTime(s.StartedAt.Time), formatTime(s.EndedAt.Time), next)
}
