package framework

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
)

// SaveSnapshot writes a snapshot to file, like `etcdctl snapshot save`.
func (e *Etcd) SaveSnapshot(ctx context.Context, file string) error {
	status, stream, err := sendRequest(ctx, e.client, http.MethodPost, e.Endpoint()+"/v3/maintenance/snapshot", nil, struct{}{})
	if err != nil {
		return fmt.Errorf("requesting an etcd snapshot: %w", err)
	}
	if status != http.StatusOK {
		return fmt.Errorf("etcd returned %d for a snapshot request", status)
	}
	var snapshot []byte
	for decoder := json.NewDecoder(bytes.NewReader(stream)); decoder.More(); {
		var chunk struct{ Result struct{ Blob []byte } }
		if err := decoder.Decode(&chunk); err != nil {
			return fmt.Errorf("decoding an etcd snapshot: %w", err)
		}
		snapshot = append(snapshot, chunk.Result.Blob...)
	}
	return writeFile(file, snapshot)
}

// RestoreSnapshot restarts etcd with the data from a snapshot file. It bumps the revision, as etcd
// recommends for Kubernetes. It requires etcdutl in the directory of the etcd binary.
func (e *Etcd) RestoreSnapshot(ctx context.Context, file string) error {
	bins, err := FindBinaries()
	if err != nil {
		return err
	}
	e.Kill()
	data, peer := filepath.Join(e.options.Dir, "data"), "http://"+loopbackAddress(e.ports[1])
	if err := os.RemoveAll(data); err != nil {
		return err
	}
	restore := exec.CommandContext(ctx, filepath.Join(filepath.Dir(bins.Etcd), "etcdutl"), "snapshot", "restore", file,
		"--data-dir="+data, "--name=node", "--initial-cluster=node="+peer, "--initial-advertise-peer-urls="+peer,
		"--bump-revision=1000000000", "--mark-compacted")
	if out, err := restore.CombinedOutput(); err != nil {
		return fmt.Errorf("restoring an etcd snapshot: %w\n%s", err, out)
	}
	return e.launch(ctx)
}
