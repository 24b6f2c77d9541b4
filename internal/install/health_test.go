package install

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/must"
)

// simulatedServer is an idle API server that wrote plaintext before its last reload, as in stage 1.
type simulatedServer struct {
	stage    transition.Stage
	failsKMS bool
}

func (s simulatedServer) findFile(spec *spec) configFile {
	return spec.configFiles[transition.StageFinal-s.stage]
}

// start returns the server's address. It lists cp-2 at peerAddress as the cluster's only pod.
func (s simulatedServer) start(t *testing.T, spec *spec, ca *certtest.CA, peerAddress string) string {
	api := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := object{}
		switch resource := path.Base(r.URL.Path); {
		case resource == "readyz" && s.failsKMS:
			http.Error(w, "[-]kms-providers failed: reason withheld", http.StatusInternalServerError)
			return
		case resource == "secrets":
			w.WriteHeader(http.StatusForbidden)
			return
		case resource == "metrics":
			fmt.Fprintf(w, `process_start_time_seconds 1
apiserver_encryption_config_controller_last_config_info{hash=%q} 1
apiserver_encryption_config_controller_automatic_reload_last_timestamp_seconds{status="success"} 5
apiserver_envelope_encryption_key_id_hash_status_last_timestamp_seconds{key_id_hash=%[1]q,provider_name="new"} 9
apiserver_storage_transformation_operations_total{resource="secrets",status="OK",transformation_type="to_storage"} 3
`, s.findFile(spec).config.Hash())
			return
		case resource == "pods":
			response["items"] = []object{{"metadata": object{"annotations": object{endpointAnnotation: peerAddress}}, "spec": object{"nodeName": "cp-2"}}}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response)
	}))
	api.TLS = &tls.Config{Certificates: []tls.Certificate{ca.Issue(certtest.WithHosts("kubernetes.default.svc")).TLSCertificate()}}
	api.StartTLS()
	t.Cleanup(api.Close)
	return api.Listener.Addr().String()
}

func TestCheckHealthSeparatesThisNodeFromPeers(t *testing.T) {
	s, ca := newTestSpec(), certtest.NewCA()
	s.Files = append(s.Files, bundle.File{Name: bundle.ConfigFile})
	healthy, failing := simulatedServer{stage: transition.StageFinal}, simulatedServer{stage: transition.StageFinal, failsKMS: true}
	planned := observation{cluster: clusterState{peers: []serverState{{name: "cp-2", checksum: s.configFiles[1].checksum()}}}}
	for _, c := range []struct {
		name        string
		local, peer simulatedServer
		// node is the one that the error names, or empty if there is no error.
		node string
	}{
		{"idle after the last stage", healthy, healthy, ""},
		{"peer in stage 2", healthy, simulatedServer{stage: transition.StageEncrypt}, ""},
		{"peer left stage 2 after the planner saw it", healthy, simulatedServer{stage: transition.StageDecrypt}, "cp-2"},
		{"peer fails", healthy, failing, "cp-2"},
		{"both fail", failing, failing, "cp-1"},
		{"previous file is loaded", simulatedServer{stage: transition.StageEncrypt}, healthy, "cp-1"},
	} {
		address := c.local.start(t, s, ca, c.peer.start(t, s, ca, ""))
		config := &rest.Config{Host: "https://" + address, TLSClientConfig: rest.TLSClientConfig{CAData: ca.CertPEM()}}
		i := &installer{spec: s, result: Result{Node: "cp-1"}, apiServer: &apiServer{}, local: must.Value(newServer(config, "cp-1", address))}
		err := i.checkHealth(t.Context(), []report.Check{{Result: report.Pass}}, planned)
		_, isPeer := errors.AsType[peerError](err)
		if (err == nil) != (c.node == "") || isPeer != (c.node == "cp-2") || err != nil && !strings.Contains(err.Error(), c.node) {
			t.Errorf("%s: checkHealth() = %v, want a fault on %q", c.name, err, c.node)
		}
	}
}
