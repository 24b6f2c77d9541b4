package transit

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// validKeyJSON is a response from OpenBao 2.6 with the names replaced.
const validKeyJSON = `{"request_id":"0c9a","lease_id":"","renewable":false,"lease_duration":0,"data":{
"allow_plaintext_backup":false,"auto_rotate_period":0,"deletion_allowed":false,"derived":false,"exportable":false,
"imported_key":false,"keys":{"1":1715803200,"2":1715803201,"3":1715803201},"latest_version":3,"min_available_version":0,
"min_decryption_version":1,"min_encryption_version":0,"name":"CANARY","soft_deleted":false,"supports_decryption":true,
"supports_derivation":true,"supports_encryption":true,"supports_signing":false,"type":"aes256-gcm96"},
"wrap_info":null,"warnings":null,"auth":null}`

func newValidKey() Key {
	return Key{
		Type: KeyType, Latest: 3, MinDecryption: 1,
		CreatedAtUnix:      map[int]int64{1: 1715803200, 2: 1715803201, 3: 1715803201},
		SupportsEncryption: true, SupportsDecryption: true,
	}
}

// keyJSON returns validKeyJSON with the given data fields replaced. A nil value removes the field.
func keyJSON(t testing.TB, fields map[string]any) string {
	t.Helper()
	var parsed struct {
		Data map[string]any `json:"data"`
	}
	if err := json.Unmarshal([]byte(validKeyJSON), &parsed); err != nil {
		t.Fatal(err)
	}
	for name, value := range fields {
		parsed.Data[name] = value
		if value == nil {
			delete(parsed.Data, name)
		}
	}
	b, err := json.Marshal(parsed)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestReadKey(t *testing.T) {
	for name, c := range map[string]struct {
		fields map[string]any
		edit   func(*Key)
	}{
		"unmodified":      {nil, func(*Key) {}},
		"no soft_deleted": {map[string]any{"soft_deleted": nil}, func(*Key) {}},
		"soft_deleted":    {map[string]any{"soft_deleted": true}, func(k *Key) { k.SoftDeleted = true }},
		"unknown field":   {map[string]any{"extra": []int{1}}, func(*Key) {}},
		"exportable":      {map[string]any{"exportable": true}, func(k *Key) { k.Exportable = true }},
		"backup":          {map[string]any{"allow_plaintext_backup": true}, func(k *Key) { k.AllowPlaintextBackup = true }},
		"deletion":        {map[string]any{"deletion_allowed": true}, func(k *Key) { k.DeletionAllowed = true }},
		"no encryption":   {map[string]any{"supports_encryption": false}, func(k *Key) { k.SupportsEncryption = false }},
		"no decryption":   {map[string]any{"supports_decryption": false}, func(k *Key) { k.SupportsDecryption = false }},
		"convergent": {map[string]any{"derived": true, "convergent_encryption": true},
			func(k *Key) { k.Derived, k.ConvergentEncryption = true, true }},
		"derived":       {map[string]any{"derived": true, "convergent_encryption": false}, func(k *Key) { k.Derived = true }},
		"auto-rotation": {map[string]any{"auto_rotate_period": 3600}, func(k *Key) { k.AutoRotatePeriod = time.Hour }},
		"minimums": {map[string]any{"min_decryption_version": 3, "min_encryption_version": 3,
			"min_available_version": 2, "keys": map[string]any{"3": 7}},
			func(k *Key) {
				k.MinDecryption, k.MinEncryption, k.MinAvailable, k.CreatedAtUnix = 3, 3, 2, map[int]int64{3: 7}
			}},
		"RFC 3339": {map[string]any{"keys": map[string]any{"2": "2024-05-15T20:00:00Z", "3": "2024-05-15T22:00:00.999999999+02:00"}},
			func(k *Key) { k.CreatedAtUnix = map[int]int64{2: 1715803200, 3: 1715803200} }},
		"objects": {map[string]any{"type": "ed25519",
			"keys": map[string]any{"3": map[string]any{"creation_time": "2024-05-15T20:00:00.5Z", "name": "x"}, "2": map[string]any{"creation_time": 5}}},
			func(k *Key) { k.Type = "ed25519"; k.CreatedAtUnix = map[int]int64{3: 1715803200, 2: 5} }},
		"fractions": {map[string]any{"keys": map[string]any{"3": 1715803200.999}},
			func(k *Key) { k.CreatedAtUnix = map[int]int64{3: 1715803200} }},
		"minimum time": {map[string]any{"keys": map[string]any{"3": 1}}, func(k *Key) { k.CreatedAtUnix = map[int]int64{3: 1} }},
		"maximum time": {map[string]any{"keys": map[string]any{"3": maxUnix}}, func(k *Key) { k.CreatedAtUnix = map[int]int64{3: maxUnix} }},
	} {
		t.Run(name, func(t *testing.T) {
			want := newValidKey()
			c.edit(&want)
			got, err := newStubClient(t, 200, keyJSON(t, c.fields)).ReadKey(t.Context())
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("ReadKey: %+v, %v, want %+v", got, err, want)
			}
		})
	}
}

