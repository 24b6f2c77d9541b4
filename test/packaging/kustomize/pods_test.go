package kustomize

import (
	"context"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/baokms/baokms/test/framework/testenv"
)

// podSecurityViolations returns the pod's violations of the restricted Pod Security level.
func podSecurityViolations(t *testing.T, pod *corev1.PodTemplateSpec) []string {
	t.Helper()
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var violations []string
	for _, r := range evaluator.EvaluatePod(api.LevelVersion{Level: api.LevelRestricted, Version: api.LatestVersion()},
		&pod.ObjectMeta, &pod.Spec) {
		if !r.Allowed {
			violations = append(violations, r.ForbiddenReason+": "+r.ForbiddenDetail)
		}
	}
	return violations
}

// All pods satisfy the restricted level, except for the reporter's hostPath volume.
func TestPodSecurity(t *testing.T) {
	all := renderConfig(t, "default")
	if violations := podSecurityViolations(t, &getObject[appsv1.Deployment](t, all, manager).Spec.Template); violations != nil {
		t.Errorf("the manager violates %q", violations)
	}
	controller := getObject[appsv1.Deployment](t, renderConfig(t, "openbao"), openbao)
	if violations := podSecurityViolations(t, &controller.Spec.Template); violations != nil {
		t.Errorf("the OpenBaoCluster controller violates %q", violations)
	}
	pod := getObject[appsv1.DaemonSet](t, all, reporter).Spec.Template
	want := []string{`restricted volume types: volume "report" uses restricted volume type "hostPath"`}
	if violations := podSecurityViolations(t, &pod); !slices.Equal(violations, want) {
		t.Errorf("the reporter violates %q, want %q", violations, want)
	}
	pod.Spec.Volumes = nil
	if violations := podSecurityViolations(t, &pod); violations != nil {
		t.Errorf("without its volume the reporter violates %q", violations)
	}
}

// These requirements go beyond the Pod Security Standards.
func TestPodHardeningResourcesAndProbes(t *testing.T) {
	for _, o := range append(renderConfig(t, "default"), renderConfig(t, "openbao")...) {
		template := podTemplate(t, o)
		if template == nil {
			continue
		}
		pod := template.Spec
		if len(pod.Containers) != 1 || len(pod.InitContainers) != 0 {
			t.Fatalf("%s has more than one container", objectKey(o))
		}
		c := pod.Containers[0]
		if s := c.SecurityContext; s.ReadOnlyRootFilesystem == nil || !*s.ReadOnlyRootFilesystem {
			t.Errorf("%s has a writable root file system", objectKey(o))
		}
		if c.Resources.Limits.Memory().IsZero() || c.Resources.Requests.Cpu().IsZero() || !c.Resources.Limits.Cpu().IsZero() {
			t.Errorf("%s: resources = %+v, want a memory limit, a CPU request and no CPU limit", objectKey(o), c.Resources)
		}
		for path, probe := range map[string]*corev1.Probe{"/healthz": c.LivenessProbe, "/readyz": c.ReadinessProbe} {
			if probe == nil || probe.HTTPGet.Path != path || portNamed(t, &pod, probe.HTTPGet.Port.StrVal) == 0 {
				t.Errorf("%s: invalid %s probe: %+v", objectKey(o), path, probe)
			}
		}
		if pod.HostNetwork || pod.HostPID || pod.HostIPC {
			t.Errorf("%s uses a host namespace", objectKey(o))
		}
	}
}

func TestManagerDeployment(t *testing.T) {
	all := renderConfig(t, "default")
	m := getObject[appsv1.Deployment](t, all, manager)
	if *m.Spec.Replicas != 2 || len(m.Spec.Template.Spec.Volumes) != 0 || len(m.Spec.Template.Spec.TopologySpreadConstraints) == 0 {
		t.Errorf("unexpected manager replicas %d, volumes %v or topology spread constraints %v", *m.Spec.Replicas,
			m.Spec.Template.Spec.Volumes, m.Spec.Template.Spec.TopologySpreadConstraints)
	}
	budget := getObject[policyv1.PodDisruptionBudget](t, all, "PodDisruptionBudget baokms-system/bao-kms-manager").Spec
	if budget.MaxUnavailable.IntValue() != 1 || budget.MinAvailable != nil || *budget.UnhealthyPodEvictionPolicy != policyv1.AlwaysAllow {
		t.Errorf("unexpected PodDisruptionBudget: %+v", budget)
	}
}

