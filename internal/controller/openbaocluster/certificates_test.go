package openbaocluster

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// issueCertificate returns the Secret data of a new CA and of a serving certificate that it issued.
func issueCertificate(t *testing.T) (caSecret, serving map[string][]byte) {
	t.Helper()
	caSecret, _, err := certs.EnsureCA(nil, certs.RotationRequest{}, time.Now())
	if err == nil {
		serving, err = certs.EnsureServing(nil, caSecret, []string{"bao.keys.svc"}, time.Now())
	}
	if err != nil {
		t.Fatal(err)
	}
	return caSecret, serving
}

// A problem with the CA Secret is reported, and the controller can still verify the running nodes.
func TestInvalidManagedCAIsReported(t *testing.T) {
	caSecret, serving := issueCertificate(t)
	for _, test := range []struct {
		name, replace      string
		cert, key          []byte
		reason, wantDetail string
	}{
		{"invalid rotation delay", "2d", caSecret[certs.Cert], caSecret[certs.Key], reasonSecretInvalid, annotationReplaceCA},
		{"missing CA key", "", caSecret[certs.Cert], nil, reasonSecretInvalid, "delete secret bao-ca"},
		{"missing CA", "", nil, nil, reasonSecretMissing, annotationTemporaryCA},
	} {
		t.Run(test.name, func(t *testing.T) {
			ca := &corev1.Secret{
				ObjectMeta: metav1.ObjectMeta{Name: "bao-ca"},
				Type:       corev1.SecretTypeTLS,
				Data:       map[string][]byte{certs.Cert: test.cert, certs.Key: test.key},
			}
			if test.replace != "" {
				ca.Annotations = map[string]string{annotationReplaceCA: test.replace}
			}
			rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, ca, &corev1.Secret{
				ObjectMeta: metav1.ObjectMeta{Name: "bao-tls"},
				Type:       corev1.SecretTypeTLS,
				Data:       serving,
			})
			if err := rc.reconcileTLS(t.Context()); err != nil {
				t.Fatal(err)
			}
			rc.expectCondition(t, v1alpha1.ConditionTLSReady, metav1.ConditionFalse, test.reason, "bao-ca", test.wantDetail)
			if len(rc.tls.data[certs.CA]) == 0 {
				t.Error("the CA of the running nodes is no longer trusted")
			}
		})
	}
}

// OpenBao keeps running when its TLS Secret is deleted, so the status must not report NoLeader.
func TestMissingTLSSecretMakesAvailabilityUnknown(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "missing"}
	rc := newTestReconciliation(t, c)
	if err := rc.reconcileTLS(t.Context()); err != nil {
		t.Fatal(err)
	}
	rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true})
	rc.summarizeStatus(nil)
	rc.expectCondition(t, v1alpha1.ConditionAvailable, metav1.ConditionUnknown, reasonPending)
	rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reasonSecretMissing)
	rc.expectCondition(t, v1alpha1.ConditionReady, metav1.ConditionFalse, reasonSecretMissing)
}

// The certificate of a paused cluster is not renewed.
func TestPausedClusterWarnsBeforeCertificateExpires(t *testing.T) {
	_, serving := issueCertificate(t)
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{Paused: true}},
		&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "bao-tls"}, Data: serving})
	for after, want := range map[time.Duration]string{0: reasonAsExpected, 83 * 24 * time.Hour: reasonSecretInvalid} {
		rc.now = func() time.Time { return time.Now().Add(after) }
		rc.summarizeStatus(rc.runSteps(t.Context()))
		if got := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionDegraded); got.Reason != want {
			t.Errorf("after %s: Degraded reason = %s (%s), want %s", after, got.Reason, got.Message, want)
		}
	}
}

