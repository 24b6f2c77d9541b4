package openbaocluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/openbao/openbao/api/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// The controller keeps a copy of the managed TLS CA in a KV engine. Every snapshot therefore
// contains the CA, encrypted by the seal, and clients trust a restored cluster without changes.
const (
	// caBackupMount is the name of both the engine and its policy.
	caBackupMount = "baokms-ca"
	caBackupPath  = caBackupMount + "/ca"
)

const caBackupPolicy = `path "baokms-ca/ca" {
  capabilities = ["create", "read", "update"]
}
`

// annotationCAClusterID on the CA Secret holds the ID of the cluster that has a copy of it. It
// distinguishes a CA that survived the loss of the volumes from one generated for the restore.
const annotationCAClusterID = "kms.baokms.io/cluster-id"

// caBackup is the content of caBackupPath.
type caBackup struct {
	// Secret is the data of the CA Secret.
	Secret  map[string][]byte `json:"secret"`
	SavedAt time.Time         `json:"savedAt"`
}

// readCABackup returns the zero value if OpenBao has no copy of the CA.
func readCABackup(ctx context.Context, node *api.Client) (caBackup, error) {
	var backup caBackup
	response, err := node.Logical().ReadWithContext(ctx, caBackupPath)
	if err != nil || response == nil {
		return backup, err
	}
	encoded, err := json.Marshal(response.Data)
	if err == nil {
		err = json.Unmarshal(encoded, &backup)
	}
	return backup, err
}

// reconcileCABackup copies a valid managed CA to OpenBao, or recovers the CA from there if the Secret is
// missing or provisional. It returns when the copy last changed, or the zero time if that is unknown.
func (r *backupReconciler) reconcileCABackup(ctx context.Context, leader *api.Client) (time.Time, error) {
	c := r.cluster
	if c.Spec.TLS.Mode == v1alpha1.TLSSecret {
		return time.Time{}, nil
	}
	tlsReady := findCondition(c.Status.Conditions, v1alpha1.ConditionTLSReady)
	if tlsReady.Status != metav1.ConditionTrue && tlsReady.Reason != reasonSecretMissing {
		return time.Time{}, nil
	}
	secret, err := r.getSecretOrEmpty(ctx, render.CASecretName(c))
	if err != nil {
		return time.Time{}, err
	}
	backup, err := readCABackup(ctx, leader)
	switch {
	case err != nil:
	case len(backup.Secret) == 0 && isEmptyCA(secret):
		return time.Time{}, nil
	case maps.EqualFunc(backup.Secret, secret.Data, bytes.Equal):
	case len(backup.Secret) > 0 && (isEmptyCA(secret) || r.isProvisionalCA(secret)):
		return backup.SavedAt, r.recoverCA(ctx, backup, c.Status.ClusterID)
	case tlsReady.Status != metav1.ConditionTrue: // The Secret was created since the TLS step, which must validate it first.
		return time.Time{}, nil
	default:
		backup, err = writeCABackup(ctx, leader, caBackup{Secret: secret.Data, SavedAt: r.now().UTC().Truncate(time.Second)})
	}
	switch {
	case isPermanentError(err):
		return time.Time{}, fmt.Errorf("backing up the TLS CA: %w; run login.sh from ConfigMap %s-config to restore the %s mount and policy",
			err, c.Name, caBackupMount)
	case err != nil: // This is expected while leadership changes.
		log.FromContext(ctx).Error(err, "Cannot back up the TLS CA")
		return time.Time{}, nil
	case secret.Annotations[annotationCAClusterID] != c.Status.ClusterID:
		err = r.writer.Annotate(ctx, secret, annotationCAClusterID, c.Status.ClusterID)
	}
	return backup.SavedAt, err
}

// isProvisionalCA reports whether the CA was generated only to start the pods. A deliberate replacement
// modifies the existing Secret, and therefore keeps its annotation.
func (r *backupReconciler) isProvisionalCA(secret *corev1.Secret) bool {
	return secret.Annotations[annotationCAClusterID] != r.cluster.Status.ClusterID
}

func writeCABackup(ctx context.Context, leader *api.Client, backup caBackup) (caBackup, error) {
	data := map[string]any{"secret": backup.Secret, "savedAt": backup.SavedAt}
	if _, err := leader.Logical().WriteWithContext(ctx, caBackupPath, data); err != nil {
		return caBackup{}, err
	}
	log.FromContext(ctx).Info("Saved the TLS CA in OpenBao", "path", caBackupPath)
	return backup, nil
}

// restoreCA replaces the managed CA with the copy in the restored cluster on the given pod. It keeps
// a Secret that already belongs to that cluster, because the Secret may be newer than the backup.
func (in *initializer) restoreCA(ctx context.Context, pod string) error {
	c := in.cluster
	if c.Spec.TLS.Mode == v1alpha1.TLSSecret {
		return nil
	}
	secret, err := in.getSecretOrEmpty(ctx, render.CASecretName(c))
	if err != nil || secret.Annotations[annotationCAClusterID] == c.Spec.Init.Restore.ClusterID {
		return err
	}
	node, err := in.connector.newAuthenticatedClient(ctx, in.observed, pod)
	if err != nil {
		return err
	}
	backup, err := readCABackup(ctx, node)
	if err != nil || len(backup.Secret) == 0 {
		return err
	}
	return in.recoverCA(ctx, backup, c.Spec.Init.Restore.ClusterID)
}

// recoverCA overwrites the CA Secret. The next reconciliation reissues the serving certificate.
func (sc *clusterScope) recoverCA(ctx context.Context, backup caBackup, clusterID string) error {
	name := render.CASecretName(sc.cluster)
	if err := sc.applySecret(ctx, name, corev1.SecretTypeTLS, backup.Secret, nil); err != nil {
		return err
	}
	secret, err := sc.getSecretOrEmpty(ctx, name)
	if err != nil {
		return err
	}
	return sc.writer.Annotate(ctx, secret, annotationCAClusterID, clusterID)
}
