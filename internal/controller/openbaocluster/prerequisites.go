package openbaocluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const (
	reasonPrerequisitesMet = "PrerequisitesMet"
	reasonCAExpiring       = "CAExpiring"
)

// Names in status.certificates.
const (
	certificateServing = "serving"
	certificateCA      = "tls-ca"
	certificateNextCA  = "next-tls-ca"
	certificateAdminCA = "admin-ca"
	certificateSealCA  = "seal-ca"
	certificateS3CA    = "s3-ca"
)

// minCAValidity is the remaining validity of a CA below which the cluster is Degraded.
const minCAValidity = 14 * 24 * time.Hour

// readRequiredSecret returns the data of the Secret that a spec field names, or a problem if the Secret
// or one of keys is missing.
func (sc *clusterScope) readRequiredSecret(
	ctx context.Context, field, name string, keys ...string,
) (map[string][]byte, *initWait, error) {
	secret, err := sc.getSecret(ctx, name)
	if apierrors.IsNotFound(err) {
		return nil, newInitWait(reasonSecretMissing, "Secret %s (%s) does not exist. Create or restore it.", name, field), nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("reading Secret %s: %w", name, err)
	}
	for _, key := range keys {
		if len(secret.Data[key]) == 0 {
			return nil, newInitWait(reasonSecretInvalid, "Secret %s (%s) has no data key %s.", name, field, key), nil
		}
	}
	return secret.Data, nil, nil
}

func (sc *clusterScope) checkStorageClass(ctx context.Context) (*initWait, error) {
	class := sc.cluster.Spec.Storage.StorageClassName
	if class == nil {
		return nil, nil
	}
	err := sc.apiReader.Get(ctx, client.ObjectKey{Name: *class}, &storagev1.StorageClass{})
	if apierrors.IsNotFound(err) {
		return newInitWait(reasonStorageClassMissing,
			"StorageClass %s (spec.storage.storageClassName) does not exist, so no volume can be provisioned. "+
				"Create it; the field is immutable.", *class), nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading StorageClass %s: %w", *class, err)
	}
	return nil, nil
}

// prerequisiteReconciler watches the certificates and the referenced and terminating objects of an
// initialized cluster.
type prerequisiteReconciler struct {
	*clusterScope
	tls       tlsState
	connector *connector
	observed  observedState
}

func newPrerequisiteReconciler(sc *clusterScope, tls tlsState, observed observedState) *prerequisiteReconciler {
	return &prerequisiteReconciler{clusterScope: sc, tls: tls, connector: newConnector(sc, tls), observed: observed}
}

// reconcile sets status.certificates and the PrerequisitesMet condition.
func (r *prerequisiteReconciler) reconcile(ctx context.Context) error {
	adminExpiry, adminErr := r.readAdminCAExpiry(ctx)
	if err := r.recordCertificates(ctx, adminExpiry); err != nil {
		return err
	}
	problem, err := r.checkStorageClass(ctx)
	if err != nil {
		return err
	}
	terminating, err := r.checkTerminatingObjects(ctx)
	if err != nil {
		return err
	}
	missing, err := r.findMissingReference(ctx)
	if err != nil {
		return err
	}
	switch problem = cmp.Or(problem, missing, terminating, r.checkCAExpiry()); {
	case problem != nil:
		r.markFalse(v1alpha1.ConditionPrerequisitesMet, problem.reason, "%s", problem.message)
	case adminErr != nil:
		r.setCondition(v1alpha1.ConditionPrerequisitesMet, metav1.ConditionUnknown, reasonPending,
			"The administrator CA cannot be read from OpenBao: %s.", formatError(adminErr))
	default:
		r.markTrue(v1alpha1.ConditionPrerequisitesMet, reasonPrerequisitesMet,
			"No referenced object is missing, no object is stuck terminating, and no CA in status.certificates is about to expire.")
	}
	return nil
}

func (r *prerequisiteReconciler) checkCAExpiry() *initWait {
	for _, ca := range []struct{ name, consequence string }{
		{certificateCA, "clients cannot connect"},
		{certificateAdminCA, "administrators cannot log in with certificates"},
		{certificateSealCA, "OpenBao cannot unseal"},
		{certificateS3CA, "backups fail"},
	} {
		if expiry := r.recordedExpiry(ca.name); !expiry.IsZero() && expiry.Sub(r.now()) < minCAValidity {
			return newInitWait(reasonCAExpiring, "Certificate %s is valid only until %s, after which %s. Replace it; see docs/openbao/tls.md.",
				ca.name, expiry.UTC().Format(time.RFC3339), ca.consequence)
		}
	}
	return nil
}

func (r *prerequisiteReconciler) recordCertificates(ctx context.Context, adminExpiry time.Time) error {
	var certificates []v1alpha1.CertificateStatus
	add := func(name string, expiry time.Time) {
		if !expiry.IsZero() {
			certificates = append(certificates, v1alpha1.CertificateStatus{Name: name, NotAfter: metav1.NewTime(expiry)})
		}
	}
	leafExpiry, caExpiry := certs.ServingExpiry(r.tls.data, r.now())
	add(certificateServing, leafExpiry)
	add(certificateCA, caExpiry)
	add(certificateAdminCA, adminExpiry)
	if r.cluster.Spec.TLS.Mode != v1alpha1.TLSSecret {
		secret, err := r.getSecretOrEmpty(ctx, render.CASecretName(r.cluster))
		if err != nil {
			return err
		}
		add(certificateNextCA, certs.NextCAExpiry(secret.Data))
	}
	for _, ca := range listExternalCAs(&r.cluster.Spec) {
		secret, err := r.getSecretOrEmpty(ctx, ca.secretName)
		if err != nil {
			return err
		}
		add(ca.name, certs.LatestExpiry(secret.Data[certs.CA]))
	}
	r.cluster.Status.Certificates = certificates
	return nil
}

// externalCA is the ca.crt in a Secret that verifies a service on which the cluster depends.
type externalCA struct{ name, secretName string }

func listExternalCAs(spec *v1alpha1.OpenBaoClusterSpec) []externalCA {
	var cas []externalCA
	if spec.Seal.SecretName != "" {
		cas = append(cas, externalCA{certificateSealCA, spec.Seal.SecretName})
	}
	if s := spec.Snapshots; s != nil && s.S3 != nil && s.S3.CASecretName != "" {
		cas = append(cas, externalCA{certificateS3CA, s.S3.CASecretName})
	}
	return cas
}

func (r *prerequisiteReconciler) recordedExpiry(name string) time.Time {
	for _, certificate := range r.cluster.Status.Certificates {
		if certificate.Name == name {
			return certificate.NotAfter.Time
		}
	}
	return time.Time{}
}

// readAdminCAExpiry queries OpenBao, because the Secret matters only during initialization. It returns
// the zero time if there is no such CA, and the recorded time if OpenBao cannot be queried.
func (r *prerequisiteReconciler) readAdminCAExpiry(ctx context.Context) (time.Time, error) {
	recorded := r.recordedExpiry(certificateAdminCA)
	if r.observed.raft == nil {
		return recorded, nil
	}
	leader, err := r.connector.newLeaderClient(ctx, r.observed)
	if err != nil {
		return recorded, err
	}
	role, err := leader.Logical().ReadWithContext(ctx, "auth/"+adminMount+"/certs/admin")
	if err != nil {
		return recorded, err
	}
	if role == nil {
		return time.Time{}, nil
	}
	bundle, _ := role.Data["certificate"].(string)
	return certs.LatestExpiry([]byte(bundle)), nil
}
