package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
)

// Finding is a fault or a warning.
type Finding struct {
	Check  CheckID
	Reason Reason
	// Result is Fail, Unknown or Warn. A healthy cluster can have warnings.
	Result report.Result
	// Nodes lists the affected nodes. It is empty for a finding about the stored data alone.
	Nodes []string
	// Version is the Transit key version that the finding concerns, or 0.
	Version int
	// IsInMemory is true for ReasonVersionRetired if state.retiredBefore retires the version, which
	// has another remedy.
	IsInMemory bool
	// IsEncryptionMinimumLow is true for ReasonMinimumTooLow if min_encryption_version is also below
	// Version. OpenBao rejects a min_decryption_version above it.
	IsEncryptionMinimumLow bool
	// Details lists the affected resources, reason codes or readiness checks. They come from the
	// facts, so they never appear in a command.
	Details []string
}

// Reason identifies the cause of a finding. The values are stable codes for report.Check.
type Reason string

// Reasons why a version that a node or the data needs cannot be decrypted.
const (
	ReasonVersionReplaced Reason = "version_replaced" // the version has another key ID
	ReasonVersionTrimmed  Reason = "version_trimmed"  // it is below min_available_version
	ReasonVersionMissing  Reason = "version_missing"  // it is above latest_version
	ReasonVersionBlocked  Reason = "version_blocked"  // it is below min_decryption_version
	ReasonVersionRetired  Reason = "version_retired"  // the node has retired it
)

// The other reasons. The descriptions table has their meanings.
const (
	ReasonStartupFails           Reason = "startup_fails"
	ReasonProviderNotReady       Reason = "provider_not_ready"
	ReasonKMSCheckFailed         Reason = "kms_check_failed"
	ReasonDecryptionFailed       Reason = "decryption_failed"
	ReasonPlaintextWrites        Reason = "plaintext_writes"
	ReasonProviderNotPolled      Reason = "provider_unused"
	ReasonKeyNotLoaded           Reason = "key_not_loaded"
	ReasonSecretsOmitted         Reason = "secrets_omitted"
	ReasonReloadFails            Reason = "encryption_config_reload_fails"
	ReasonConfigurationNotLoaded Reason = "encryption_config_not_loaded"
	ReasonConfigurationsDiffer   Reason = "encryption_configs_differ"
	ReasonReadsFail              Reason = "reads_fail"
	ReasonAPIServerNotReady      Reason = "apiserver_not_ready"
	ReasonPlaintextStored        Reason = "plaintext_stored"
	ReasonPlaintextRead          Reason = "plaintext_read"
	ReasonUnattributedPlaintext  Reason = "unattributed_plaintext"
	ReasonUndatedPlaintext       Reason = "undated_plaintext"
	ReasonUndatedReadFailures    Reason = "undated_read_failures"
	ReasonMinimumTooLow          Reason = "minimum_too_low"
	ReasonOtherKeyInUse          Reason = "other_key_in_use"
	ReasonNoEncryptedWrites      Reason = "no_encrypted_writes"
)

// description holds the default result and the text of a reason. In the text, {version} stands for
// the finding's version, and {on} for its nodes.
type description struct {
	reason            Reason
	result            report.Result
	message, nextStep string
}

const (
	unusedAdvice        = "verify that kube-apiserver is running with --encryption-provider-config, and that the file lists the provider"
	doctorAdvice        = "run doctor on the node, and follow its advice"
	memoryRestoreAdvice = "set state.retiredBefore to {version} in the provider's configuration, and restart the replicas one at a time"
	// A node can retain a trimmed version that no data needs, so a restore is not the first choice.
	missedTrimAdvice = "the node has missed a retirement; follow the advice of doctor for registry.metadata"
	writeAdvice      = "create or update a Secret through this API server, then check again"
)

