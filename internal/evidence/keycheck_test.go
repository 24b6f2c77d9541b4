package evidence

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/must"
)

// The test vector from docs/design/identity.md, for key version 3.
const (
	configuration = `
configVersion: v1alpha1
server: {socketGroup: root}
openbao: {address: "https://bao.example:8200", caCertFile: /ca.pem, tlsServerName: bao.example, instanceId: bao-prod-a}
auth: {method: jwt, jwt: {mountPath: auth/jwt, role: kms, jwtFile: /jwt}}
transit:
  mountPath: transit
  keyName: workload-a
  keyIdScope: {providerName: openbao-kms-workload-a, clusterId: workload-a, transitMountId: transit-prod-primary, keyLineageId: 01HXEXAMPLEKEYLINEAGEID}
`
	v3KeyIDHash = "qCXYChOIPSWs7scJIduEDiNOYvEUJtFS1Rsbz1eAWY4"
)

// writeFiles writes each content to a temporary file and returns the paths.
func writeFiles(t *testing.T, contents ...string) []string {
	var paths []string
	for _, c := range contents {
		path := filepath.Join(t.TempDir(), "file")
		must.Value(0, os.WriteFile(path, []byte(c), 0o600))
		paths = append(paths, path)
	}
	return paths
}

func TestCompareKey(t *testing.T) {
	const (
		key = `{"data": {"latest_version": 3, "min_available_version": 0, "min_decryption_version": 0,
			"keys": {"1": 1715700000, "2": 1715800000, "3": "2024-05-15T20:00:00.5Z"}}}`
		recreated = `{"data": {"latest_version": 3, "min_available_version": 0, "min_decryption_version": 0, "keys": {"3": 1715803201}}}`
		restored  = `{"data": {"latest_version": 2, "min_available_version": 0, "min_decryption_version": 0,
			"keys": {"1": 1715700000, "2": 1715800000}}}`
		raised  = `{"data": {"latest_version": 4, "min_available_version": 0, "min_decryption_version": 4, "keys": {"4": 1715803300}}}`
		trimmed = `{"data": {"latest_version": 4, "min_available_version": 4, "min_decryption_version": 4, "keys": {"4": 1715803300}}}`
	)
	nodeReport := string(must.Value(os.ReadFile("../../api/report/testdata/node-healthy.json")))
	live := KeyUsage{ScanNeed: retirement.ScanNeed{ProviderName: "kms-a", KeyIDHash: v3KeyIDHash,
		TransitVersion: 3, Resource: "secrets", Live: 2, Retained: 1}}
	retained := live
	retained.Live = 0
	reported := live
	reported.KeyIDHash, reported.TransitVersion = strings.Repeat("A", 43), 1
	for name, c := range map[string]struct {
		need   KeyUsage
		others []OtherUsage
		files  []string
		want   report.Result
		reason string
	}{
		"versions-only":  {live, nil, []string{key}, report.Pass, ""},
		"matching-key":   {live, nil, []string{key, configuration}, report.Pass, ""},
		"other-provider": {live, []OtherUsage{otherUsage("aescbc", "things", 1, 0)}, []string{key, configuration}, report.Unknown, ""},
		"recreated":      {live, nil, []string{configuration, recreated}, report.Fail, KeyReplaced},
		"restored":       {live, nil, []string{restored}, report.Fail, KeyMissing},
		"forbidden":      {live, nil, []string{raised}, report.Fail, KeyForbidden},
		"trimmed":        {live, nil, []string{trimmed}, report.Fail, KeyTrimmed},
		"old-revision":   {retained, nil, []string{trimmed}, report.Unknown, KeyTrimmed},
		"node-report":    {reported, nil, []string{nodeReport}, report.Fail, KeyForbidden},
		"retired":        {reported, nil, []string{key, nodeReport}, report.Fail, KeyRetired},
		"unknown":        {live, []OtherUsage{otherUsage(Unknown, "things", 1, 0)}, []string{key, configuration}, report.Unknown, ""},
	} {
		k, err := ReadTransitKey(writeFiles(t, c.files...))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		e := Evidence{KeyUsage: []KeyUsage{c.need}, OtherUsage: c.others}
		e.CompareKey(k)
		reason := ""
		for _, problem := range e.KeyCheck.Problems {
			reason += problem.Reason
		}
		if e.KeyCheck.Result != c.want || reason != c.reason {
			t.Errorf("%s: %+v, want %s with reason %q", name, *e.KeyCheck, c.want, c.reason)
		}
		goldentest.Check(t, "testdata/keycheck-"+name+".txt", e.Text())
	}
}

func TestReadTransitKeyRejectsInvalidInput(t *testing.T) {
	for name, c := range map[string]struct{ content, want string }{
		"table output":             {"Key    Value\n---    -----", errUnrecognizedKeyFile.Error()},
		"configuration only":       {configuration, errNoKeyVersions.Error()},
		"incomplete configuration": {"transit: {keyName: a}", "transit.keyIdScope.clusterId"},
		"incomplete report":        {`{"apiVersion": "report.baokms/v1", "kind": "NodeReport"}`, "report"},
	} {
		if _, err := ReadTransitKey(writeFiles(t, c.content)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	if k, err := ReadTransitKey(nil); k != nil || err != nil {
		t.Errorf("ReadTransitKey(nil) = %v, %v; want nil, nil", k, err)
	}
}

func TestOnlyCompleteDecryptionReportsDecryptable(t *testing.T) {
	for name, c := range map[string]struct {
		evidence Evidence
		method   string
		want     bool
	}{
		"decryption":          {Evidence{}, MethodDecryption, true},
		"metadata":            {Evidence{}, MethodMetadata, false},
		"incomplete source":   {Evidence{Source: Source{Incomplete: "the hash is missing"}}, MethodDecryption, false},
		"unrecognized prefix": {Evidence{OutsidePrefix: OutsidePrefix{OtherProvider: 1}}, MethodDecryption, false},
	} {
		e := c.evidence
		e.KeyUsage = []KeyUsage{{ScanNeed: retirement.ScanNeed{KeyIDHash: v3KeyIDHash, Live: 1}}}
		e.setKeyCheck(c.method, "", nil)
		if got := strings.Contains(e.Text(), "decryptable"); got != c.want {
			t.Errorf("%s: decryptable is %t, want %t", name, got, c.want)
		}
	}
}
