package openbaocluster

import (
	"testing"

	"github.com/onsi/gomega"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// newHealthyReconciliation returns three healthy voters whose spec names sealSecret. Only the Secret "seal"
// exists.
func newHealthyReconciliation(t *testing.T, sealSecret string) *testReconciliation {
	t.Helper()
	g, rc := gomega.NewWithT(t), newDeployedReconciliation(t)
	rc.stubToken()
	rc.serveOpenBao(t, respondWith(`{"initialized":true,"cluster_id":"original","version":"2.7.2","data":{
		"leader":"bao-0","voters":["bao-0","bao-1","bao-2"],
		"servers":{"bao-0":{"healthy":true},"bao-1":{"healthy":true},"bao-2":{"healthy":true}}}}`))
	g.Expect(rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("external"), Data: rc.tls.data})).To(gomega.Succeed())
	g.Expect(rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("seal")})).To(gomega.Succeed())
	rc.cluster.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
	rc.cluster.Spec.Seal.SecretName = sealSecret
	return rc
}

// The result of the seal validation must reach the step that restarts pods.
func TestRolloutRestartsPodOnlyWithUsableSeal(t *testing.T) {
	for sealSecret, wantPods := range map[string]int{"seal": 2, "missing": 3} {
		g, rc := gomega.NewWithT(t), newHealthyReconciliation(t, sealSecret)
		g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
		g.Expect(rc.refreshWorkloads(t.Context())).To(gomega.Succeed())
		g.Expect(rc.observed.pods).To(gomega.HaveLen(wantPods), "Secret %s", sealSecret)
	}
}

// It must also reach the disruption budget.
func TestDeletedSealSecretBlocksEvictions(t *testing.T) {
	g, rc := gomega.NewWithT(t), newHealthyReconciliation(t, "seal")
	reconcileMaxUnavailable := func() int {
		budget := &policyv1.PodDisruptionBudget{}
		g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
		g.Expect(rc.client.Get(t.Context(), objectKey("keys", "bao"), budget)).To(gomega.Succeed())
		return budget.Spec.MaxUnavailable.IntValue()
	}
	g.Expect(reconcileMaxUnavailable()).To(gomega.Equal(1))
	g.Expect(rc.client.Delete(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("seal")})).To(gomega.Succeed())
	g.Expect(reconcileMaxUnavailable()).To(gomega.Equal(0))
}

// An injected container that never exits keeps the backup volume attached to its Node.
func TestEveryKindOfLingeringJobIsDeleted(t *testing.T) {
	g, rc := gomega.NewWithT(t), newHealthyReconciliation(t, "seal")
	c := rc.cluster.DeepCopy()
	c.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	working := render.SnapshotJob(c, "working", "x", "x")
	for _, job := range []*batchv1.Job{
		working, render.SnapshotJob(c, "done", "x", "x"), render.BackupCheckJob(c, "x"), render.RestoreJob(c, "x", "x"),
		render.VerifyBackupJob(c, "x", "x"),
	} {
		g.Expect(rc.writer.Create(t.Context(), job)).To(gomega.Succeed())
		job.Status.Active = 1
		g.Expect(rc.client.Status().Update(t.Context(), job)).To(gomega.Succeed())
		running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
		state := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{FinishedAt: metav1.NewTime(rc.now().Add(-2 * jobRetryDelay))}}
		if job == working {
			state = running
		}
		g.Expect(rc.client.Create(t.Context(), &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: job.Namespace, Name: job.Name, Labels: map[string]string{batchv1.JobNameLabel: job.Name}},
			Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
				{Name: job.Spec.Template.Spec.Containers[0].Name, State: state}, {Name: "proxy", State: running},
			}},
		})).To(gomega.Succeed())
	}
	g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
	jobs := &batchv1.JobList{}
	g.Expect(rc.client.List(t.Context(), jobs)).To(gomega.Succeed())
	g.Expect(jobs.Items).To(gomega.ConsistOf(gomega.HaveField("Name", working.Name)))
}