// descriptions lists causes before their effects, which is the order in which to resolve them.
var descriptions = []description{
	{ReasonVersionReplaced, report.Fail, "version {version} of another key is needed{on}, so the key was re-created or the data belongs to another cluster",
		"restore an OpenBao snapshot from the time when the data was written" + identity.LostVersionHint},
	{ReasonVersionTrimmed, report.Fail, "version {version} is needed{on}, but was trimmed in OpenBao",
		"restore a newer etcd backup, or an OpenBao snapshot that has both this version and the latest one" + identity.LostVersionHint},
	{ReasonVersionMissing, report.Fail, "version {version} is needed{on}, but is newer than the key in OpenBao",
		"restore a more recent OpenBao snapshot" + identity.LostVersionHint},
	{ReasonVersionBlocked, report.Fail, "version {version} is needed{on}, but min_decryption_version blocks it",
		"lower min_decryption_version to {version}"},
	{ReasonVersionRetired, report.Fail, "version {version} is needed{on}, but the provider has retired it",
		"restore version {version} on every node that has retired it"},
	{ReasonStartupFails, report.Fail, "the provider would not work after a restart{on}", doctorAdvice},
	{ReasonProviderNotReady, report.Fail, "the provider is not ready{on}", doctorAdvice},
	{ReasonKMSCheckFailed, report.Fail, "the API server's KMS health check fails{on}", doctorAdvice},
	{ReasonDecryptionFailed, report.Fail, "the provider failed to decrypt in the last five minutes{on}",
		"look up the error class in docs/troubleshoot.md, and check the provider's log"},
	{ReasonPlaintextWrites, report.Fail, "the API server writes plaintext{on}",
		"list the kms provider first in the EncryptionConfiguration, then rewrite the objects"},
	{ReasonProviderNotPolled, report.Fail, "no API server has called the provider for at least three minutes{on}",
		unusedAdvice + "; if the socket's directory was re-created, run 'kubectl baokms install' on the node"},
	{ReasonKeyNotLoaded, report.Fail, "the API server's metrics show no key from the provider{on}",
		unusedAdvice + "; if the provider is not installed yet, follow docs/quick-start.md"},
	{ReasonReloadFails, report.Fail, "the API server fails to reload its EncryptionConfiguration{on}, so it might not work after a restart",
		"do not restart kube-apiserver; find the cause in its log, and correct or revert the file; " +
			"after a revert, allow four minutes for this to clear; only if the log reports a missing file that is back in a " +
			"re-created directory, restart the container, which still mounts the deleted one"},
	{ReasonConfigurationNotLoaded, report.Fail, "the API server has loaded a different EncryptionConfiguration{on}",
		"allow a minute for an automatic reload; otherwise check --encryption-provider-config and the kube-apiserver log"},
	{ReasonConfigurationsDiffer, report.Fail, "the API servers have loaded different EncryptionConfigurations",
		"make the --encryption-provider-config file byte-identical on every node, keeping each provider that any of them lists, " +
			"and restart API servers that do not reload it automatically"},
	{ReasonReadsFail, report.Fail, "the API server fails to decrypt objects{on}",
		"run doctor on the node; if it finds no cause, 'kubectl baokms evidence' shows which providers the EncryptionConfiguration must list"},
	{ReasonSecretsOmitted, report.Fail, "the EncryptionConfiguration does not list Secrets{on}, so they are stored in plaintext",
		"add secrets to its resources, with the kms provider first and identity last, then run 'kubectl baokms rewrite secrets'"},
	{ReasonAPIServerNotReady, report.Fail, "the API server is not ready{on}", "if it is not starting or stopping, check the kube-apiserver log"},
	{ReasonPlaintextStored, report.Fail, "etcd contains plaintext objects", "rewrite these resources with 'kubectl baokms rewrite'"},
	{ReasonPlaintextRead, report.Fail, "the API server reads plaintext objects from etcd{on}",
		"verify that the kms provider is listed first in the EncryptionConfiguration, then rewrite these resources with 'kubectl baokms rewrite'"},
	{ReasonUnattributedPlaintext, report.Unknown, "the API server has made both encrypted and plaintext writes{on}, and does not count them by resource",
		"run 'kubectl baokms evidence' to check the stored data; unless the EncryptionConfiguration excludes a resource, " +
			"restarting kube-apiserver resets its counters and resolves this check"},
	{ReasonUndatedPlaintext, report.Warn, "the API server wrote plaintext{on}, either before or after its last configuration reload",
		writeAdvice + "; if this remains, verify that the kms provider is listed first, and restart kube-apiserver to reset its counters"},
	{ReasonUndatedReadFailures, report.Warn, "the API server failed to decrypt objects{on} at some time since it started",
		"run 'kubectl baokms status' to check whether reads still fail"},
	{ReasonMinimumTooLow, report.Warn, "the versions below {version} are retired{on}, but OpenBao still decrypts with them",
		"once every node has retired them, raise min_decryption_version to {version}; if a tool such as Terraform manages the key, " +
			"make it ignore the minimum versions"},
	{ReasonOtherKeyInUse, report.Warn, "the API server encrypts with version {version}{on}, which is not the provider's active version",
		"wait for the API server to poll its provider, which it does about once a minute"},
	{ReasonNoEncryptedWrites, report.Warn, "the API server has not encrypted a Secret with the provider since it loaded its configuration{on}",
		writeAdvice},
}

