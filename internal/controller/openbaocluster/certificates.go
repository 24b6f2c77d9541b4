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
	// annotationCertificate holds the hash of the certificate that a pod should serve. Updating it
	// makes the kubelet refresh the mounted Secret immediately.
	annotationCertificate = "kms.baokms.io/certificate"
)

// tlsState is the serving certificate that the nodes use.
type tlsState struct {
	// data is the data of the certificate's Secret, or nil if none is usable.
	data map[string][]byte
	// fallbackSecret names the Secret that new pods mount while the one in the spec is unusable.
	fallbackSecret string
}

// withEffectiveSecret returns c, or a copy that refers to the fallback Secret if one is in use.
func (t tlsState) withEffectiveSecret(c *v1alpha1.OpenBaoCluster) *v1alpha1.OpenBaoCluster {
	if t.fallbackSecret != "" {
		c = c.DeepCopy()
		c.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: t.fallbackSecret}
	}
	return c
}

// reconcileTLS issues or validates the serving certificate, loads rc.tls.data, sets the TLSReady
// condition and notifies running pods of a new certificate.
func (rc *reconciliation) reconcileTLS(ctx context.Context) error {
	var err error
	if rc.cluster.Spec.TLS.Mode == v1alpha1.TLSSecret {
		err = rc.reconcileExternalCertificate(ctx)
	} else {
		err = rc.reconcileManagedCertificate(ctx)
	}
	if err == nil {
		err = rc.loadPreviousTLSSecrets(ctx)
	}
	if err != nil || rc.tls.data == nil {
		return err
	}
	hash := fmt.Sprintf("%x", sha256.Sum256(rc.tls.data[certs.Cert]))[:16]
	for _, pod := range rc.observed.pods {
		if !isPodReady(pod) || pod.Annotations[annotationCertificate] == hash {
			continue
		}
		if err := rc.writer.Annotate(ctx, pod, annotationCertificate, hash); err != nil {
			return err
		}
	}
	return nil
}

// loadPreviousTLSSecrets handles a change of the Secret in spec.tls. Pods serve the previous
// certificate until they restart, so the controller also trusts its CA. If the new Secret is
// unusable, new pods keep mounting the previous one.
func (rc *reconciliation) loadPreviousTLSSecrets(ctx context.Context) error {
	if rc.observed.voters == nil {
		return nil
	}
	name, current := render.TLSSecretName(rc.cluster), render.MountedTLSSecret(rc.observed.voters.Spec.Template.Spec)
	if notAfter, _ := certs.ValidateServing(rc.tls.data, render.ServerName(rc.cluster), rc.now()); current != name && notAfter.IsZero() {
		old, err := rc.getSecret(ctx, current)
		if err != nil {
			return client.IgnoreNotFound(err)
		}
		rc.tls.data, rc.tls.fallbackSecret, name = old.Data, current, current
	}
	if rc.tls.data == nil {
		return nil
	}
	for _, pod := range rc.observed.pods {
		if used := render.MountedTLSSecret(pod.Spec); used != name && used != "" {
			old, err := rc.getSecret(ctx, used)
			if client.IgnoreNotFound(err) != nil {
				return err
			}
			rc.tls.data[certs.CA] = certs.JoinPEM(rc.tls.data[certs.CA], old.Data[certs.CA])
		}
	}
	return nil
}

// reconcileExternalCertificate validates and loads the TLS Secret without modifying it.
func (rc *reconciliation) reconcileExternalCertificate(ctx context.Context) error {
	name := render.TLSSecretName(rc.cluster)
	secret, err := rc.getSecret(ctx, name)
	switch {
	case apierrors.IsNotFound(err):
		rc.markFalse(v1alpha1.ConditionTLSReady, reasonSecretMissing,
			"Secret %s (spec.tls.secretName) does not exist. Create it with the keys tls.crt, tls.key and ca.crt.", name)
		return nil
	case err != nil:
		return fmt.Errorf("reading Secret %s: %w", name, err)
	}
	notAfter, err := certs.ValidateServing(secret.Data, render.ServerName(rc.cluster), rc.now())
	if err != nil {
		// A running node keeps its loaded certificate, but a restarted node would exit.
		rc.markFalse(v1alpha1.ConditionTLSReady, reasonSecretInvalid, "Secret %s is invalid: %s. Fix it before any pod restarts.", name, err)
		if rc.observed.voters != nil || !notAfter.IsZero() {
			rc.tls.data = secret.Data
		}
		return nil
	}
	rc.tls.data = secret.Data
	rc.markTrue(v1alpha1.ConditionTLSReady, reasonCertificateValid,
		"The certificate in Secret %s is valid until %s.", name, notAfter.UTC().Format(time.RFC3339))
	return nil
}

