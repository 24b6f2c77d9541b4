package health

import (
	"fmt"
	"regexp"
	"strings"
)

// asProviderUser precedes a command that reads a provider's state, which it refuses to do as root.
const asProviderUser = "runuser -u openbao-kms -- "

// DoctorCommand diagnoses the node on which root runs it.
const DoctorCommand = asProviderUser + "bao-kms-provider doctor"

// Descriptions of the facts that only a node has, each with the command that checks them.
const (
	SkippedStoredData    = "the objects in etcd (kubectl baokms evidence)"
	SkippedProviderFiles = "the providers' files (bao-kms-provider doctor)"
)

var (
	keyPathPattern   = regexp.MustCompile(`^(\w[\w.-]*/)+keys/\w[\w.-]*$`)
	namespacePattern = regexp.MustCompile(`^\w[\w.-]*(/\w[\w.-]*)*/?$`)
)

// TransitKey locates the key for the commands in next steps. Its fields can come from an untrusted
// source. In a command, a required environment variable replaces a missing path or a malformed field.
type TransitKey struct {
	// Path has the form MOUNT/keys/NAME. Namespace is empty for the root namespace.
	Path, Namespace string
}

// WriteCommand returns a shell command that writes data, as KEY=VALUE, to an endpoint of the key.
func (k TransitKey) WriteCommand(endpoint string, data ...string) string {
	args := []string{"bao", "write"}
	switch {
	case namespacePattern.MatchString(k.Namespace):
		args = append(args, "-namespace="+k.Namespace)
	case k.Namespace != "":
		args = append(args, `-namespace="${BAO_NAMESPACE:?}"`)
	}
	if len(data) == 0 {
		args = append(args, "-f")
	}
	path := k.Path
	if !keyPathPattern.MatchString(path) {
		path = `"${TRANSIT_KEY:?set it to MOUNT/keys/NAME}"`
	}
	return strings.Join(append(append(args, path+"/"+endpoint), data...), " ")
}

// SetMinimumCommand returns a shell command that sets min_encryption_version or
// min_decryption_version.
func (k TransitKey) SetMinimumCommand(setting string, version int) string {
	return k.WriteCommand("config", fmt.Sprintf("%s=%d", setting, version))
}
