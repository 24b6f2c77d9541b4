package clitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// sharedFlags gives the one meaning of each flag name that commands describe in different words.
// Add a name only if it means the same in every command; otherwise rename the new flag.
var sharedFlags = map[string]string{
	"address":                "the URL of OpenBao",
	"auth-mount":             "the mount path of the OpenBao auth method, including auth/",
	"auth-role":              "the OpenBao role to log in with",
	"before-version":         "the lowest Transit key version to keep",
	"bound-cidrs":            "the source addresses that may use the OpenBao role",
	"ca":                     "the file with the CA certificate of OpenBao",
	"cert-common-name":       "the comma-separated common names of the nodes' certificates",
	"dry-run":                "report what the command would do, and change nothing",
	"encryption-config":      "the API server's EncryptionConfiguration file",
	"kubeconfig":             "the kubeconfig file",
	"leader-elect-namespace": "the namespace of the controller's Lease",
	"node-name":              "the name of this node",
	"openbao-cluster-id":     "the ID of the OpenBao cluster that a snapshot belongs to",
	"owner":                  "the ID of the OpenBaoCluster that owns a snapshot",
	"socket":                 "the path of a provider's KMS socket",
	"timeout":                "how long the command waits before it fails",
	"tls-server-name":        "the name in the certificate of the server that the command connects to",
	"work-dir":               "the working directory of a restore drill",
}

// ListFlags returns one line for each visible flag of cmd and its descendants, except for --help.
// The tab-separated fields are the command, name, shorthand, type and description.
func ListFlags(cmd *cobra.Command) string {
	var b strings.Builder
	for _, c := range visibleCommands(cmd) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" {
				fmt.Fprintf(&b, "%s\t%s\t%s\t%s\t%s\n", c.CommandPath(), f.Name, f.Shorthand, f.Value.Type(), f.Usage)
			}
		})
	}
	return b.String()
}

// CheckFlags verifies that the flags in list, the concatenated output of ListFlags, follow the
// convention in docs/design/config-and-cli.md: a name has one shorthand, one kind of value and one
// meaning, a shorthand has one name, and --output selects the format.
func CheckFlags(t *testing.T, list string) {
	t.Helper()
	for _, violation := range findFlagViolations(list) {
		t.Error(violation)
	}
}

// listedFlag is one line of ListFlags.
type listedFlag struct{ command, name, shorthand, valueType, usage string }

// valueKind is the type of a value, regardless of its width and of whether the flag takes a list.
func (f listedFlag) valueKind() string {
	return strings.NewReplacer("Slice", "", "Array", "", "32", "", "64", "").Replace(f.valueType)
}

func findFlagViolations(list string) []string {
	var violations []string
	byName, byShorthand := map[string]listedFlag{}, map[string]listedFlag{}
	for line := range strings.Lines(list) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), "\t", 5)
		f := listedFlag{fields[0], fields[1], fields[2], fields[3], fields[4]}
		reject := func(format string, args ...any) {
			violations = append(violations, f.command+" --"+f.name+": "+fmt.Sprintf(format, args...))
		}
		if (f.name == "output" || f.shorthand == "o") && (f.name != "output" || f.shorthand != "o" || f.valueType != "text|json") {
			reject("-o and --output are reserved for cli.AddOutputFlag")
		}
		if other, found := byShorthand[f.shorthand]; found && f.shorthand != "" && other.name != f.name {
			reject("-%s means --%s in %s", f.shorthand, other.name, other.command)
		}
		switch other, found := byName[f.name]; {
		case !found:
		case other.shorthand != f.shorthand || other.valueKind() != f.valueKind():
			reject("the shorthand or the type differs in %s", other.command)
		case other.usage != f.usage && sharedFlags[f.name] == "":
			reject("%s describes it differently; rename it, or add its one meaning to sharedFlags", other.command)
		}
		byName[f.name], byShorthand[f.shorthand] = f, f
	}
	return violations
}
