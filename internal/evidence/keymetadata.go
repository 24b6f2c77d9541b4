package evidence

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/transit"
)

// TransitKey holds the key metadata collected by ReadTransitKey.
type TransitKey struct {
	latest, minDecryption, minAvailable int
	created                             map[int]unixTime
	scope                               *identity.Scope
	snapshots                           map[int]report.Snapshot
	// unusable explains why no version can be assumed to decrypt, or is empty.
	unusable string
}

// unixTime is a time in Unix seconds. OpenBao encodes it as a number or as an RFC 3339 string.
type unixTime int64

func (m *unixTime) UnmarshalJSON(b []byte) error {
	var text time.Time
	if json.Unmarshal(b, &text) == nil {
		*m = unixTime(text.Unix())
		return nil
	}
	var seconds float64
	err := json.Unmarshal(b, &seconds)
	*m = unixTime(seconds)
	return err
}

const keyMetadataHint = "provide the output of 'bao read -format=json transit/keys/NAME'"

var (
	errNoKeyVersions       = errors.New("none of the files lists the key's versions; " + keyMetadataHint)
	errUnrecognizedKeyFile = errors.New("the file does not describe a Transit key; " + keyMetadataHint)
)

// ReadTransitKey merges key metadata from files. Each file is OpenBao's response to a key read, a
// node report or a provider configuration, and at least one must list the key's versions. It
// returns nil if paths is empty.
func ReadTransitKey(paths []string) (*TransitKey, error) {
	if len(paths) == 0 {
		return nil, nil
	}
	k := &TransitKey{}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err == nil {
			err = k.mergeFile(content)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	if k.latest == 0 && k.unusable == "" {
		return nil, errNoKeyVersions
	}
	return k, nil
}

// keyMetadata is the data of OpenBao's response to a key read.
type keyMetadata struct {
	Type          string
	Derived       bool
	Keys          map[int]unixTime
	Latest        int  `json:"latest_version"`
	MinDecryption int  `json:"min_decryption_version"`
	MinAvailable  int  `json:"min_available_version"`
	SoftDeleted   bool `json:"soft_deleted"`
}

func (k *TransitKey) mergeFile(content []byte) error {
	var file struct {
		Kind    string
		Data    keyMetadata
		Transit any
	}
	err := yaml.Unmarshal(content, &file)
	switch {
	case err == nil && file.Data.Latest > 0:
		k.mergeMetadata(file.Data)
	case err == nil && file.Kind == report.KindNodeReport:
		return k.mergeReport(content)
	case err == nil && file.Transit != nil:
		c, err := config.Parse(content)
		if err != nil {
			return err
		}
		scope := c.Scope()
		k.scope = &scope
	default:
		return errUnrecognizedKeyFile
	}
	return nil
}

func (k *TransitKey) mergeMetadata(m keyMetadata) {
	k.latest, k.minDecryption, k.minAvailable, k.created = m.Latest, m.MinDecryption, m.MinAvailable, m.Keys
	switch {
	case m.SoftDeleted:
		k.unusable = "the key is soft-deleted. Restore it in OpenBao."
	case m.Derived, m.Type != "" && m.Type != transit.KeyType:
		k.unusable = "the provider never encrypts with a key of this type. Check the key's name."
	}
}

func (k *TransitKey) mergeReport(content []byte) error {
	r, err := report.Decode[report.NodeReport](content)
	if err != nil {
		return err
	}
	k.snapshots = map[int]report.Snapshot{}
	for _, s := range r.Snapshots {
		k.snapshots[s.TransitVersion] = s
	}
	if seen := r.Observations.Metadata.Seen; seen != nil && k.latest == 0 {
		k.latest, k.minDecryption, k.minAvailable = seen.LatestVersion, seen.MinDecryptionVersion, seen.MinAvailableVersion
	}
	// A node keeps reporting the versions of a key that it can no longer use.
	cause := cmp.Or(r.Readiness.MetadataErrorClass, r.Readiness.DeepErrorClass, strings.Join(r.Readiness.Reasons, ", "))
	if cause != "" || !r.Readiness.Ready {
		k.unusable = fmt.Sprintf("the reporting node cannot use the key (%s). Run `bao-kms-provider doctor` on it.", cause)
	}
	return nil
}

// CompareKey compares the scanned objects with key metadata and stores the outcome in e.KeyCheck.
func (e *Evidence) CompareKey(k *TransitKey) {
	var problems []KeyProblem
	for _, usage := range e.KeyUsage {
		if reason, message := k.checkVersion(usage.ScanNeed); reason != "" {
			problems = append(problems, KeyProblem{usage, reason, message})
		}
	}
	e.setKeyCheck(MethodMetadata, k.describeComparison()+" Nothing was decrypted; use --socket to verify a backup.", problems)
}

func (k *TransitKey) describeComparison() string {
	switch {
	case k.scope != nil && k.created != nil:
		return "Compared version numbers, and key IDs derived from the key's creation times."
	case k.snapshots != nil:
		return "Compared version numbers and the key IDs that a node recorded earlier, which can miss a deleted or re-created key."
	}
	return "Compared version numbers only, which cannot detect a re-created key."
}

// checkVersion returns an empty reason if the metadata shows no obstacle to decrypting n.
func (k *TransitKey) checkVersion(n retirement.ScanNeed) (reason, message string) {
	version := int(n.TransitVersion)
	known, created := k.snapshots[version], k.created[version]
	known.TransitVersion = version
	if k.scope != nil && created > 0 {
		known.KeyIDHash = identity.Hash(k.scope.KeyID(version, int64(created)))
	}
	metadata := &report.KeyMetadata{LatestVersion: k.latest, MinDecryptionVersion: k.minDecryption, MinAvailableVersion: k.minAvailable}
	switch obstacle := health.FindObstacle(report.Key{KeyIDHash: n.KeyIDHash, TransitVersion: version}, metadata, []report.Snapshot{known}); {
	case obstacle == health.ReasonVersionReplaced:
		return KeyReplaced, "the key was re-created or belongs to another cluster. " +
			"Restore an OpenBao snapshot from the time when these objects were written" + identity.LostVersionHint + "."
	case obstacle == health.ReasonVersionTrimmed:
		return KeyTrimmed, fmt.Sprintf("OpenBao no longer has version %d. "+
			"It exists only in OpenBao snapshots taken before the key was trimmed.", version)
	case obstacle == health.ReasonVersionBlocked:
		return KeyForbidden, fmt.Sprintf("the key's minimum decryption version is too high. Set `min_decryption_version=%d` first.", version)
	case k.unusable != "":
		return KeyUnusable, k.unusable
	case obstacle == health.ReasonVersionMissing, k.created != nil && created == 0:
		return KeyMissing, fmt.Sprintf("the key has no version %d, so it is older than the etcd data. "+
			"Restore a more recent OpenBao snapshot%s.", version, identity.LostVersionHint)
	case obstacle == health.ReasonVersionRetired:
		return KeyRetired, fmt.Sprintf("the reporting node has retired version %d. "+
			"Run `bao-kms-provider restore-versions` on each node first.", version)
	}
	return "", ""
}
