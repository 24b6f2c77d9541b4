package faults

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// templateKey is an exportable key on the foreign server that supplies the foreign key material.
const templateKey = "template"

// clusterFaults preserve the quorum, so that the key can be rotated. Each sets repairCluster.
var clusterFaults = []step{
	{description: "kill the leader", run: func(f *fixture) { f.killServer(f.waitForLeader()) }},
	{description: "kill a standby", run: func(f *fixture) { f.killServer(f.findStandby()) }},
	{description: "freeze the leader", run: (*fixture).freezeLeader},
	{description: "remove a peer", run: (*fixture).removePeer},
	{description: "remove a peer and change the leader", run: func(f *fixture) {
		f.removePeer()
		f.retryOnLeader("the leader to step down", func(leader *framework.OpenBao) error { return leader.StepDown(f.t.Context()) })
	}},
	{description: "revoke all tokens", run: (*fixture).revokeTokens},
}

func (f *fixture) startServers() {
	f.cluster = testenv.OpenBaoCluster(f.t, framework.OpenBaoOptions{NoAudit: true})
	own := f.cluster.Nodes()[0]
	f.foreign = testenv.OpenBao(f.t, framework.OpenBaoOptions{CA: own.CA(), NoAudit: true})
	must.Succeed(f.t, f.foreign.TrustIssuers(f.t.Context(), own.Issuer()))
	must.Succeed(f.t, f.foreign.CreateKey(f.t.Context(), templateKey, map[string]any{"exportable": true, "allow_plaintext_backup": true}))
	f.latestVersion = 1
	f.imitateKey()
}

func (f *fixture) waitForLeader() *framework.OpenBao {
	leader, err := f.cluster.Leader(f.t.Context())
	must.Succeed(f.t, err)
	return leader
}

func (f *fixture) findStandby() *framework.OpenBao {
	nodes := f.cluster.Nodes()
	return nodes[(slices.Index(nodes, f.waitForLeader())+1)%len(nodes)]
}

// retryOnLeader repeats an administrative request, which an election can interrupt at any time.
func (f *fixture) retryOnLeader(description string, request func(leader *framework.OpenBao) error) {
	poll.UntilSuccess(f.t, description, func() error { return request(f.waitForLeader()) })
}

func (f *fixture) readFromLeader(path string, response any) {
	f.retryOnLeader("a read of "+path, func(leader *framework.OpenBao) error {
		return leader.Root().Do(f.t.Context(), http.MethodGet, path, nil, response)
	})
}

func (f *fixture) killServer(server *framework.OpenBao) {
	server.Kill()
	f.repairCluster = func() { must.Succeed(f.t, server.Restart(f.t.Context())) }
}

// freezeLeader cuts the leader off from its peers and clients. When it resumes, it briefly acts as
// the leader with outdated data.
func (f *fixture) freezeLeader() {
	pid := f.waitForLeader().Pid()
	must.Succeed(f.t, syscall.Kill(pid, syscall.SIGSTOP))
	resume := sync.OnceFunc(func() { must.Succeed(f.t, syscall.Kill(pid, syscall.SIGCONT)) })
	f.t.Cleanup(resume)
	f.repairCluster = resume
}

func (f *fixture) removePeer() {
	peer := f.findStandby()
	poll.UntilSuccess(f.t, "the removal of a peer", func() error { return f.cluster.RemovePeer(f.t.Context(), peer) })
	f.repairCluster = func() { must.Succeed(f.t, f.cluster.RejoinPeer(f.t.Context(), peer)) }
}

func (f *fixture) revokeTokens() {
	f.retryOnLeader("the revocation of all tokens", func(leader *framework.OpenBao) error {
		_, err := leader.RevokeLogins(f.t.Context())
		return err
	})
	f.repairCluster = func() {}
}

func (f *fixture) rotateKey() {
	previous := f.latestVersion
	f.retryOnLeader("a rotation", func(leader *framework.OpenBao) (err error) {
		f.latestVersion, err = leader.Rotate(f.t.Context(), leader.Key())
		return err
	})
	for range f.latestVersion - previous { // a failed attempt may also have created a version
		_, err := f.foreign.Rotate(f.t.Context(), templateKey)
		must.Succeed(f.t, err)
	}
	f.imitateKey()
}

// imitateKey gives the foreign key the creation times of the real key, so that both yield the same
// key_id values. Restoring an edited backup is the only way to set creation times.
func (f *fixture) imitateKey() {
	const mount, key = framework.DefaultMount, framework.DefaultKey
	var own, imitation struct {
		Data struct{ Keys map[string]int64 }
	}
	f.readFromLeader(mount+"/keys/"+key, &own)

	ctx, client := f.t.Context(), f.foreign.Root()
	var response struct{ Data struct{ Backup []byte } }
	must.Succeed(f.t, client.Do(ctx, http.MethodGet, mount+"/backup/"+templateKey, nil, &response))
	var backup map[string]map[string]any
	must.Succeed(f.t, json.Unmarshal(response.Data.Backup, &backup))
	policy := backup["policy"]
	policy["exportable"], policy["allow_plaintext_backup"] = false, false
	for version, entry := range policy["keys"].(map[string]any) {
		created := own.Data.Keys[version]
		maps.Copy(entry.(map[string]any), map[string]any{"creation_time": created, "time": time.Unix(created, 0)})
	}
	edited, err := json.Marshal(backup)
	must.Succeed(f.t, err)
	must.Succeed(f.t, client.Do(ctx, http.MethodPost, mount+"/restore/"+key, map[string]any{"backup": edited, "force": true}, nil))

	must.Succeed(f.t, client.Do(ctx, http.MethodGet, mount+"/keys/"+key, nil, &imitation))
	if !maps.Equal(imitation.Data.Keys, own.Data.Keys) {
		f.t.Fatalf("the foreign key has creation times %v, want %v", imitation.Data.Keys, own.Data.Keys)
	}
}