func TestDecodeKeyRejectsInvalidMetadata(t *testing.T) {
	keys := func(v any) map[string]any { return map[string]any{"keys": map[string]any{"3": v}} }
	cases := map[string]struct {
		body, want string
	}{
		"latest 0":           {keyJSON(t, map[string]any{"latest_version": 0}), "data.latest_version"},
		"latest -1":          {keyJSON(t, map[string]any{"latest_version": -1}), "data.latest_version"},
		"latest not listed":  {keyJSON(t, map[string]any{"latest_version": 4}), "data.keys does not list latest_version"},
		"above latest":       {keyJSON(t, map[string]any{"latest_version": 2}), "data.keys lists a version above"},
		"no versions":        {keyJSON(t, map[string]any{"keys": map[string]any{}}), "data.keys does not list latest_version"},
		"decryption":         {keyJSON(t, map[string]any{"min_decryption_version": 4}), "data.min_decryption_version"},
		"encryption":         {keyJSON(t, map[string]any{"min_encryption_version": 4}), "data.min_encryption_version"},
		"available":          {keyJSON(t, map[string]any{"min_available_version": -1}), "data.min_available_version"},
		"latest as text":     {keyJSON(t, map[string]any{"latest_version": "3"}), detailInvalidJSON},
		"latest fraction":    {keyJSON(t, map[string]any{"latest_version": 3.5}), detailInvalidJSON},
		"flag as text":       {keyJSON(t, map[string]any{"exportable": "CANARY"}), detailInvalidJSON},
		"keys as a list":     {keyJSON(t, map[string]any{"keys": []any{1}}), detailKeysNotObject},
		"keys as text":       {keyJSON(t, map[string]any{"keys": "CANARY"}), detailKeysNotObject},
		"version 0":          {keyJSON(t, map[string]any{"keys": map[string]any{"0": 1, "3": 1}}), detailInvalidVersion},
		"version -1":         {keyJSON(t, map[string]any{"keys": map[string]any{"-1": 1, "3": 1}}), detailInvalidVersion},
		"version +1":         {keyJSON(t, map[string]any{"keys": map[string]any{"+1": 1, "3": 1}}), detailInvalidVersion},
		"version 03":         {keyJSON(t, map[string]any{"keys": map[string]any{"03": 1}}), detailInvalidVersion},
		"version with space": {keyJSON(t, map[string]any{"keys": map[string]any{" 3": 1}}), detailInvalidVersion},
		"version too large":  {keyJSON(t, map[string]any{"keys": map[string]any{"2147483648": 1, "3": 1}}), detailInvalidVersion},
		"version as text":    {keyJSON(t, map[string]any{"keys": map[string]any{"CANARY": 1}}), detailInvalidVersion},
		"time 0":             {keyJSON(t, keys(0)), detailTimeOutOfRange},
		"time -1":            {keyJSON(t, keys(-1)), detailTimeOutOfRange},
		"time 0.9":           {keyJSON(t, keys(0.9)), detailTimeOutOfRange},
		"time too late":      {keyJSON(t, keys(maxUnix+1)), detailTimeOutOfRange},
		"time huge":          {keyJSON(t, keys(1e300)), detailTimeOutOfRange},
		"time null":          {keyJSON(t, keys(nil)), detailTimeOutOfRange},
		"time as bool":       {keyJSON(t, keys(true)), detailInvalidTime},
		"time as list":       {keyJSON(t, keys([]any{1})), detailInvalidTime},
		"time as text":       {keyJSON(t, keys("CANARY")), detailInvalidTime},
		"time without zone":  {keyJSON(t, keys("2024-05-15T20:00:00")), detailInvalidTime},
		"time in 1969":       {keyJSON(t, keys("1969-12-31T23:59:59.9Z")), detailTimeOutOfRange},
		"no creation_time":   {keyJSON(t, keys(map[string]any{"name": "CANARY"})), detailInvalidTime},
		"period negative":    {keyJSON(t, map[string]any{"auto_rotate_period": -1}), "data.auto_rotate_period"},
		"period -1h":         {keyJSON(t, map[string]any{"auto_rotate_period": "-1h"}), detailInvalidJSON},
		"period as text":     {keyJSON(t, map[string]any{"auto_rotate_period": "CANARY"}), detailInvalidJSON},
		"period too long":    {keyJSON(t, map[string]any{"auto_rotate_period": int64(1) << 62}), "data.auto_rotate_period"},
		"field null":         {strings.Replace(validKeyJSON, `"latest_version":3`, `"latest_version":null`, 1), "data.latest_version"},
	}
	for _, field := range []string{
		"type", "keys", "latest_version", "min_decryption_version", "min_encryption_version", "min_available_version", "derived", "exportable",
		"allow_plaintext_backup", "deletion_allowed", "supports_encryption", "supports_decryption", "auto_rotate_period",
	} {
		cases["no "+field] = struct{ body, want string }{keyJSON(t, map[string]any{field: nil}), detailMissingField + "data." + field}
	}
	for n := range validKeyJSON {
		cases[fmt.Sprintf("truncated at %d", n)] = struct{ body, want string }{validKeyJSON[:n], detailInvalidJSON}
	}
	for name, c := range cases {
		got, err := DecodeKey([]byte(c.body))
		assertFault(t, err, fault.ResponseInvalid, c.want)
		if strings.HasPrefix(name, "truncated") && !reflect.DeepEqual(got, Key{}) {
			t.Errorf("%s: got key %+v with an error", name, got)
		}
		if t.Failed() {
			t.Fatalf("case %q failed", name)
		}
	}
}

