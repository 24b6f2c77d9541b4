package openbaocluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const (
	// annotationReplaceCA on the CA Secret requests a CA rotation. Its value, such as 48h, is the
	// time that clients have to start trusting the new CA.
	annotationReplaceCA = "kms.baokms.io/replace-ca"
	// replaceCADone replaces that value in the same write that activates the new CA, so that one
	// request cannot cause two rotations. The next write removes the annotation.
	replaceCADone = "done"
	// annotationTemporaryCA on an OpenBaoCluster requests a CA in place of a missing one, so that the pods
	// can start. It lasts until the copy in OpenBao is recovered. The controller removes the annotation.
	annotationTemporaryCA = "kms.baokms.io/temporary-ca"
	// annotationCertificate holds the hash of the certificate that a pod should serve. Updating it
	// makes the kubelet refresh the mounted Secret immediately.
	annotationCertificate = "kms.baokms.io/certificate"
)

// tlsState is the serving certificate that the nodes use.
type tlsState struct {
	// data is the data of the certificate's Secret, or nil if the nodes cannot be verified. It has only
	// the CA bundle if the managed Secrets were deleted.
	data map[string][]byte
	// fallbackSecret names the Secret that new pods mount while the one in the spec is unusable.
	fallbackSecret string
}

// isUsable reports whether a new pod could start with the certificate.
func (t tlsState) isUsable(c *v1alpha1.OpenBaoCluster, now time.Time) bool {
	notAfter, _ := certs.ValidateServing(t.data, render.ServerName(c), now)
	return !notAfter.IsZero()
}

// withEffectiveSecret returns c, or a copy that refers to the fallback Secret if one is in use.
func (t tlsState) withEffectiveSecret(c *v1alpha1.OpenBaoCluster) *v1alpha1.OpenBaoCluster {
	if t.fallbackSecret != "" {
		c = c.DeepCopy()
		c.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: t.fallbackSecret}
	}
	return c
}

// tlsReconciler manages the serving certificate and the CA that issues it.
type tlsReconciler struct {
	*clusterScope
	observed workloadState
}

func newTLSReconciler(sc *clusterScope, observed workloadState) *tlsReconciler {
	return &tlsReconciler{clusterScope: sc, observed: observed}
}

// reconcile issues or validates the serving certificate, sets the TLSReady condition and notifies
// running pods of a new certificate. The result is valid even with an error, so that the controller
// can still connect to the running nodes.
func (r *tlsReconciler) reconcile(ctx context.Context) (tlsState, error) {
	reconcileCertificate := r.reconcileManagedCertificate
	if r.cluster.Spec.TLS.Mode == v1alpha1.TLSSecret {
		reconcileCertificate, r.cluster.Status.CABundle = r.reconcileExternalCertificate, ""
	}
	data, err := reconcileCertificate(ctx)
	if err != nil {
		return tlsState{data: data}, err
	}
	tls, err := r.loadPreviousTLSSecrets(ctx, data)
	if err != nil || len(tls.data[certs.Cert]) == 0 {
		return tls, err
	}
	return tls, r.notifyPods(ctx, tls.data[certs.Cert])
}

// reconcilePaused is like reconcile, but it writes no object.
func (r *tlsReconciler) reconcilePaused(ctx context.Context) (tlsState, error) {
	data, validateErr := r.reconcileExternalCertificate(ctx)
	tls, err := r.loadPreviousTLSSecrets(ctx, data)
	return tls, errors.Join(validateErr, err)
}

// notifyPods sets annotationCertificate on the ready pods.
func (r *tlsReconciler) notifyPods(ctx context.Context, certificate []byte) error {
	hash := fmt.Sprintf("%x", sha256.Sum256(certificate))[:16]
	for _, pod := range r.observed.pods {
		if !isPodReady(pod) || pod.Annotations[annotationCertificate] == hash {
			continue
		}
		if err := r.writer.Annotate(ctx, pod, annotationCertificate, hash); err != nil {
			return err
		}
	}
	return nil
}

