package transit

import (
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// requiredFields must be present in key metadata. soft_deleted is optional because OpenBao 2.4 and
// earlier omit it, and convergent_encryption because only derived keys have it.
var requiredFields = []string{
	"type", "keys", "latest_version", "min_decryption_version", "min_encryption_version", "min_available_version",
	"derived", "exportable", "allow_plaintext_backup", "deletion_allowed", "supports_encryption", "supports_decryption",
	"auto_rotate_period",
}

// DecodeKey decodes and validates the JSON body of a response to GET <mount>/keys/<name>, with the
// settings in its "data" field. Key.BlockingViolations then tells whether a provider accepts the key.
//
// Other key types may have another format: external keys, for example, list references instead of
// creation times. A failure to decode such a key is therefore fault.KeyUnsupported, not a server fault.
func DecodeKey(response []byte) (Key, error) {
	key, err := decodeKeyFields(response)
	var parsed struct {
		Data struct {
			Type string `json:"type"`
		} `json:"data"`
	}
	if err != nil && json.Unmarshal(response, &parsed) == nil && parsed.Data.Type != "" && parsed.Data.Type != KeyType {
		return Key{}, fault.New(fault.KeyUnsupported, "read the Transit key",
			"unsupported key type: got "+describeKeyType(parsed.Data.Type)+", but only "+KeyType+" is supported", fixNewKey)
	}
	return key, err
}

func decodeKeyFields(response []byte) (Key, error) {
	var fields struct {
		Data map[string]*json.RawMessage `json:"data"`
	}
	if err := decodeResponse(openbao.MetadataRead, response, &fields); err != nil {
		return Key{}, err
	}
	for _, name := range requiredFields {
		if fields.Data[name] == nil {
			return Key{}, newMissingFieldError(openbao.MetadataRead, "data."+name)
		}
	}
	var parsed struct {
		Data struct {
			Key
			Keys              creationTimes `json:"keys"`
			AutoRotateSeconds int64         `json:"auto_rotate_period"`
		} `json:"data"`
	}
	if err := decodeResponse(openbao.MetadataRead, response, &parsed); err != nil {
		return Key{}, err
	}
	k := parsed.Data.Key
	k.CreatedAtUnix = parsed.Data.Keys
	if seconds := parsed.Data.AutoRotateSeconds; seconds < 0 || seconds > math.MaxInt64/int64(time.Second) {
		return Key{}, newInvalidFieldError("auto_rotate_period", "is not a number of seconds")
	}
	k.AutoRotatePeriod = time.Duration(parsed.Data.AutoRotateSeconds) * time.Second
	if err := k.validateVersions(); err != nil {
		return Key{}, err
	}
	return k, nil
}

func newInvalidFieldError(field, detail string) error {
	return newResponseError(openbao.MetadataRead, "response field data."+field+" "+detail)
}

// validateVersions checks that the version fields are consistent with each other.
func (k Key) validateVersions() error {
	if k.Latest < 1 {
		return newInvalidFieldError("latest_version", "is not positive")
	}
	for _, m := range []struct {
		name  string
		value int
	}{
		{"min_decryption_version", k.MinDecryption},
		{"min_encryption_version", k.MinEncryption},
		{"min_available_version", k.MinAvailable},
	} {
		if m.value < 0 || m.value > k.Latest {
			return newInvalidFieldError(m.name, "is not between 0 and latest_version")
		}
	}
	for v := range k.CreatedAtUnix {
		if v > k.Latest {
			return newInvalidFieldError("keys", "lists a version above latest_version")
		}
	}
	if _, ok := k.CreatedAtUnix[k.Latest]; !ok {
		return newInvalidFieldError("keys", "does not list latest_version")
	}
	return nil
}

// creationTimes maps each version to its creation time in Unix seconds.
type creationTimes map[int]int64

func (v *creationTimes) UnmarshalJSON(b []byte) error {
	var listed map[string]json.RawMessage
	if json.Unmarshal(b, &listed) != nil {
		return formatError(detailKeysNotObject)
	}
	*v = creationTimes{}
	for name, created := range listed {
		version, err := strconv.ParseInt(name, 10, 32)
		if err != nil || version < 1 || strconv.FormatInt(version, 10) != name {
			return formatError(detailInvalidVersion)
		}
		if (*v)[int(version)], err = parseCreationTime(created); err != nil {
			return err
		}
	}
	return nil
}

// maxUnix is the last second of the year 9999, the latest time that RFC 3339 can represent.
const maxUnix = 253402300799

// parseCreationTime returns whole Unix seconds. It accepts a number, an RFC 3339 string, or, for
// asymmetric keys, an object that has either in its creation_time field.
func parseCreationTime(b json.RawMessage) (int64, error) {
	var object struct {
		CreationTime json.RawMessage `json:"creation_time"`
	}
	if json.Unmarshal(b, &object) == nil && object.CreationTime != nil {
		b = object.CreationTime
	}
	var seconds float64
	var text time.Time
	if json.Unmarshal(b, &text) == nil {
		seconds = float64(text.Unix())
	} else if json.Unmarshal(b, &seconds) != nil {
		return 0, formatError(detailInvalidTime)
	}
	if seconds < 1 || seconds >= maxUnix+1 {
		return 0, formatError(detailTimeOutOfRange)
	}
	return int64(seconds), nil
}
