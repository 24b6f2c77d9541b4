package setup

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
)

//go:embed templates
var templates embed.FS

// parsedTemplates provides the functions quote and quoteall for YAML values. A template may leave a
// value unquoted only if it is a constant or validation has restricted its syntax.
var parsedTemplates = template.Must(template.New("").Funcs(template.FuncMap{
	// For valid UTF-8, a Go string literal is also a valid YAML string.
	"quote": strconv.Quote,
	"quoteall": func(list []string) string {
		var quoted []string
		for _, text := range list {
			quoted = append(quoted, strconv.Quote(text))
		}
		if len(quoted) == 1 {
			return quoted[0]
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	},
	// indent indents all lines but the first.
	"indent": func(width int, text string) string {
		return strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n"+strings.Repeat(" ", width))
	},
}).ParseFS(templates, "templates/*"))

// templateData is the input to the templates.
type templateData struct {
	*Options
	Instance config.Instance
	// InstanceName is the name of the cluster, with the number of its key after a key migration.
	InstanceName string
	// KeyMigration is true if Instance runs next to an earlier one.
	KeyMigration     bool
	Endpoints        []string // OpenBao addresses
	UsesPrimaryGroup bool
	// UsesTPM is true if the node's client key is in its TPM.
	UsesTPM bool
	// Fingerprint is the value of transit.fingerprint.
	Fingerprint string
	// SocketDirGroup is the socket group as written in tmpfiles.d.
	SocketDirGroup string
	// Stage is the number of the EncryptionConfiguration to render, from 1 to 3, and Rules is its content.
	Stage int
	Rules []encryptionRule
	// IsRemoval is true if the final EncryptionConfiguration omits a staged resource.
	IsRemoval bool
	// Probe is the address for the readiness probe, or nil if there is no fixed address.
	Probe *address
	// ReadDirs are the directories that the static pod reads from.
	ReadDirs []string
	// Pod is the static pod manifest that the Talos patch embeds.
	Pod   string
	Talos talosAPIServer
	// Bundle holds the files that have been generated so far.
	Bundle *bundle.Bundle
}

// address is the host and port that a local client connects to.
type address struct{ Host, Port string }

func (o *Options) newTemplateData() templateData {
	v := templateData{
		Options: o, Endpoints: o.addresses(), UsesPrimaryGroup: o.usesPrimaryGroup(), SocketDirGroup: o.SocketGroup,
		Probe: probeAddress(o.HealthAddress), ReadDirs: []string{o.instance.ConfigDir()},
		Instance: o.instance, InstanceName: o.instanceName(), KeyMigration: o.isKeyMigration(),
	}
	if v.UsesPrimaryGroup {
		v.SocketDirGroup = userName
	}
	for _, path := range o.credentialPaths() {
		if dir := filepath.Dir(path); !slices.Contains(v.ReadDirs, dir) {
			v.ReadDirs = append(v.ReadDirs, dir)
		}
	}
	slices.Sort(v.ReadDirs[1:]) // map iteration order is random
	return v
}

// probeAddress converts a listen address to a local client address, using loopback for a wildcard
// host. It returns nil if the listener is disabled or uses an ephemeral port.
func probeAddress(listen string) *address {
	host, port, err := net.SplitHostPort(listen)
	if err != nil || port == "0" {
		return nil
	}
	switch host {
	case "", "0.0.0.0", "::":
		host = "127.0.0.1"
	}
	return &address{host, port}
}

func renderTemplate(name string, data any) ([]byte, error) {
	var b bytes.Buffer
	if err := parsedTemplates.ExecuteTemplate(&b, name, data); err != nil {
		return nil, fmt.Errorf("rendering %s: %w", name, err)
	}
	return b.Bytes(), nil
}

// marshalYAML encodes v with the indentation of the templates.
func marshalYAML(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(v), encoder.Close())
	return b.Bytes(), err
}
