package faults

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// checkService returns nil if p's last iteration of the load started after since and succeeded.
func (f *fixture) checkService(p *provider, since time.Time) error {
	f.requireRunning(p)
	if result := p.lastResult.Load(); result != nil && result.start.After(since) {
		return result.err
	}
	return errors.New("no calls have finished")
}

func (f *fixture) waitForService() {
	since := time.Now()
	for _, p := range f.providers {
		poll.UntilSuccess(f.t, p.name+" to serve without faults", func() error { return f.checkService(p, since) })
	}
}

// waitForServiceDuringFaults requires p to work for as long as it can reach the leader.
func (f *fixture) waitForServiceDuringFaults(p *provider) {
	since := time.Now()
	f.retryOnLeader(p.name+" to serve through its route to the leader", func(leader *framework.OpenBao) error {
		if !p.routes[slices.Index(f.cluster.Nodes(), leader)].isUsable() {
			return nil
		}
		return f.checkService(p, since)
	})
}

func (f *fixture) waitForLatestVersion() {
	prefix := fmt.Appendf(nil, "vault:v%d:", f.latestVersion)
	for _, p := range f.providers {
		poll.Until(f.t, p.name+" to encrypt with the latest version", func() bool {
			return slices.ContainsFunc(f.history.listRecords(), func(r record) bool {
				return bytes.HasPrefix(r.plaintext, []byte(p.name)) && bytes.HasPrefix(r.response.Ciphertext, prefix)
			})
		})
	}
}

// verifyHistory checks all key_id values, and the ciphertexts from index firstRecord onward, with a
// new provider that connects directly to the real cluster. It stops the test on a violation.
func (f *fixture) verifyHistory(firstRecord int) {
	files := testenv.ProviderFiles(f.t, f.waitForLeader(), framework.ProviderConfig{})
	oracle, err := framework.StartProvider(f.t.Context(), framework.ProviderOptions{Files: files})
	must.Succeed(f.t, err)
	defer oracle.Kill()
	f.verifyCiphertexts(oracle, f.history.listRecords()[firstRecord:])
	f.verifyKeyIDs(oracle)
	if f.t.Failed() {
		f.t.FailNow()
	}
}

func (f *fixture) verifyCiphertexts(oracle *framework.Provider, records []record) {
	client, err := kms.NewClient(oracle.Files.Socket)
	must.Succeed(f.t, err)
	defer client.Close()
	var lost []string
	for _, r := range records {
		poll.UntilSuccess(f.t, "a new provider to decrypt the ciphertext of "+string(r.plaintext), func() error {
			switch response, err := client.Decrypt(f.t.Context(), "oracle", r.response); {
			case status.Code(err) == codes.InvalidArgument, status.Code(err) == codes.NotFound:
				lost = append(lost, fmt.Sprintf("%s: %v", r.plaintext, err))
			case err != nil:
				return err
			case !bytes.Equal(response.Plaintext, r.plaintext):
				lost = append(lost, fmt.Sprintf("%s: got the plaintext %q", r.plaintext, response.Plaintext))
			}
			return nil
		})
	}
	if len(lost) > 0 {
		f.t.Errorf("%d of %d acknowledged ciphertexts do not decrypt on a new provider; the first is from %s", len(lost), len(records), lost[0])
	}
}

func (f *fixture) verifyKeyIDs(oracle *framework.Provider) {
	versionOf := map[string]int{}
	for _, snapshot := range kmstest.ReadRegistry(f.t, oracle).Snapshots {
		versionOf[snapshot.KeyID] = snapshot.Version
	}
	for _, p := range f.providers {
		var versions []int
		for _, keyID := range f.history.listKeyIDs(p) {
			if version, ok := versionOf[keyID]; ok {
				versions = append(versions, version)
			} else {
				f.t.Errorf("%s returned the key_id %s, which matches no version of the key", p.name, keyID)
			}
		}
		if !slices.IsSorted(versions) {
			f.t.Errorf("the key_id of %s regressed; it used the versions %v", p.name, versions)
		}
	}
}

// verifyCoverage fails a run in which the faults did not reach the providers.
func (f *fixture) verifyCoverage() {
	f.t.Logf("verified %d ciphertexts", len(f.history.listRecords()))
	for _, fault := range networkFaults {
		hits := 0
		for _, p := range f.providers {
			for _, r := range p.routes {
				hits += r.countHits(fault)
			}
		}
		f.t.Logf("%s: %d hits", fault, hits)
		if hits == 0 {
			f.t.Errorf("the fault %q affected no traffic", fault)
		}
	}
	for _, p := range f.providers {
		logins := p.foreignLogins.Load()
		f.t.Logf("%s: %d key_id values, %d logins to the foreign server", p.name, len(f.history.listKeyIDs(p)), logins)
		if logins == 0 {
			f.t.Errorf("%s never tried to log in to the foreign server", p.name)
		}
	}
}