func TestReadUpsertDisabled(t *testing.T) {
	for body, want := range map[string]bool{
		`{"data":{"disable_upsert":true}}`:          true,
		`{"data":{"disable_upsert":false,"x":"y"}}`: false,
	} {
		if got, err := newStubClient(t, 200, body).ReadUpsertDisabled(t.Context()); err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", body, got, err, want)
		}
	}
	for body, want := range map[string]string{
		`{"data":{}}`:                        "data.disable_upsert",
		`{"disable_upsert":true}`:            "data.disable_upsert",
		`{"data":{"disable_upsert":null}}`:   "data.disable_upsert",
		`{"data":{"disable_upsert":"true"}}`: detailInvalidJSON,
		`{"data":{"disable_upsert":1}}`:      detailInvalidJSON,
	} {
		got, err := newStubClient(t, 200, body).ReadUpsertDisabled(t.Context())
		assertFault(t, err, fault.ResponseInvalid, want)
		if got {
			t.Errorf("%s: got true with an error", body)
		}
	}
	_, err := newStubClient(t, 404, `{"errors":[]}`).ReadUpsertDisabled(t.Context())
	assertFault(t, err, fault.KeyMissing, "404")
}

func TestCheckProfile(t *testing.T) {
	if v := newValidKey().CheckProfile(); len(v) != 0 {
		t.Errorf("a valid key has violations: %v", v)
	}
	rotating := newValidKey()
	rotating.AutoRotatePeriod = time.Hour
	if v := rotating.CheckProfile(); len(v) != 0 {
		t.Errorf("an auto-rotating key has violations: %v", v)
	}
	mutabilities := map[string]Mutability{"exportable": Irreversible, "soft_deleted": Reversible}
	for want, edit := range map[string]func(*Key){
		"type is rsa-2048 and must be aes256-gcm96":       func(k *Key) { k.Type = "rsa-2048" },
		"type is another type and must be aes256-gcm96":   func(k *Key) { k.Type = "CANARY" },
		"derived is true and must be false":               func(k *Key) { k.Derived = true },
		"convergent_encryption is true and must be false": func(k *Key) { k.ConvergentEncryption = true },
		"exportable is true and must be false":            func(k *Key) { k.Exportable = true },
		"soft_deleted is true and must be false":          func(k *Key) { k.SoftDeleted = true },
		"supports_encryption is false and must be true":   func(k *Key) { k.SupportsEncryption = false },
		"supports_decryption is false and must be true":   func(k *Key) { k.SupportsDecryption = false },
	} {
		k := newValidKey()
		edit(&k)
		violations := k.CheckProfile()
		if len(violations) != 1 || !strings.HasPrefix(violations[0].String(), want+": ") || violations[0].Fix == "" {
			t.Errorf("violations = %v, want %q with a remedy", violations, want)
			continue
		}
		mutability, known := mutabilities[violations[0].Field]
		if !known {
			mutability = Immutable
		}
		if violations[0].Mutability != mutability || (mutability == Reversible) == strings.HasPrefix(violations[0].Fix, fixNewKey) {
			t.Errorf("%s has mutability %d and remedy %q, want mutability %d", violations[0].Field,
				violations[0].Mutability, violations[0].Fix, mutability)
		}
	}
	if violations := (Key{}).CheckProfile(); len(violations) != 3 {
		t.Errorf("violations of an empty key = %v, want type, supports_encryption and supports_decryption", violations)
	}
}

