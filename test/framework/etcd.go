package framework

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
)

// EtcdOptions configures StartEtcd.
type EtcdOptions struct {
	// Dir stores the data and the log. It is created if necessary.
	Dir string
	// CA, if set, enables TLS and requires client certificates issued by this CA.
	CA *CA
	// QuotaBytes limits the database size. Zero selects etcd's default.
	QuotaBytes int64
}

// Etcd is a single etcd server on loopback. Methods that start or stop the server must not run
// concurrently with other methods.
type Etcd struct {
	*Process
	options  EtcdOptions
	ports    []int
	client   *http.Client
	tlsFlags []string
}

// StartEtcd starts etcd and waits until it is healthy. It disables fsync, because the data only has
// to survive process termination, not a power loss.
func StartEtcd(ctx context.Context, o EtcdOptions) (*Etcd, error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating etcd's directory: %w", err)
	}
	e := &Etcd{options: o, client: http.DefaultClient}
	if o.CA != nil {
		pair, err := o.CA.issueServerCert("etcd")
		if err != nil {
			return nil, err
		}
		certificate, err := tls.LoadX509KeyPair(pair.CertFile, pair.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("reading etcd's certificate: %w", err)
		}
		e.client = newHTTPClient(o.CA, "", certificate)
		e.tlsFlags = []string{
			"--cert-file=" + pair.CertFile, "--key-file=" + pair.KeyFile,
			"--trusted-ca-file=" + o.CA.CertFile(), "--client-cert-auth",
		}
	}
	if err := withPorts(2, func(ports []int) error { e.ports = ports; return e.launch(ctx) }); err != nil {
		return nil, err
	}
	return e, nil
}

func (e *Etcd) launch(ctx context.Context) error {
	bins, err := FindBinaries()
	if err != nil {
		return err
	}
	peer := "http://" + loopbackAddress(e.ports[1])
	p, err := startProcess(command{
		name: "etcd", path: bins.Etcd, logFile: filepath.Join(e.options.Dir, "etcd.log"),
		args: append([]string{
			"--name=node", "--data-dir=" + filepath.Join(e.options.Dir, "data"),
			"--listen-client-urls=" + e.Endpoint(), "--advertise-client-urls=" + e.Endpoint(),
			"--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer, "--initial-cluster=node=" + peer,
			"--unsafe-no-fsync", "--log-level=warn", fmt.Sprintf("--quota-backend-bytes=%d", e.options.QuotaBytes),
		}, e.tlsFlags...),
	})
	if err != nil {
		return err
	}
	e.Process = p
	err = waitUntil(ctx, p, "etcd is healthy", func(ctx context.Context) error {
		var health struct {
			Health string `json:"health"`
		}
		if err := e.callGateway(ctx, http.MethodGet, "/health", nil, &health); err != nil {
			return err
		}
		if health.Health != "true" {
			return fmt.Errorf("etcd reports health %q", health.Health)
		}
		return nil
	})
	if err != nil {
		p.Kill()
	}
	return err
}

// Restart stops etcd if it is running and starts it with the same port and data.
func (e *Etcd) Restart(ctx context.Context) error {
	if err := e.Stop(); err != nil {
		return err
	}
	return e.launch(ctx)
}

// Endpoint returns the client URL, such as http://127.0.0.1:PORT. It is stable across restarts.
func (e *Etcd) Endpoint() string {
	if e.tlsFlags != nil {
		return "https://" + loopbackAddress(e.ports[0])
	}
	return "http://" + loopbackAddress(e.ports[0])
}

// keyValue is an entry in etcd's JSON gateway API. Both fields are encoded in base64.
type keyValue struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
}

// Get returns the raw value of a key, such as /registry/secrets/NAMESPACE/NAME. It fails if the key
// does not exist.
func (e *Etcd) Get(ctx context.Context, key string) ([]byte, error) {
	var response struct {
		KVs []keyValue `json:"kvs"`
	}
	if err := e.callGateway(ctx, http.MethodPost, "/v3/kv/range", keyValue{Key: []byte(key)}, &response); err != nil {
		return nil, err
	}
	if len(response.KVs) != 1 {
		return nil, fmt.Errorf("etcd has no key %s", key)
	}
	return response.KVs[0].Value, nil
}

// Put stores a raw value.
func (e *Etcd) Put(ctx context.Context, key string, value []byte) error {
	return e.callGateway(ctx, http.MethodPost, "/v3/kv/put", keyValue{[]byte(key), value}, nil)
}

// EtcdStatus is the state of an etcd member.
type EtcdStatus struct {
	// Size is the database size in bytes, including free pages.
	Size int64 `json:"dbSize,string"`
	// Errors includes the active alarms.
	Errors []string `json:"errors"`
}

// Status returns the state of the member.
func (e *Etcd) Status(ctx context.Context) (status EtcdStatus, err error) {
	err = e.callGateway(ctx, http.MethodPost, "/v3/maintenance/status", struct{}{}, &status)
	return status, err
}

// Keys lists the keys with a prefix, in order.
func (e *Etcd) Keys(ctx context.Context, prefix string) ([]string, error) {
	end := []byte(prefix)
	if len(end) == 0 || end[len(end)-1] == 0xff {
		return nil, errors.New("listing etcd's keys: the prefix must not be empty or end with byte 255")
	}
	end[len(end)-1]++
	in := struct {
		Key      []byte `json:"key"`
		End      []byte `json:"range_end"`
		KeysOnly bool   `json:"keys_only"`
	}{[]byte(prefix), end, true}
	var response struct {
		KVs []keyValue `json:"kvs"`
	}
	if err := e.callGateway(ctx, http.MethodPost, "/v3/kv/range", in, &response); err != nil {
		return nil, err
	}
	keys := make([]string, 0, len(response.KVs))
	for _, kv := range response.KVs {
		keys = append(keys, string(kv.Key))
	}
	return keys, nil
}

// Compact discards all older revisions. The API server normally does this within ten minutes.
func (e *Etcd) Compact(ctx context.Context) error {
	var response struct {
		Header struct {
			Revision string `json:"revision"`
		} `json:"header"`
	}
	if err := e.callGateway(ctx, http.MethodPost, "/v3/kv/range", keyValue{Key: []byte("none")}, &response); err != nil {
		return err
	}
	return e.callGateway(ctx, http.MethodPost, "/v3/kv/compaction",
		map[string]any{"revision": response.Header.Revision, "physical": true}, nil)
}

func (e *Etcd) callGateway(ctx context.Context, method, path string, in, out any) error {
	status, raw, err := sendRequest(ctx, e.client, method, e.Endpoint()+path, nil, in)
	if err != nil {
		return fmt.Errorf("calling etcd: %w", err)
	}
	if status != http.StatusOK {
		return fmt.Errorf("etcd returned %d for %s", status, path)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return fmt.Errorf("decoding etcd's response: %w", err)
	}
	return nil
}
