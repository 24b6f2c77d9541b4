package reporter

import (
	"cmp"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
	"github.com/baokms/baokms/internal/health"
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

// encryptionReasons names the findings of health.CheckAPIServerWrites that a node report can cause.
// An API server that has not followed a promotion yet still encrypts, so that finding is absent.
var encryptionReasons = map[health.Reason]string{
	health.ReasonPlaintextWrites:       encryptionPlaintext,
	health.ReasonSecretsOmitted:        encryptionPlaintext,
	health.ReasonProviderNotPolled:     encryptionProviderUnused,
	health.ReasonKeyNotLoaded:          encryptionProviderUnused,
	health.ReasonNoEncryptedWrites:     encryptionNoWrites,
	health.ReasonUnattributedPlaintext: encryptionUnattributed,
}

// newEncryptingCondition returns the APIServerEncrypting condition. An argument is nil if its
// source could not be read.
func newEncryptingCondition(provider *report.NodeReport, apiServer *v1alpha1.APIServerReport) metav1.Condition {
	// The empty report makes an unreachable provider count as not ready, instead of as unknown.
	node := assess.NodeFacts("", v1alpha1.KMSNodeReportStatus{Report: cmp.Or(provider, &report.NodeReport{}), APIServer: apiServer})
	writes := health.Assess(health.Facts{Nodes: []health.Node{node}}).Only(health.CheckAPIServerWrites)
	writes.Findings = slices.DeleteFunc(writes.Findings, func(f health.Finding) bool { return f.Reason == health.ReasonOtherKeyInUse })
	check := writes.Checks(health.TransitKey{})[0]
	reason := cmp.Or(encryptionReasons[health.Reason(check.Reason)], encryptionNotObserved)
	switch check.Result {
	case report.Pass:
		return metav1.Condition{Status: metav1.ConditionTrue, Reason: encryptionObserved, Message: check.Message}
	case report.Skip:
		return metav1.Condition{Status: metav1.ConditionUnknown, Reason: reason, Message: check.Message}
	case report.Fail:
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: reason, Message: check.Message + "; " + check.NextStep}
	}
	return metav1.Condition{Status: metav1.ConditionUnknown, Reason: reason, Message: check.Message + "; " + check.NextStep}
}
