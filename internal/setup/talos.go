package setup

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

const talosAPIServerKind = "KubeAPIServerConfig"

// talosAPIServerFields maps the fields of KubeAPIServerConfig to those of cluster.apiServer.
var talosAPIServerFields = map[string]string{
	"image": "image", "extraArgs": "extraArgs", "env": "env", "resources": "resources", "certExtraSANs": "certSANs",
}

// talosAPIServer describes the KubeAPIServerConfig document of a machine configuration. That
// document cannot mount volumes and conflicts with cluster.apiServer, which can. The generated patch
// therefore deletes it and moves its settings.
type talosAPIServer struct {
	// HasDocument is false for a configuration that was generated before Talos 1.14.
	HasDocument bool
	// Settings is YAML for cluster.apiServer.
	Settings string
	Port     int
	// excerpt is an equivalent input for later runs, without the cluster's keys.
	excerpt []byte
}

// checkTalos validates the Talos flags and returns the API server settings to preserve.
func (p flagProblems) checkTalos(o *Options) talosAPIServer {
	switch {
	case o.MigrateFrom == "" && !o.NewCluster && o.saved.groups == nil: // a later run may have dropped the file
		p.add("migrate-from", "is required because Talos already encrypts Secrets with its own key",
			"specify a copy of "+talosEncryptionPath+", or --new-cluster if the cluster has never been bootstrapped")
	case o.MigrateFrom != "" && o.NewCluster:
		p.add("new-cluster", "cannot be combined with --migrate-from", "specify --new-cluster=false")
	}
	for flag, path := range o.credentialPaths() {
		if !strings.HasPrefix(path, "/etc/") {
			p.add(flag, "is outside /etc, where the Talos patch creates files", "use a path in "+o.instance.ConfigDir())
		}
	}
	const fix = "use the machine configuration of a control-plane node, such as controlplane.yaml"
	content, text := o.readInput(o.TalosConfig)
	if text != "" {
		p.add("talos-config", "refers to a file that "+text, fix)
	}
	documents, err := parseTalosDocuments(content)
	if err != nil || !isTalosControlPlane(documents) {
		p.add("talos-config", "is not a control-plane machine configuration", fix)
	}
	apiServer, err := convertTalosAPIServer(documents)
	if err != nil {
		p.add("talos-config", err.Error(), "see the limitations in "+docsURL+"install/talos.md")
	}
	return apiServer
}

func isTalosControlPlane(documents map[string]*yaml.Node) bool {
	var main struct{ Machine struct{ Type string } }
	return documents[""] != nil && documents[""].Decode(&main) == nil && (main.Machine.Type == "controlplane" || main.Machine.Type == "init")
}

// parseTalosDocuments returns the documents by kind. The main document has no kind.
func parseTalosDocuments(content []byte) (map[string]*yaml.Node, error) {
	documents := map[string]*yaml.Node{}
	decoder := yaml.NewDecoder(bytes.NewReader(content))
	for {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		var fields map[string]any
		if err := document.Decode(&fields); err != nil { // rejects recursive aliases
			return nil, err
		}
		if kind, _ := fields["kind"].(string); len(fields) > 0 {
			documents[kind] = encryptionconfig.ExpandAliases(&document)
		}
	}
}

// convertTalosAPIServer fails instead of dropping a setting. Its errors never quote a value.
func convertTalosAPIServer(documents map[string]*yaml.Node) (talosAPIServer, error) {
	document := documents[talosAPIServerKind]
	result := talosAPIServer{HasDocument: document != nil, excerpt: []byte("machine: {type: controlplane}\n")}
	if document == nil {
		return result, nil
	}
	var authentication struct{ Configuration struct{ JWT []any } }
	if d := documents["KubeAuthenticationConfig"]; d != nil && (d.Decode(&authentication) != nil || len(authentication.Configuration.JWT) > 0) {
		return result, errors.New("has JWT authenticators in KubeAuthenticationConfig, which the patched API server would ignore")
	}
	var source struct {
		APIPort int                  `yaml:"apiPort"`
		Fields  map[string]yaml.Node `yaml:",inline"`
	}
	if document.Decode(&source) != nil {
		return result, errors.New("has an invalid " + talosAPIServerKind)
	}
	moved := map[string]yaml.Node{}
	for _, field := range slices.Sorted(maps.Keys(source.Fields)) {
		if target, ok := talosAPIServerFields[field]; ok {
			moved[target] = source.Fields[field]
		} else if !slices.Contains([]string{"apiVersion", "kind", "startupProbes"}, field) {
			return result, errors.New("sets " + talosAPIServerKind + "." + field + ", which init cannot move to cluster.apiServer")
		}
	}
	if _, ok := moved["image"]; !ok {
		return result, errors.New("has no image in " + talosAPIServerKind)
	}
	converted, err := marshalYAML(moved)
	if err != nil {
		return result, err
	}
	original, err := marshalYAML(document)
	result.Settings, result.Port = string(converted), source.APIPort
	result.excerpt = slices.Concat(result.excerpt, []byte("---\n"), original)
	return result, err
}