// Rejecting a certificate before it expires would block initialization and the re-creation of a
// deleted StatefulSet.
func TestExpiringCertificateRemainsUsable(t *testing.T) {
	_, external := issueCertificate(t)
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
	rc := newTestReconciliation(t, c, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "external"}, Data: external})
	for after, wantUsable := range map[time.Duration]bool{83 * 24 * time.Hour: true, 91 * 24 * time.Hour: false} {
		rc.tls.data, rc.now = nil, func() time.Time { return time.Now().Add(after) }
		if err := rc.reconcileTLS(t.Context()); err != nil {
			t.Fatal(err)
		}
		rc.expectCondition(t, v1alpha1.ConditionTLSReady, metav1.ConditionFalse, reasonSecretInvalid)
		if usable := rc.tls.data != nil; usable != wantUsable {
			t.Errorf("after %s: certificate usable = %t, want %t", after, usable, wantUsable)
		}
	}
}

// After spec.tls changes, the controller must keep trusting the previous certificate in order to
// restart the nodes. New pods mount the new Secret only if it is usable, even if it expires soon.
func TestSwitchTLSSecret(t *testing.T) {
	for name, want := range map[string]string{"external": "external", "expiring": "expiring", "misspelled": "bao-tls", "empty": "bao-tls"} {
		t.Run(name, func(t *testing.T) {
			c := &v1alpha1.OpenBaoCluster{}
			_, old := issueCertificate(t)
			caSecret, external := issueCertificate(t)
			expiring, err := certs.EnsureServing(nil, caSecret, []string{"bao.keys.svc"}, time.Now().Add(-83*24*time.Hour))
			if err != nil {
				t.Fatal(err)
			}
			c.Spec.Replicas, c.Spec.Version, c.Spec.Snapshots = 1, "2.7.2", &v1alpha1.Snapshots{ClaimName: "backups"}
			pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}}
			rc := newTestReconciliation(t, c, pvc, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "bao-tls"}, Data: old},
				&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "external"}, Data: external},
				&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "expiring"}, Data: expiring},
				&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "empty"}})
			rc.stubToken()
			rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{pvc.Name: pvc}
			if err := rc.reconcileWorkloads(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := rc.refreshWorkloads(t.Context()); err != nil {
				t.Fatal(err)
			}
			rc.observed.pods = map[string]*corev1.Pod{"bao-0": {Spec: rc.observed.voters.Spec.Template.Spec}}
			c.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: name}
			if err := rc.reconcileTLS(t.Context()); err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(rc.tls.data[certs.CA]), string(old[certs.CA])) {
				t.Error("the CA of the running nodes is no longer trusted")
			}
			if err := rc.reconcileWorkloads(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := rc.refreshWorkloads(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, v := range rc.observed.voters.Spec.Template.Spec.Volumes {
				if v.Name == "tls" && v.Secret.SecretName != want {
					t.Errorf("new pods mount Secret %s, want %s", v.Secret.SecretName, want)
				}
			}
			schedule := &batchv1.CronJob{}
			if err := errors.Join(rc.backups().reconcileSnapshots(t.Context()),
				rc.client.Get(t.Context(), objectKey("keys", "bao-snapshot"), schedule)); err != nil {
				t.Fatal(err)
			}
			if got := render.MountedTLSSecret(schedule.Spec.JobTemplate.Spec.Template.Spec); got != want {
				t.Errorf("snapshot pods mount Secret %s, want %s", got, want)
			}
		})
	}
}

// A crash right after a requested rotation must not cause a second rotation to a CA that clients do
// not trust.
func TestCARotationRequestIsProcessedOnce(t *testing.T) {
	caSecret, _ := issueCertificate(t)
	ca := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "bao-ca", Annotations: map[string]string{annotationReplaceCA: "1h"}},
		Type:       corev1.SecretTypeTLS,
		Data:       caSecret,
	}
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, ca)
	now := time.Now()
	rc.now = func() time.Time { return now }
	if err := rc.reconcileTLS(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(ca), ca); err != nil {
		t.Fatal(err)
	}
	publishedCA := ca.DeepCopy().Data["next.crt"]
	now = now.Add(2 * time.Hour)
	rc.writer.Client = interceptor.NewClient(rc.client.(client.WithWatch), interceptor.Funcs{
		Patch: func(context.Context, client.WithWatch, client.Object, client.Patch, ...client.PatchOption) error {
			return errors.New("killed")
		},
	})
	_ = rc.reconcileTLS(t.Context()) // Simulates a crash after the write that activates the next CA.
	rc.writer.Client = rc.client
	for range 2 {
		if err := rc.reconcileTLS(t.Context()); err != nil {
			t.Fatal(err)
		}
		now = now.Add(2 * time.Hour)
	}
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(ca), ca); err != nil {
		t.Fatal(err)
	}
	if _, ok := ca.Annotations[annotationReplaceCA]; ok {
		t.Error("the rotation annotation was not removed")
	}
	if !bytes.Equal(ca.Data[certs.Cert], publishedCA) || !certs.NextCAPublishedAt(ca.Data).IsZero() {
		t.Error("the CA was rotated more than once")
	}
}