func (r Reason) priority() int {
	return slices.IndexFunc(descriptions, func(d description) bool { return d.reason == r })
}

func (r Reason) result() report.Result { return descriptions[r.priority()].result }

// Message describes the finding as a lowercase clause.
func (f Finding) Message() string {
	message := f.expand(descriptions[f.Reason.priority()].message)
	if len(f.Details) > 0 {
		message += ": " + formatList(f.Details)
	}
	return message
}

// NextStep describes the remedy as a lowercase clause in the imperative, without its command.
func (f Finding) NextStep() string {
	switch {
	case f.IsInMemory:
		return f.expand(memoryRestoreAdvice)
	case f.Reason == ReasonVersionTrimmed && f.Check == CheckTransitMinimum:
		return missedTrimAdvice
	}
	return f.expand(descriptions[f.Reason.priority()].nextStep)
}

// FormatSentence turns a clause, such as the result of Message or NextStep, into a sentence.
func FormatSentence(clause string) string { return strings.ToUpper(clause[:1]) + clause[1:] + "." }

func (f Finding) expand(text string) string {
	var on string
	if nodes := formatList(f.Nodes); nodes != "" {
		on = " on " + nodes
	}
	return strings.NewReplacer("{version}", strconv.Itoa(f.Version), "{on}", on).Replace(text)
}

// Command returns the shell command for the next step, or "" if there is none. Administrators run it
// with high privileges, so it contains only numbers and the validated parts of key.
func (f Finding) Command(key TransitKey) string {
	switch f.Reason {
	case ReasonVersionBlocked, ReasonMinimumTooLow:
		if f.IsEncryptionMinimumLow {
			return key.WriteCommand("config", fmt.Sprintf("min_encryption_version=%[1]d min_decryption_version=%[1]d", f.Version))
		}
		return key.SetMinimumCommand("min_decryption_version", f.Version)
	case ReasonVersionRetired:
		if f.IsInMemory {
			return ""
		}
		return fmt.Sprintf("%sbao-kms-provider restore-versions --versions %d", asProviderUser, f.Version)
	case ReasonStartupFails, ReasonProviderNotReady, ReasonKMSCheckFailed, ReasonReadsFail:
		return DoctorCommand
	}
	return ""
}

// AsCheck returns the finding in the form of a command's check. The next step ends with its command.
func (f Finding) AsCheck(key TransitKey) report.Check {
	check := report.Check{ID: string(f.Check), Result: f.Result, Reason: string(f.Reason), Message: f.Message(), NextStep: f.NextStep()}
	if command := f.Command(key); command != "" {
		check.NextStep += ": " + command
	}
	return check
}

// maxListed limits the length of a message, which can become part of a condition.
const maxListed = 8

func formatList(items []string) string {
	if len(items) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:maxListed], ", "), len(items)-maxListed)
	}
	return strings.Join(items, ", ")
}
