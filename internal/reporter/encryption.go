package reporter

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// Reasons for the APIServerEncrypting condition.
const (
	encryptionObserved       = "EncryptedWrites"
	encryptionPlaintext      = "PlaintextWrites"
	encryptionProviderUnused = "ProviderUnused"
	encryptionNoWrites       = "NoEncryptedWrites"
	encryptionUnattributed   = "UnattributedPlaintext"
	encryptionNotObserved    = "NotObserved"
)

// newEncryptingCondition returns the APIServerEncrypting condition. An argument is nil if its
// source could not be read.
func newEncryptingCondition(provider *report.NodeReport, apiServer *v1alpha1.APIServerReport) metav1.Condition {
	verdict := assess.EvaluateEncryption(provider, apiServer)
	reason, message := describeVerdict(verdict)
	return metav1.Condition{Status: conditionStatuses[verdict.Result], Reason: reason, Message: message}
}

var conditionStatuses = map[metrics.Result]metav1.ConditionStatus{
	metrics.Encrypting:    metav1.ConditionTrue,
	metrics.NotEncrypting: metav1.ConditionFalse,
	metrics.Unknown:       metav1.ConditionUnknown,
}

func describeVerdict(verdict metrics.Verdict) (reason, message string) {
	const unusedAdvice = "verify that kube-apiserver is running with --encryption-provider-config, and that the file lists this provider"
	switch verdict.Reason {
	case metrics.ReasonEncryptedWrites:
		return encryptionObserved, "the API server has encrypted objects with this provider since it loaded its configuration"
	case metrics.ReasonPlaintextWrites:
		return encryptionPlaintext, "the API server writes plaintext: " + strings.Join(verdict.Resources, ", ") +
			"; list the kms provider first in the EncryptionConfiguration, then rewrite the objects"
	case metrics.ReasonProviderNotPolled:
		return encryptionProviderUnused, "no API server has called the provider for at least three minutes; " + unusedAdvice
	case metrics.ReasonKeyNotLoaded:
		return encryptionProviderUnused, "the API server's metrics show no key from this provider; " + unusedAdvice
	case metrics.ReasonNoEncryptedWrites:
		return encryptionNoWrites, "the API server has not encrypted an object with this provider since it loaded its configuration"
	case metrics.ReasonUnattributedPlaintext:
		return encryptionUnattributed, "the API server has made both encrypted and plaintext writes, and does not count them by " +
			"resource; run 'bao-kms-manager evidence' to check the stored data"
	}
	return encryptionNotObserved, "observing writes requires a ready provider and the API server's metrics"
}
