package reporter

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

func TestEncryptingCondition(t *testing.T) {
	ready := loadReport(t, "node-rotating.json")
	unused := ready.DeepCopy()
	unused.Usage = &report.Usage{State: report.UsageUnused}
	own := []string{ready.ActiveKey.KeyIDHash}
	encrypting := &v1alpha1.APIServerReport{KeyIDHashes: own, WriteKeyIDHashes: own}
	for _, c := range []struct {
		name      string
		provider  *report.NodeReport
		apiServer *v1alpha1.APIServerReport
		status    metav1.ConditionStatus
		reason    string
	}{
		{"encrypting", ready, encrypting, metav1.ConditionTrue, encryptionObserved},
		{"provider unreachable", nil, encrypting, metav1.ConditionUnknown, encryptionNotObserved},
		{"no metrics", ready, nil, metav1.ConditionUnknown, encryptionNotObserved},
		{"unused without metrics", unused, nil, metav1.ConditionFalse, encryptionProviderUnused},
		{"unused despite earlier writes", unused, encrypting, metav1.ConditionFalse, encryptionProviderUnused},
		{"no encryption flag", ready, &v1alpha1.APIServerReport{}, metav1.ConditionFalse, encryptionProviderUnused},
		{"idle", ready, &v1alpha1.APIServerReport{KeyIDHashes: own}, metav1.ConditionUnknown, encryptionNoWrites},
		{"plaintext", nil, &v1alpha1.APIServerReport{PlaintextResources: []string{"secrets"}}, metav1.ConditionFalse, encryptionPlaintext},
	} {
		if got := newEncryptingCondition(c.provider, c.apiServer); got.Status != c.status || got.Reason != c.reason {
			t.Errorf("%s: got %+v, want %s %s", c.name, got, c.status, c.reason)
		}
	}
}