func TestDisabledSafeguardsOnlyWarn(t *testing.T) {
	if warning := newValidKey().ProfileWarning(); warning != nil {
		t.Errorf("a valid key has the warning %v", warning)
	}
	for field, edit := range map[string]func(*Key){
		"deletion_allowed":       func(k *Key) { k.DeletionAllowed = true },
		"allow_plaintext_backup": func(k *Key) { k.AllowPlaintextBackup = true },
	} {
		k := newValidKey()
		edit(&k)
		if warning := k.ProfileWarning(); warning == nil || !strings.Contains(warning.Summary, field) || warning.NextStep == "" {
			t.Errorf("%s: warning = %v, want the field and a remedy", field, warning)
		}
		if violations := k.BlockingViolations(false); len(violations) != 0 {
			t.Errorf("%s stops Encrypt: %v", field, violations)
		}
	}
}

func FuzzDecodeKey(f *testing.F) {
	f.Add([]byte(validKeyJSON))
	f.Add([]byte(`{"data":{"type":"external-key"}}`))
	f.Add([]byte(keyJSON(f, map[string]any{"keys": map[string]any{"3": "2024-05-15T20:00:00.5Z"}})))
	f.Add([]byte(keyJSON(f, map[string]any{"keys": map[string]any{"3": map[string]any{"creation_time": 1}}})))
	f.Fuzz(func(t *testing.T, response []byte) {
		k, err := DecodeKey(response)
		if err != nil {
			// The length limits show that the error does not quote the response.
			maxLength, expected := map[fault.Cause]int{fault.ResponseInvalid: 300, fault.KeyUnsupported: 400}[fault.CauseOf(err)]
			if !expected || len(err.Error()) > maxLength {
				t.Errorf("unexpected error %q", err)
			}
			return
		}
		if k.Latest < 1 || k.CreatedAtUnix[k.Latest] < 1 || k.MinDecryption > k.Latest || k.MinEncryption > k.Latest || k.AutoRotatePeriod < 0 {
			t.Errorf("accepted %+v", k)
		}
		for v, created := range maps.All(k.CreatedAtUnix) {
			if v < 1 || v > k.Latest || created < 1 || created > maxUnix {
				t.Errorf("accepted version %d created at %d", v, created)
			}
		}
	})
}

