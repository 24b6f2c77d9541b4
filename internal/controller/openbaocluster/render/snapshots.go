package render

import (
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

const (
	// RoleSnapshot is both the role label and the OpenBao role of snapshot pods.
	RoleSnapshot = "snapshot"
	// AuthMount is the path of the auth method that the controller and snapshot pods use.
	AuthMount = "baokms-controller"
)

// KeyPath returns the API path of a Transit key's metadata.
func KeyPath(key v1alpha1.KMSKey) string { return key.MountPath + "/keys/" + key.KeyName }

// SnapshotJobSelector returns the labels that select a cluster's snapshot Jobs.
func SnapshotJobSelector(c *v1alpha1.OpenBaoCluster) map[string]string {
	return selector(c, RoleSnapshot)
}

// SnapshotCronJobName returns the name of the snapshot CronJob, which is also the name prefix of
// all snapshot Jobs.
func SnapshotCronJobName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-snapshot" }

// SnapshotCronJob returns the CronJob for spec.snapshots, which must be set. image is the
// bao-kms-manager image, and audience is the audience of the pod's ServiceAccount token.
func SnapshotCronJob(c *v1alpha1.OpenBaoCluster, image, audience string) *batchv1.CronJob {
	return &batchv1.CronJob{
		TypeMeta: metav1.TypeMeta{APIVersion: "batch/v1", Kind: "CronJob"}, ObjectMeta: objectMeta(c, SnapshotCronJobName(c)),
		Spec: batchv1.CronJobSpec{
			Schedule: c.Spec.Snapshots.Schedule, TimeZone: new("UTC"), ConcurrencyPolicy: batchv1.ForbidConcurrent,
			SuccessfulJobsHistoryLimit: new(int32(1)), FailedJobsHistoryLimit: new(int32(1)),
			JobTemplate: batchv1.JobTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: podLabels(c, RoleSnapshot)},
				Spec:       snapshotJobSpec(c, image, audience),
			},
		},
	}
}

// SnapshotJob is like SnapshotCronJob, but returns a single Job with the given name suffix. The snapshot
// records that the lost versions of the keys at the paths in acceptedLosses are not needed.
func SnapshotJob(c *v1alpha1.OpenBaoCluster, name, image, audience string, acceptedLosses ...string) *batchv1.Job {
	spec := snapshotJobSpec(c, image, audience)
	container := &spec.Template.Spec.Containers[0]
	for _, path := range acceptedLosses {
		container.Args = append(container.Args, "--accept-key-loss="+path)
	}
	return newJob(c, SnapshotCronJobName(c)+"-"+name, RoleSnapshot, spec)
}

// VerifyBackupJob returns the Job that reads a snapshot back from the store. The caller appends a suffix
// of up to ten characters to its name.
func VerifyBackupJob(c *v1alpha1.OpenBaoCluster, image, file string) *batchv1.Job {
	spec := newStoreJobSpec(c, roleBackupCheck, image, "verify-backup", []string{file})
	spec.BackoffLimit, spec.TTLSecondsAfterFinished = new(int32(0)), new(int32(300))
	return newJob(c, c.Name+"-verify-", roleBackupCheck, spec)
}

func newJob(c *v1alpha1.OpenBaoCluster, name, role string, spec batchv1.JobSpec) *batchv1.Job {
	job := &batchv1.Job{TypeMeta: metav1.TypeMeta{APIVersion: "batch/v1", Kind: "Job"}, ObjectMeta: objectMeta(c, name), Spec: spec}
	job.Labels = podLabels(c, role)
	return job
}

func snapshotJobSpec(c *v1alpha1.OpenBaoCluster, image, audience string) batchv1.JobSpec {
	args := []string{
		"--owner=" + string(c.UID),
		fmt.Sprintf("--keep=%d", c.Spec.Snapshots.Keep),
		"--min-age=" + c.Spec.Snapshots.MinAge.Duration.String(),
	}
	for _, key := range c.Spec.KMSKeys {
		args = append(args, "--transit-key-path="+KeyPath(key))
	}
	if name := c.Spec.Init.IgnoreBackupsUpTo; name != "" {
		args = append(args, "--ignore-up-to="+name)
	}
	spec := newStoreJobSpec(c, RoleSnapshot, image, "snapshot", args)
	addOpenBaoAccess(c, &spec.Template, ServerName(c), audience)
	return spec
}

// newStoreJobSpec runs a subcommand of `bao-kms-manager openbao` with access to the snapshot store.
func newStoreJobSpec(c *v1alpha1.OpenBaoCluster, role, image, command string, args []string) batchv1.JobSpec {
	template := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			// Omit the cluster label, because the Services select on it.
			Labels:      map[string]string{labelName: "openbao-" + role, labelRole: role},
			Annotations: map[string]string{annotationStore: storeHash(c)},
		},
		Spec: corev1.PodSpec{
			RestartPolicy:                corev1.RestartPolicyNever,
			ServiceAccountName:           SnapshotServiceAccount(c).Name,
			AutomountServiceAccountToken: new(false),
			EnableServiceLinks:           new(false),
			Containers: []corev1.Container{{
				Name:            role,
				Image:           image,
				Args:            append([]string{"openbao", command}, args...),
				SecurityContext: containerSecurityContext(),
				Resources:       helperResources("1"),
			}},
		},
	}
	pod, container := &template.Spec, &template.Spec.Containers[0]
	addJobVolume(pod, container, "tmp", "/tmp", corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}})
	addSnapshotStore(c, pod, container)
	applyPodSettings(c, &template)
	return batchv1.JobSpec{
		BackoffLimit:            new(int32(2)),
		ActiveDeadlineSeconds:   new(int64(3600)),
		TTLSecondsAfterFinished: new(int32(86400)),
		Template:                template,
	}
}

// addOpenBaoAccess lets a Job's container connect and log in to OpenBao at host.
func addOpenBaoAccess(c *v1alpha1.OpenBaoCluster, template *corev1.PodTemplateSpec, host, audience string) {
	template.Labels[LabelClient] = c.Name
	pod, container := &template.Spec, &template.Spec.Containers[0]
	container.Args = append(container.Args,
		fmt.Sprintf("--address=https://%s:%d", host, PortAPI),
		"--tls-server-name="+ServerName(c),
		"--ca="+mountTLS+"/ca.crt",
		"--token-file=/token/token")
	addJobVolume(pod, container, volumeTLS, mountTLS, newCAVolumeSource(TLSSecretName(c)))
	token := &corev1.ServiceAccountTokenProjection{Audience: audience, Path: "token", ExpirationSeconds: new(int64(3600))}
	addJobVolume(pod, container, "token", "/token", corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{
		DefaultMode: new(int32(0o440)),
		Sources:     []corev1.VolumeProjection{{ServiceAccountToken: token}},
	}})
}