// Pods that still mount the previous Secret remain trusted when the rotation annotation is invalid
// and when the cluster is paused.
func TestPreviousTLSSecretRemainsTrusted(t *testing.T) {
	for name, step := range map[string]func(*testReconciliation, context.Context) error{
		"invalid rotation delay": (*testReconciliation).reconcileTLS,
		"paused":                 (*testReconciliation).reconcilePausedTLS,
	} {
		t.Run(name, func(t *testing.T) {
			caSecret, serving := issueCertificate(t)
			_, external := issueCertificate(t)
			rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, &corev1.Secret{
				ObjectMeta: metav1.ObjectMeta{Name: "external"},
				Data:       external,
			},
				&corev1.Secret{
					ObjectMeta: metav1.ObjectMeta{Name: "bao-ca", Annotations: map[string]string{annotationReplaceCA: "2d"}},
					Type:       corev1.SecretTypeTLS,
					Data:       caSecret,
				},
				&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "bao-tls"}, Type: corev1.SecretTypeTLS, Data: serving})
			podSpecWithSecret := func(secret string) corev1.PodSpec {
				return corev1.PodSpec{Volumes: []corev1.Volume{{
					Name:         "tls",
					VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: secret}},
				}}}
			}
			rc.observed.voters = &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{
				Replicas: new(int32(1)),
				Template: corev1.PodTemplateSpec{Spec: podSpecWithSecret("bao-tls")},
			}}
			rc.observed.pods = map[string]*corev1.Pod{"bao-0": {Spec: podSpecWithSecret("external")}}
			if err := step(rc, t.Context()); err != nil {
				t.Fatal(err)
			}
			if !bytes.Contains(rc.tls.data[certs.CA], external[certs.CA]) {
				t.Error("the CA of the previous Secret is not trusted")
			}
		})
	}
}

// Some issuers, including OpenBao's PKI engine, omit the newline after a certificate.
func TestSwitchToTLSSecretWithoutFinalNewline(t *testing.T) {
	rc := newDeployedReconciliation(t)
	secrets := map[string]map[string][]byte{}
	for _, name := range []string{"bao-tls", "external"} {
		_, data := issueCertificate(t)
		data[certs.CA] = bytes.TrimSpace(data[certs.CA])
		secrets[name] = data
		secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "keys", Name: name}, Data: data}
		if err := rc.client.Create(t.Context(), secret); err != nil {
			t.Fatal(err)
		}
	}
	rc.cluster.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
	if err := rc.reconcileTLS(t.Context()); err != nil {
		t.Fatal(err)
	}
	for name, data := range secrets {
		data[certs.CA] = rc.tls.data[certs.CA]
		if _, err := certs.ValidateServing(data, "bao.keys.svc", time.Now()); err != nil {
			t.Errorf("the controller does not trust Secret %s: %v", name, err)
		}
	}
}

func TestRotateRestoredCAWithoutFinalNewline(t *testing.T) {
	data, _ := issueCertificate(t)
	data[certs.Cert] = bytes.TrimSpace(data[certs.Cert])
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "bao-ca", Annotations: map[string]string{annotationReplaceCA: "48h"}},
		Type:       corev1.SecretTypeTLS,
		Data:       data,
	})
	if err := rc.reconcileTLS(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := certs.ValidateServing(rc.tls.data, "bao.keys.svc", time.Now()); err != nil {
		t.Errorf("the bundle for clients is unusable: %v", err)
	}
}
