// Package planfile reads and writes the retirement manifest, a KMSRotationPlan with
// spec.retirement. It imports no Kubernetes packages, because the provider links it. See
// docs/design/evidence.md.
package planfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/api/retirement"
)

const (
	apiVersion = "kms.baokms.io/v1alpha1"
	kind       = "KMSRotationPlan"
)

// Errors that Parse wraps, in addition to retirement.ErrEdited.
var (
	ErrNoRetirement = errors.New("the file contains no " + apiVersion + " " + kind + " with spec.retirement")
	ErrOtherCluster = errors.New("the plan belongs to another cluster")
)

type planSpec struct {
	ProviderName string    `yaml:"providerName"`
	Retirement   yaml.Node `yaml:"retirement"`
}

// Parse returns the validated retirement for a provider name and configuration fingerprint. file is
// YAML or JSON in any formatting. It can contain other objects, but only one retirement for the
// provider.
func Parse(file []byte, providerName, fingerprint string) (*retirement.Retirement, error) {
	specs, err := findRetirements(file)
	if err != nil {
		return nil, err
	}
	var matches []*yaml.Node
	for _, spec := range specs {
		if spec.ProviderName == providerName {
			matches = append(matches, &spec.Retirement)
		}
	}
	switch {
	case len(specs) == 0:
		return nil, ErrNoRetirement
	case len(matches) == 0:
		return nil, fmt.Errorf("%w: it names provider %q, but this node runs %q", ErrOtherCluster, specs[0].ProviderName, providerName)
	case len(matches) > 1:
		return nil, fmt.Errorf("the file contains %d retirements for provider %q", len(matches), providerName)
	}
	r, err := decodeRetirement(matches[0])
	if err != nil {
		return nil, fmt.Errorf("spec.retirement: %w", err)
	}
	if err := r.Validate(providerName); err != nil {
		return nil, err
	}
	if planned := r.Nodes[0].Fingerprint; planned != fingerprint {
		return nil, fmt.Errorf("%w: its configuration fingerprint is %q, but this node has %q", ErrOtherCluster, planned, fingerprint)
	}
	return r, nil
}

// findRetirements returns the spec of every plan in file that has a retirement.
func findRetirements(file []byte) ([]planSpec, error) {
	var specs []planSpec
	decoder := yaml.NewDecoder(bytes.NewReader(file))
	for {
		var object struct {
			APIVersion string    `yaml:"apiVersion"`
			Kind       string    `yaml:"kind"`
			Spec       yaml.Node `yaml:"spec"`
		}
		if err := decoder.Decode(&object); errors.Is(err, io.EOF) {
			return specs, nil
		} else if err != nil {
			return nil, err
		}
		if object.APIVersion != apiVersion || object.Kind != kind {
			continue
		}
		var spec planSpec
		if err := object.Spec.Decode(&spec); err != nil {
			return nil, err
		}
		if !spec.Retirement.IsZero() {
			specs = append(specs, spec)
		}
	}
}

// decodeRetirement rejects any field that a reviewer could read but the digest would not cover.
func decodeRetirement(node *yaml.Node) (*retirement.Retirement, error) {
	if err := prepareForJSON(node); err != nil {
		return nil, err
	}
	var content any
	if err := node.Decode(&content); err != nil {
		return nil, err
	}
	document, err := json.Marshal(content)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.DisallowUnknownFields()
	r := new(retirement.Retirement)
	return r, decoder.Decode(r)
}

// prepareForJSON keeps unquoted timestamps as strings, like kubectl, and rejects syntax with which
// one value can override another.
func prepareForJSON(node *yaml.Node) error {
	switch {
	case node.Kind == yaml.AliasNode || node.Tag == "!!merge":
		return fmt.Errorf("line %d: YAML aliases and merge keys are not supported", node.Line)
	case node.Tag == "!!timestamp":
		node.Tag = "!!str"
	}
	seen := map[string]bool{}
	for i, child := range node.Content {
		if node.Kind == yaml.MappingNode && i%2 == 0 {
			// encoding/json matches field names by Unicode case folding.
			name := strings.ToLower(strings.ToUpper(child.Value))
			if seen[name] {
				return fmt.Errorf("line %d: duplicate field %q", child.Line, child.Value)
			}
			seen[name] = true
		}
		if err := prepareForJSON(child); err != nil {
			return err
		}
	}
	return nil
}
