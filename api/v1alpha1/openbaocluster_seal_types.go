package v1alpha1

import (
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// SealStatus describes the seal that protects the stored data.
type SealStatus struct {
	// Type is the seal type that OpenBao reports, such as static or transit.
	Type string `json:"type"`
	// KeyID identifies the seal key that wraps OpenBao's root key. For seals other than static, it
	// is known only if snapshots are enabled.
	//
	// +optional
	KeyID string `json:"keyID,omitempty"`
	// ObservedSnapshot is the most recent snapshot from which keyID was read.
	//
	// +optional
	ObservedSnapshot string `json:"observedSnapshot,omitempty"`
	// Fingerprints maps the ID of each configured static key to its digest, in the form sha256:HEX.
	// The controller restarts no pod while a key in use has a different digest.
	//
	// +optional
	Fingerprints map[string]string `json:"fingerprints,omitempty"`
	// RecoveryShares is the number of recovery key shares, or 0 if none have been created.
	RecoveryShares int32 `json:"recoveryShares"`
	// RecoveryThreshold is the number of shares that are required to generate a root token.
	RecoveryThreshold int32 `json:"recoveryThreshold"`
}

// CertificateStatus describes a certificate that the cluster depends on.
type CertificateStatus struct {
	// Name is serving for the serving certificate, tls-ca for its issuer chain, next-tls-ca for a
	// managed CA that is published but not yet in use, admin-ca for the CA that OpenBao trusts
	// for administrator logins, or seal-ca or s3-ca for the ca.crt of the seal or the backup store.
	Name string `json:"name"`
	// NotAfter is the expiry time.
	NotAfter metav1.Time `json:"notAfter"`
}

// RestoreDrills configures Jobs that restore the newest snapshot into a temporary OpenBao server.
type RestoreDrills struct {
	// Interval is the time between drills. The minimum is 1m. A drill also runs after the first
	// snapshot, after a seal change and when the kms.baokms.io/restore-drill annotation is set.
	//
	// +optional
	// +kubebuilder:default="24h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]{1,6}(h|m|s)){1,3}$') && duration(self) >= duration('1m')",message="interval must be a duration of at least 1m, such as 24h"
	Interval metav1.Duration `json:"interval,omitzero"`
	// Egress replaces the NetworkPolicy rules of drill pods, which must reach DNS, the backup store
	// and the seal. By default, ports 8200 to 8202 are blocked, except on other OpenBaoClusters.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=20
	Egress []networkingv1.NetworkPolicyEgressRule `json:"egress,omitempty"`
	// ServiceAccount configures the ServiceAccount NAME-drill. With workload identity, it needs to read
	// the backup store and to use the seal.
	//
	// +optional
	ServiceAccount ServiceAccount `json:"serviceAccount,omitzero"`
}

// RestoreDrillStatus holds the results of restore drills.
type RestoreDrillStatus struct {
	// LastAttempt is the most recently finished drill.
	LastAttempt RestoreDrillResult `json:"lastAttempt"`
	// LastVerified is the most recent successful drill.
	//
	// +optional
	LastVerified *RestoreDrillResult `json:"lastVerified,omitempty"`
}

// RestoreDrillResult describes a finished restore drill.
type RestoreDrillResult struct {
	// Job is the name of the drill's Job.
	Job string `json:"job"`
	// Time is when the Job finished.
	Time metav1.Time `json:"time"`
	// Revision is a digest of the cluster ID, seal and backup location that the drill tested.
	Revision string `json:"revision"`
	// Snapshot is the name of the restored snapshot.
	//
	// +optional
	Snapshot string `json:"snapshot,omitempty"`
	// SealKeyID identifies the seal key that unsealed the snapshot.
	//
	// +optional
	SealKeyID string `json:"sealKeyID,omitempty"`
	// Error is the cause of a failure. It is absent if the drill succeeded.
	//
	// +optional
	Error string `json:"error,omitempty"`
}