// loadPreviousTLSSecrets handles a change of the Secret in spec.tls. Pods serve the previous
// certificate until they restart, so the controller also trusts its CA. If the new Secret is
// unusable, new pods keep mounting the previous one. data belongs to the Secret in spec.tls.
func (r *tlsReconciler) loadPreviousTLSSecrets(ctx context.Context, data map[string][]byte) (tlsState, error) {
	tls := tlsState{data: data}
	if r.observed.voters == nil {
		return tls, nil
	}
	name, current := render.TLSSecretName(r.cluster), render.MountedTLSSecret(r.observed.voters.Spec.Template.Spec)
	if notAfter, _ := certs.ValidateServing(tls.data, render.ServerName(r.cluster), r.now()); current != name && notAfter.IsZero() {
		old, err := r.getSecret(ctx, current)
		if err != nil {
			return tls, client.IgnoreNotFound(err)
		}
		tls, name = tlsState{data: old.Data, fallbackSecret: current}, current
	}
	if tls.data == nil {
		return tls, nil
	}
	for _, pod := range r.observed.pods {
		if used := render.MountedTLSSecret(pod.Spec); used != name && used != "" {
			old, err := r.getSecret(ctx, used)
			if client.IgnoreNotFound(err) != nil {
				return tls, err
			}
			tls.data[certs.CA] = certs.JoinPEM(tls.data[certs.CA], old.Data[certs.CA])
		}
	}
	return tls, nil
}

// reconcileExternalCertificate validates the TLS Secret without modifying it. It returns the
// Secret's data, or nil if that is unusable.
func (r *tlsReconciler) reconcileExternalCertificate(ctx context.Context) (map[string][]byte, error) {
	name := render.TLSSecretName(r.cluster)
	secret, err := r.getSecret(ctx, name)
	switch {
	case apierrors.IsNotFound(err):
		r.markFalse(v1alpha1.ConditionTLSReady, reasonSecretMissing,
			"Secret %s (spec.tls.secretName) does not exist. Create it with the keys tls.crt, tls.key and ca.crt.", name)
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading Secret %s: %w", name, err)
	}
	notAfter, err := certs.ValidateServing(secret.Data, render.ServerName(r.cluster), r.now())
	if err != nil {
		// A running node keeps its loaded certificate, but a restarted node would exit.
		r.markFalse(v1alpha1.ConditionTLSReady, reasonSecretInvalid, "Secret %s is invalid: %s. Fix it before any pod restarts.", name, err)
		if r.observed.voters != nil || !notAfter.IsZero() {
			return secret.Data, nil
		}
		return nil, nil
	}
	r.markTrue(v1alpha1.ConditionTLSReady, reasonCertificateValid,
		"The certificate in Secret %s is valid until %s.", name, notAfter.UTC().Format(time.RFC3339))
	return secret.Data, nil
}

