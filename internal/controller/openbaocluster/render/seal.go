package render

import (
	"fmt"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/sealconfig"
)

// These annotations hold a pod's seal type and the IDs of its static seal keys.
const (
	AnnotationSealType        = "kms.baokms.io/seal-type"
	AnnotationSealKey         = "kms.baokms.io/seal-key"
	AnnotationPreviousSealKey = "kms.baokms.io/previous-seal-key"
)

// SealType returns the label of the seal stanza, or an empty string if seal.HCL is invalid.
func SealType(seal v1alpha1.Seal) string {
	config, _ := sealconfig.Parse(sealStanza(seal))
	return config.Type
}

func sealAnnotations(seal v1alpha1.Seal) map[string]string {
	annotations := map[string]string{AnnotationSealType: SealType(seal)}
	if static := seal.Static; static != nil {
		annotations[AnnotationSealKey], annotations[AnnotationPreviousSealKey] = static.Key, static.PreviousKey
	}
	return annotations
}

func sealStanza(seal v1alpha1.Seal) string {
	if seal.Static == nil {
		return seal.HCL + "\n"
	}
	keys := staticKeySettings("current", seal.Static.Key)
	if previous := seal.Static.PreviousKey; previous != "" {
		keys += staticKeySettings("previous", previous)
	}
	return "seal \"static\" {\n" + keys + "}\n"
}

func staticKeySettings(prefix, id string) string {
	return fmt.Sprintf("  %s_key_id = %s\n  %s_key    = %s\n", prefix, QuoteHCL(id), prefix, QuoteHCL("file://"+mountSeal+"/"+id))
}
