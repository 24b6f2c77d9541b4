package render

import (
	"crypto/sha256"
	"fmt"
	"path"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

const (
	mountSnapshots = "/snapshots"
	mountS3CA      = "/s3"
)

// annotationStore on a Job's pod template holds the hash of its store settings.
const annotationStore = "kms.baokms.io/store"

// SnapshotLocation identifies the store in spec.snapshots as "PVC NAME" or as a URL.
func SnapshotLocation(c *v1alpha1.OpenBaoCluster) string {
	if s3 := c.Spec.Snapshots.S3; s3 != nil {
		return strings.TrimSuffix(s3.Endpoint, "/") + "/" + path.Join(s3.Bucket, s3.Prefix)
	}
	return "PVC " + c.Spec.Snapshots.ClaimName
}

// UsesCurrentStore reports whether a Job was rendered with the cluster's store settings.
func UsesCurrentStore(c *v1alpha1.OpenBaoCluster, job *batchv1.Job) bool {
	return job.Spec.Template.Annotations[annotationStore] == storeHash(c)
}

func storeHash(c *v1alpha1.OpenBaoCluster) string {
	sum := sha256.Sum256(fmt.Append(nil, c.Spec.Snapshots.ClaimName, c.Spec.Snapshots.S3))
	return fmt.Sprintf("%x", sum[:8])
}

// addSnapshotStore gives a bao-kms-manager container the flags, credentials and volumes for the
// store in spec.snapshots.
func addSnapshotStore(c *v1alpha1.OpenBaoCluster, pod *corev1.PodSpec, container *corev1.Container) {
	s3 := c.Spec.Snapshots.S3
	if s3 == nil {
		container.Args = append(container.Args, "--store-dir="+mountSnapshots)
		addJobVolume(pod, container, "snapshots", mountSnapshots, corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: c.Spec.Snapshots.ClaimName},
		})
		return
	}
	container.Args = append(container.Args,
		"--s3-endpoint="+s3.Endpoint, "--s3-bucket="+s3.Bucket, "--s3-prefix="+s3.Prefix, "--s3-region="+s3.Region)
	if s3.CASecretName != "" {
		container.Args = append(container.Args, "--s3-ca="+mountS3CA+"/ca.crt")
		addJobVolume(pod, container, "s3-ca", mountS3CA, newCAVolumeSource(s3.CASecretName))
	}
	if s3.CredentialsSecretName == "" {
		return
	}
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"} {
		container.Env = append(container.Env, corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{
			SecretKeyRef: &corev1.SecretKeySelector{
				LocalObjectReference: corev1.LocalObjectReference{Name: s3.CredentialsSecretName},
				Key:                  name,
				Optional:             new(name == "AWS_SESSION_TOKEN"),
			},
		}})
	}
}

func addJobVolume(pod *corev1.PodSpec, container *corev1.Container, name, mountPath string, source corev1.VolumeSource) {
	pod.Volumes = append(pod.Volumes, corev1.Volume{Name: name, VolumeSource: source})
	container.VolumeMounts = append(container.VolumeMounts, corev1.VolumeMount{Name: name, MountPath: mountPath})
}

// newCAVolumeSource projects only ca.crt, because the Secret may also contain a private key.
func newCAVolumeSource(secretName string) corev1.VolumeSource {
	return corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{
		SecretName:  secretName,
		DefaultMode: new(int32(0o440)),
		Items:       []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}},
	}}
}
