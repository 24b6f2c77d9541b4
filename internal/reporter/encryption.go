package reporter

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// Reasons for the APIServerEncrypting condition.
const (
	encryptionObserved       = "EncryptedWrites"
	encryptionPlaintext      = "PlaintextWrites"
	encryptionProviderUnused = "ProviderUnused"
	encryptionNoWrites       = "NoEncryptedWrites"
	encryptionNotObserved    = "NotObserved"
)

// newEncryptingCondition evaluates APIServerEncrypting. An argument is nil if its source could not
// be read.
func newEncryptingCondition(provider *report.NodeReport, apiServer *v1alpha1.APIServerReport) metav1.Condition {
	const unusedAdvice = "verify that kube-apiserver is running with --encryption-provider-config, and that the file lists this provider"
	switch {
	case apiServer != nil && len(apiServer.PlaintextResources) > 0:
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: encryptionPlaintext,
			Message: "the API server writes plaintext: " + strings.Join(apiServer.PlaintextResources, ", ") +
				"; list the kms provider first in the EncryptionConfiguration, then rewrite the objects"}
	case provider != nil && provider.Usage.IsUnused():
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: encryptionProviderUnused,
			Message: "no API server has called the provider for at least three minutes; " + unusedAdvice}
	case provider == nil || !provider.Readiness.Ready || apiServer == nil:
		return metav1.Condition{Status: metav1.ConditionUnknown, Reason: encryptionNotObserved,
			Message: "observing writes requires a ready provider and the API server's metrics"}
	case !provider.HasAnyKey(apiServer.KeyIDHashes):
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: encryptionProviderUnused,
			Message: "the API server's metrics show no key from this provider; " + unusedAdvice}
	case !provider.HasAnyKey(apiServer.WriteKeyIDHashes):
		return metav1.Condition{Status: metav1.ConditionUnknown, Reason: encryptionNoWrites,
			Message: "the API server has not encrypted an object with this provider since it loaded its configuration"}
	}
	return metav1.Condition{Status: metav1.ConditionTrue, Reason: encryptionObserved,
		Message: "the API server has encrypted objects with this provider since it loaded its configuration"}
}
