package framework

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
)

// renderServerConfig returns the server's JSON configuration.
func (b *OpenBao) renderServerConfig(tls CertFiles) ([]byte, error) {
	ports := b.ports
	raft := map[string]any{
		"path":    filepath.Join(b.options.Dir, "data"),
		"node_id": b.nodeID,
		// A multiplier of 1 gives the fastest elections. OpenBao's default is 5.
		"performance_multiplier": strconv.Itoa(cmp.Or(b.options.raftMultiplier, 1)),
	}
	if b.options.raftMultiplier > 0 {
		// Promote new servers to voters quickly. The default reconcile interval is 10 seconds.
		raft["autopilot_reconcile_interval"], raft["autopilot_update_interval"] = "200ms", "200ms"
	}
	listener := map[string]any{
		"address":         loopbackAddress(ports[0]),
		"cluster_address": loopbackAddress(ports[1]),
		"tls_cert_file":   tls.CertFile,
		"tls_key_file":    tls.KeyFile,
	}
	if b.options.clientCAFile != "" {
		listener["tls_require_and_verify_client_cert"], listener["tls_client_ca_file"] = true, b.options.clientCAFile
	}
	maps.Copy(listener, b.options.listener)
	config := map[string]any{
		"storage":      map[string]any{"raft": raft},
		"listener":     []any{map[string]any{"tcp": listener}},
		"api_addr":     "https://" + loopbackAddress(ports[0]),
		"cluster_addr": "https://" + loopbackAddress(ports[1]),
		"log_level":    "info",
	}
	if len(b.options.SealKeys) > 0 {
		config["seal"] = []any{map[string]any{"static": renderStaticSeal(b.options.SealKeys)}}
	}
	if UsesVault() {
		// Vault requires an explicit choice with Raft storage.
		config["disable_mlock"] = true
	} else {
		// By default, audit devices can only be declared in the configuration file.
		config["unsafe_allow_api_audit_creation"] = true
	}
	raw, err := json.MarshalIndent(config, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encoding the configuration of OpenBao: %w", err)
	}
	return raw, nil
}

func renderStaticSeal(ids []string) map[string]string {
	seal := map[string]string{}
	for i, setting := range []string{"current_key", "previous_key"}[:len(ids)] {
		seal[setting+"_id"], seal[setting] = ids[i], fmt.Sprintf("%x", sha256.Sum256([]byte(ids[i])))
	}
	return seal
}

// serverCommand returns the OpenBao server command. It clears the OpenBao environment variables
// that the developer may have set.
func serverCommand(binary, configFile string) command {
	return command{
		name: "openbao",
		path: binary,
		args: []string{"server", "-config=" + configFile},
		env:  []string{"BAO_ADDR=", "BAO_TOKEN=", "VAULT_ADDR=", "VAULT_TOKEN=", "BAO_API_ADDR=", "BAO_CLUSTER_ADDR="},
	}
}