// The reporter runs on every control-plane node and mounts only the report socket's directory.
func TestReporterDaemonSet(t *testing.T) {
	const controlPlane = "node-role.kubernetes.io/control-plane"
	r := getObject[appsv1.DaemonSet](t, renderConfig(t, "default"), reporter)
	pod, c := r.Spec.Template.Spec, r.Spec.Template.Spec.Containers[0]
	// k3s and RKE2 set the label to "true" and use different taints than kubeadm.
	want := []corev1.NodeSelectorRequirement{{Key: controlPlane, Operator: corev1.NodeSelectorOpExists}}
	terms := pod.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
	if len(terms) != 1 || !reflect.DeepEqual(terms[0].MatchExpressions, want) || len(pod.NodeSelector) != 0 {
		t.Errorf("unexpected node affinity %+v or node selector %v", terms, pod.NodeSelector)
	}
	if !reflect.DeepEqual(pod.Tolerations, []corev1.Toleration{{Operator: corev1.TolerationOpExists}}) {
		t.Errorf("the reporter does not tolerate every taint: %+v", pod.Tolerations)
	}
	if u := r.Spec.UpdateStrategy.RollingUpdate; u == nil || u.MaxUnavailable.IntValue() != 1 {
		t.Errorf("rolling update = %+v, want maxUnavailable 1", u)
	}
	if len(pod.Volumes) != 1 || len(c.VolumeMounts) != 1 {
		t.Fatalf("volumes = %+v, mounts = %+v; want one of each", pod.Volumes, c.VolumeMounts)
	}
	path, mount := pod.Volumes[0].HostPath, c.VolumeMounts[0]
	if path == nil || *path.Type != corev1.HostPathDirectory || !mount.ReadOnly ||
		mount.MountPath != path.Path || mount.Name != pod.Volumes[0].Name {
		t.Errorf("volume = %+v, mount = %+v; want a host directory mounted read-only at the same path", path, mount)
	}
	socket := ""
	for _, a := range c.Args {
		if s, ok := strings.CutPrefix(a, "--report-socket="); ok {
			socket = s
		}
	}
	if filepath.Dir(socket) != mount.MountPath {
		t.Errorf("socket %q is not in the mounted directory %s", socket, mount.MountPath)
	}
	// The path must match the one that kubectl baokms init configures.
	if want := "/run/openbao-kms-report/report.sock"; socket != want {
		t.Errorf("socket = %s, want %s", socket, want)
	}
	if e := c.Env; len(e) != 2 || e[0].Name != "NODE_NAME" || e[0].ValueFrom.FieldRef.FieldPath != "spec.nodeName" ||
		e[1].Name != "HOST_IP" || e[1].ValueFrom.FieldRef.FieldPath != "status.hostIP" {
		t.Errorf("unexpected environment: %+v", e)
	}
}

func TestManagerAcceptsContainerArguments(t *testing.T) {
	for _, o := range append(renderConfig(t, "default"), renderConfig(t, "openbao")...) {
		pod := podTemplate(t, o)
		if pod == nil {
			continue
		}
		c := pod.Spec.Containers[0]
		if len(c.Command) != 0 {
			t.Errorf("%s overrides the image's entrypoint", objectKey(o))
		}
		if out, err := runWithHelpFlag(t, c.Args...); err != nil {
			t.Errorf("%s: %v\n%s", objectKey(o), err, out)
		}
	}
	// The checks above are meaningful only if --help still validates flags.
	if out, err := runWithHelpFlag(t, "run", "--unknown-flag"); err == nil {
		t.Errorf("the manager accepted an unknown flag: %s", out)
	}
}

func runWithHelpFlag(t *testing.T, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, testenv.Binaries(t).Manager, append(args, "--help")...).CombinedOutput()
	return string(out), err
}
