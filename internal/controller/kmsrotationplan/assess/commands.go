package assess

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/baokms/baokms/api/v1alpha1"
)

// This file builds the commands in status.next. Administrators run them with more privileges than
// the authors of plans and reports have, so only validated names and numbers are interpolated.

const (
	applyCommand             = "bao-kms-provider retire-versions --apply --plan plan.yaml"
	doctorCommand            = "bao-kms-provider doctor"
	verifyRotationCommand    = "bao-kms-provider verify-rotation"
	listReportsCommand       = "kubectl get kmsnodereports -o wide"
	confirmEncryptionCommand = "kubectl -n kube-system create secret generic baokms-write-check && " +
		"kubectl -n kube-system delete secret baokms-write-check"
)

var (
	transitKeyPattern = regexp.MustCompile(`^(\w[\w.-]*/)+keys/\w[\w.-]*$`)
	namespacePattern  = regexp.MustCompile(`^\w[\w.-]*(/\w[\w.-]*)*/?$`)
)

// baoWriteCommand returns a command that writes to an endpoint of the Transit key. A required
// environment variable replaces a missing or malformed annotation.
func (e *evaluation) baoWriteCommand(endpoint string, data ...string) string {
	args := []string{"bao", "write"}
	switch namespace := e.plan.Annotations[v1alpha1.AnnotationOpenBaoNamespace]; {
	case namespacePattern.MatchString(namespace):
		args = append(args, "-namespace="+namespace)
	case namespace != "":
		args = append(args, `-namespace="${BAO_NAMESPACE:?}"`)
	}
	if len(data) == 0 {
		args = append(args, "-f")
	}
	key := e.plan.Annotations[v1alpha1.AnnotationTransitKey]
	if !transitKeyPattern.MatchString(key) {
		key = `"${TRANSIT_KEY:?set it to MOUNT/keys/NAME}"`
	}
	return strings.Join(append(append(args, key+"/"+endpoint), data...), " ")
}

func (e *evaluation) setMinimumCommand(setting string, version int32) string {
	return e.baoWriteCommand("config", fmt.Sprintf("%s=%d", setting, version))
}

// retireCommand replaces plan.yaml only on success, because a GitOps controller would prune the plan
// if the file were left empty.
func (e *evaluation) retireCommand(before int32) string {
	return fmt.Sprintf(`kubectl baokms retire %s --before-version %d --backups "${BACKUPS:?}" > plan.yaml.new && mv plan.yaml.new plan.yaml`,
		e.plan.Name, before)
}

func (e *evaluation) showPlanCommand() string {
	return "kubectl describe kmsrotationplan " + e.plan.Name
}

// rewriteCommand returns the command that rewrites resources without the migration API.
func rewriteCommand(resources ...string) string {
	return "kubectl baokms rewrite " + strings.Join(resources, " ")
}

// planRewriteCommand returns the command that rewrites the plan's resources, or Secrets if it lists
// none. For the nodes of another cluster, the command needs both kubeconfig contexts.
func (e *evaluation) planRewriteCommand() string {
	command := rewriteCommand("secrets")
	if spec := e.plan.Spec.Rewrite; spec != nil {
		command = rewriteCommand(spec.Resources...)
	}
	if !e.hasLocalNodes() {
		command += " --plan-name " + e.plan.Name + ` --plan-context "${PLAN_CONTEXT:?}" --context "${WORKLOAD_CONTEXT:?}"`
	}
	return command
}