// reconcileManagedCertificate issues and renews the CA and the serving certificate. The Secrets
// outlive the OpenBaoCluster because clients trust the CA.
func (rc *reconciliation) reconcileManagedCertificate(ctx context.Context) error {
	caSecret, err := rc.getSecretOrEmpty(ctx, render.CASecretName(rc.cluster))
	if err != nil {
		return err
	}
	serving, err := rc.getSecretOrEmpty(ctx, render.TLSSecretName(rc.cluster))
	if err != nil {
		return err
	}
	rotation, parseErr := parseRotationRequest(caSecret)
	content, replaced, err := certs.EnsureCA(caSecret.Data, rotation, rc.now())
	if len(caSecret.Data[certs.Cert]) == 0 && rc.writer.Owns(serving) {
		err = errors.New("the CA that clients trust is missing") // Generating a new CA would lock them out.
	}
	if err != nil {
		rc.tls.data = serving.Data // Running nodes still serve this certificate.
		rc.markFalse(v1alpha1.ConditionTLSReady, reasonSecretInvalid,
			"Secret %s is invalid: %s. Restore it, or delete both it and Secret %s to generate a new "+
				"CA, which you must then distribute to all clients.", caSecret.Name, err, serving.Name)
		return nil
	}
	var annotations map[string]string
	if replaced && rotation.Requested {
		annotations = map[string]string{annotationReplaceCA: replaceCADone}
	}
	if err := rc.applySecret(ctx, caSecret.Name, corev1.SecretTypeTLS, content, annotations); err != nil {
		return err
	}
	if rc.tls.data, err = certs.EnsureServing(serving.Data, content, render.ServerNames(rc.cluster), rc.now()); err != nil {
		return err
	}
	if err := rc.applySecret(ctx, serving.Name, corev1.SecretTypeTLS, rc.tls.data, nil); err != nil {
		return err
	}
	switch next := certs.NextCAPublishedAt(content); {
	case parseErr != nil:
		rc.markFalse(v1alpha1.ConditionTLSReady, reasonSecretInvalid,
			"Annotation %s on Secret %s is not a valid duration, so the CA is not rotated. Set a "+
				"duration such as 48h, or remove the annotation.", annotationReplaceCA, caSecret.Name)
	case !next.IsZero():
		rc.markTrue(v1alpha1.ConditionTLSReady, reasonCARotationPending,
			"A CA rotation is pending. Distribute ca.crt from Secret %s to all clients now; it has "+
				"contained both CAs since %s.", serving.Name, next.UTC().Format(time.RFC3339))
	default:
		rc.markTrue(v1alpha1.ConditionTLSReady, reasonCertificateValid,
			"The certificate is valid. The CA bundle for clients is ca.crt in Secret %s.", serving.Name)
	}
	return nil
}

// getSecretOrEmpty returns the named Secret, or an empty one if it does not exist. It bypasses the
// cache, because applying a stale CA Secret would undo recoverCA.
func (rc *reconciliation) getSecretOrEmpty(ctx context.Context, name string) (*corev1.Secret, error) {
	s := &corev1.Secret{}
	err := rc.apiReader.Get(ctx, objectKey(rc.cluster.Namespace, name), s)
	if apierrors.IsNotFound(err) {
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading Secret %s: %w", name, err)
	}
	return s, nil
}

// applySecret creates or updates a Secret that outlives the OpenBaoCluster.
func (rc *reconciliation) applySecret(
	ctx context.Context, name string, secretType corev1.SecretType, content map[string][]byte, annotations map[string]string,
) error {
	return rc.writer.ApplyRetained(ctx, &corev1.Secret{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: rc.cluster.Namespace, Labels: render.Labels(rc.cluster), Annotations: annotations},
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