func FuzzDecodeUpsert(f *testing.F) {
	f.Add([]byte(`{"data":{"disable_upsert":true}}`))
	f.Add([]byte(`{"data":{"disable_upsert":null}}`))
	f.Fuzz(func(t *testing.T, response []byte) {
		got, err := decodeUpsert(response)
		if got && (err != nil || !strings.Contains(string(response), "true")) {
			t.Errorf("%q decoded as true, error: %v", response, err)
		}
	})
}

// A response that predates the last login comes from a lagging standby or a restored OpenBao. A new
// login distinguishes the two.
func TestReadKeyRetriesStaleResponse(t *testing.T) {
	index := func(value int) string {
		return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"cluster":"c","value":"%d"}`, value))
	}
	source := newTokenSource(1)
	c := newTestClient(t, source, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Vault-Index", index(5))
		if r.Method == http.MethodPost && source.refreshCount() == 0 {
			w.Header().Set("X-Vault-Index", index(9))
		}
		if r.Method == http.MethodPost {
			fmt.Fprint(w, `{"auth":{"client_token":"t"}}`)
			return
		}
		(&fakeTransit{}).serve(w, r)
	})
	logIn := func() {
		if err := c.conn.Post(t.Context(), openbao.Request{Operation: openbao.JWTLogin, Path: "auth/jwt/login"}, new(any)); err != nil {
			t.Error(err)
		}
	}
	logIn()
	source.onRefresh = logIn
	if _, err := c.ReadKey(t.Context()); err != nil || source.refreshCount() != 1 {
		t.Errorf("got error %v after %d refreshes, want success after 1", err, source.refreshCount())
	}
}

func TestDenied(t *testing.T) {
	encrypt, decrypt := canaryMount+"/encrypt/"+canaryKey, canaryMount+"/decrypt/"+canaryKey
	for response, want := range map[string]bool{
		`{"data":{"` + encrypt + `":["update"],"` + decrypt + `":["update"]}}`: false,
		`{"data":{"` + encrypt + `":["root"],"` + decrypt + `":["root"]}}`:     false,
		`{"data":{"` + encrypt + `":["update"],"` + decrypt + `":["deny"]}}`:   true,
		`{"data":{"` + encrypt + `":["read"],"` + decrypt + `":["update"]}}`:   true,
		`{"data":{}}`: false,
		`<html>`:      false,
	} {
		if got := newStubClient(t, 200, response).Denied(t.Context()); got != want {
			t.Errorf("%s: %v, want %v", response, got, want)
		}
	}
	if newStubClient(t, 403, `{"errors":["permission denied"]}`).Denied(t.Context()) {
		t.Error("Denied() = true although the capabilities could not be read")
	}
	_, err := newStubClient(t, 200, `{"data":{"a":["read"],"capabilities":["read"]}}`).Capabilities(t.Context(), []string{"a", "b"})
	assertFault(t, err, fault.ResponseInvalid, detailMissingCapabilities)
}
