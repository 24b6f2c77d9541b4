package decide

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"k8s.io/apimachinery/pkg/util/version"

	"github.com/baokms/baokms/internal/controller/openbaocluster/sealconfig"
)

var (
	errImageMismatch     = errors.New("the image does not match the version")
	errDowngrade         = errors.New("downgrades are not supported")
	errOutageNotAccepted = errors.New("the upgrade would cause an outage")
	errSealPluginMissing = errors.New("the seal plugin is not configured")
)

// Upgrade describes a requested version change.
type Upgrade struct {
	// From is the highest version that may have written data, and To is the target version.
	From, To string
	Voters   int
	// Image is the value of spec.image.
	Image string
	// AcceptOutage is the value of spec.upgrade.acceptOutage.
	AcceptOutage bool
	// SealHCL is the value of spec.seal.hcl. It is empty for the static seal.
	SealHCL string
}

// Validate rejects an image of another version, a downgrade, an outage that was not accepted and a
// missing seal plugin. The error includes the remedy.
func (u Upgrade) Validate() error {
	if err := ValidateImage(u.To, u.Image); err != nil {
		return err
	}
	from, err := version.ParseSemantic(u.From)
	if err != nil {
		return nil // There is no known version to compare with.
	}
	to, err := version.ParseSemantic(u.To)
	if err != nil {
		return fmt.Errorf("%q is not a semantic version", u.To)
	}
	switch {
	case to.LessThan(from):
		return fmt.Errorf("%w: %s is older than %s, which wrote the data; restore a pre-upgrade snapshot into a new cluster instead",
			errDowngrade, u.To, u.From)
	case to.EqualTo(from):
		return nil
	case u.Voters <= 2 && !u.AcceptOutage:
		return fmt.Errorf("%w: a %d-voter cluster loses quorum during a restart; set spec.upgrade.acceptOutage or scale to three voters",
			errOutageNotAccepted, u.Voters)
	}
	return ValidateSeal(u.To, u.SealHCL)
}

// ValidateImage returns an error if image is tagged with a release other than the requested version.
func ValidateImage(requested, image string) error {
	if tag := releaseTagPattern.FindStringSubmatch(image); tag != nil && IsDifferentRelease(tag[1], requested) {
		return fmt.Errorf("%w: spec.image is tagged %s, but spec.version is %s; change both together", errImageMismatch, tag[1], requested)
	}
	return nil
}

// releaseTagPattern captures the version in the tag of an official image or its mirror. The version
// of any other image is verified when its first pod responds.
var releaseTagPattern = regexp.MustCompile(`(?:^|/)openbao(?:-hsm|-ubi|-distroless)*:v?(\d+\.\d+\.\d+)`)

// IsDifferentRelease reports whether a and b are both versions and differ in MAJOR.MINOR.PATCH. It
// ignores suffixes such as +hsm.
func IsDifferentRelease(a, b string) bool {
	v, errA := version.ParseGeneric(a)
	w, errB := version.ParseGeneric(b)
	return errA == nil && errB == nil && !v.EqualTo(w)
}

// OpenBao 2.7.0 moved these built-in seals to plugins.
var (
	pluginVersion = version.MustParseSemantic("2.7.0")
	pluginSeals   = []string{"awskms", "azurekeyvault", "gcpckms", "ocikms", "alicloudkms", "pkcs11"}
)

// ValidateSeal returns an error if hcl configures anything other than one seal, or lacks the plugin
// that OpenBao version to requires for that seal. An empty hcl is valid.
func ValidateSeal(to, hcl string) error {
	if hcl == "" {
		return nil
	}
	seal, err := sealconfig.Parse(hcl)
	if err != nil {
		return fmt.Errorf("the configuration in spec.seal.hcl is invalid: %w", err)
	}
	v, err := version.ParseSemantic(to)
	if err != nil || v.LessThan(pluginVersion) || seal.HasPlugin || !slices.Contains(pluginSeals, seal.Type) {
		return nil
	}
	return fmt.Errorf("%w: OpenBao %s has no built-in %s seal; add a plugin \"kms\" stanza to spec.seal.hcl before using this version",
		errSealPluginMissing, to, seal.Type)
}