// reconcileManagedCertificate issues and renews the CA and the serving certificate, and returns the
// data of the latter. The Secrets outlive the OpenBaoCluster because clients trust the CA.
func (r *tlsReconciler) reconcileManagedCertificate(ctx context.Context) (map[string][]byte, error) {
	caSecret, err := r.getSecretOrEmpty(ctx, render.CASecretName(r.cluster))
	if err != nil {
		return nil, err
	}
	serving, err := r.getSecretOrEmpty(ctx, render.TLSSecretName(r.cluster))
	if err != nil {
		return nil, err
	}
	if isEmptyCA(caSecret) && r.isCAInUse(serving) && r.cluster.Annotations[annotationTemporaryCA] == "" {
		r.markFalse(v1alpha1.ConditionTLSReady, reasonSecretMissing,
			"The CA that clients trust is missing from Secret %s. The controller recovers it from OpenBao once it reaches "+
				"the leader. If the pods cannot start or OpenBao has no copy, restore the Secret or run `kubectl -n %s "+
				"annotate openbaocluster %s %s=yes`; see docs/openbao/tls.md.",
			caSecret.Name, r.cluster.Namespace, r.cluster.Name, annotationTemporaryCA)
		return r.findServedCertificate(serving), nil
	}
	rotation, parseErr := parseRotationRequest(caSecret)
	content, replaced, err := certs.EnsureCA(caSecret.Data, rotation, r.now())
	if err != nil {
		r.markFalse(v1alpha1.ConditionTLSReady, reasonSecretInvalid,
			"Secret %s is invalid: %s. To recover the CA from its copy in OpenBao, run `kubectl -n %s delete secret %s`.",
			caSecret.Name, err, r.cluster.Namespace, caSecret.Name)
		return r.findServedCertificate(serving), nil
	}
	if isEmptyCA(caSecret) && caSecret.Annotations[annotationCAClusterID] != "" { // A generated CA must not replace the copy.
		return r.findServedCertificate(serving), r.writer.Annotate(ctx, caSecret, annotationCAClusterID, nil)
	}
	var annotations map[string]string
	if replaced && rotation.Requested {
		annotations = map[string]string{annotationReplaceCA: replaceCADone}
	}
	if err := r.applySecret(ctx, caSecret.Name, corev1.SecretTypeTLS, content, annotations); err != nil {
		return nil, err
	}
	data, err := certs.EnsureServing(serving.Data, content, render.ServerNames(r.cluster), r.now())
	if err != nil {
		return data, err
	}
	if err := r.applySecret(ctx, serving.Name, corev1.SecretTypeTLS, data, nil); err != nil {
		return data, err
	}
	r.cluster.Status.CABundle = string(data[certs.CA])
	if r.cluster.Annotations[annotationTemporaryCA] != "" {
		err = r.writer.Annotate(ctx, r.cluster, annotationTemporaryCA, nil)
	}
	switch next := certs.NextCAPublishedAt(content); {
	case parseErr != nil:
		r.markFalse(v1alpha1.ConditionTLSReady, reasonSecretInvalid,
			"Annotation %s on Secret %s is not a valid duration, so the CA is not rotated. Set a "+
				"duration such as 48h, or remove the annotation.", annotationReplaceCA, caSecret.Name)
	case !next.IsZero():
		r.markTrue(v1alpha1.ConditionTLSReady, reasonCARotationPending,
			"A CA rotation is pending. Distribute ca.crt from Secret %s to all clients now; it has "+
				"contained both CAs since %s.", serving.Name, next.UTC().Format(time.RFC3339))
	default:
		r.markTrue(v1alpha1.ConditionTLSReady, reasonCertificateValid,
			"The certificate is valid. The CA bundle for clients is ca.crt in Secret %s.", serving.Name)
	}
	return data, err
}

func isEmptyCA(caSecret *corev1.Secret) bool {
	return len(caSecret.Data[certs.Cert]) == 0 && len(caSecret.Data[certs.Key]) == 0
}

// isCAInUse reports whether clients may trust a managed CA, so that a new one would lock them out.
func (r *tlsReconciler) isCAInUse(serving *corev1.Secret) bool {
	return r.writer.Owns(serving) || r.cluster.Status.Initialized && r.cluster.Status.CABundle != ""
}

// findServedCertificate returns the data that verifies the running nodes while no certificate can be
// issued. They keep serving their certificate even if its Secret is deleted.
func (r *tlsReconciler) findServedCertificate(serving *corev1.Secret) map[string][]byte {
	if bundle := r.cluster.Status.CABundle; len(serving.Data) == 0 && bundle != "" {
		return map[string][]byte{certs.CA: []byte(bundle)}
	}
	return serving.Data
}

// getSecretOrEmpty returns the named Secret, or an empty one if it does not exist. It bypasses the
// cache, because applying a stale CA Secret would undo recoverCA.
func (sc *clusterScope) getSecretOrEmpty(ctx context.Context, name string) (*corev1.Secret, error) {
	s := &corev1.Secret{}
	err := sc.apiReader.Get(ctx, objectKey(sc.cluster.Namespace, name), s)
	if apierrors.IsNotFound(err) {
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading Secret %s: %w", name, err)
	}
	return s, nil
}

// applySecret creates or updates a Secret that outlives the OpenBaoCluster.
func (sc *clusterScope) applySecret(
	ctx context.Context, name string, secretType corev1.SecretType, content map[string][]byte, annotations map[string]string,
) error {
	return sc.writer.ApplyRetained(ctx, &corev1.Secret{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: sc.cluster.Namespace, Labels: render.Labels(sc.cluster), Annotations: annotations},
		Type:       secretType, Data: content,
	})
}

func parseRotationRequest(caSecret *corev1.Secret) (certs.RotationRequest, error) {
	text, requested := caSecret.Annotations[annotationReplaceCA]
	if !requested || text == replaceCADone {
		return certs.RotationRequest{}, nil
	}
	delay, err := time.ParseDuration(text)
	if err == nil && delay < 0 {
		err = errors.New("the duration is negative")
	}
	return certs.RotationRequest{Requested: err == nil, Delay: delay}, err
}
