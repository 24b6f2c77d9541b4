package planfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Metadata is the part of a plan's metadata that belongs in Git.
type Metadata struct {
	Name        string            `json:"name"`
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// comments explains the fields to a reviewer. The comments contain no values, because the digest
// does not cover them.
var comments = map[string]string{
	".spec.retirement": `Generated; do not edit. Merging this section approves the removal of old key
versions. Afterward, run this command as root on one node at a time:
  bao-kms-provider retire-versions --apply --plan FILE
For nodes marked inMemory, set state.retiredBefore to beforeVersion instead.`,
	".spec.retirement.beforeVersion": "The nodes stop decrypting with all Transit key versions below this one.",
	".spec.retirement.backups":       "Why no backup needs those versions. Only the reviewer can confirm this.",
	".spec.retirement.scans": `The key versions that stored objects (live) and their older revisions (retained)
need. Confirm that there is one scan for each etcd cluster of the API servers.`,
	".spec.retirement.nodes": `Each node applies the change only if its registry still has stateHash, and only
if the result has nextStateHash.`,
	".spec.retirement.digest": "Detects edits to this section. Comments and formatting do not affect it.",
}

// Render returns a commented KMSRotationPlan manifest. spec is encoded by its JSON tags, and its
// fields keep their order.
func Render(metadata Metadata, spec any) ([]byte, error) {
	document, err := json.Marshal(map[string]any{"apiVersion": apiVersion, "kind": kind, "metadata": metadata, "spec": spec})
	if err != nil {
		return nil, fmt.Errorf("encoding the plan: %w", err)
	}
	var root yaml.Node
	if err := yaml.Unmarshal(document, &root); err != nil {
		return nil, fmt.Errorf("converting the plan to YAML: %w", err)
	}
	var file bytes.Buffer
	encoder := yaml.NewEncoder(&file)
	encoder.SetIndent(2)
	if err := errors.Join(formatNode(&root, ""), encoder.Encode(&root), encoder.Close()); err != nil {
		return nil, fmt.Errorf("formatting the plan: %w", err)
	}
	return file.Bytes(), nil
}

// formatNode replaces JSON syntax with block style and adds the comments.
func formatNode(node *yaml.Node, path string) error {
	if node.Tag == "!!str" {
		// Encode quotes strings such as "yes", which kubectl would read as a Boolean.
		return node.Encode(node.Value)
	}
	if !strings.HasSuffix(path, ".removedVersions") {
		node.Style = 0
	}
	for i, child := range node.Content {
		childPath := path
		if node.Kind == yaml.MappingNode && i%2 == 1 {
			key := node.Content[i-1]
			childPath += "." + key.Value
			key.HeadComment = comments[childPath]
		}
		if err := formatNode(child, childPath); err != nil {
			return err
		}
	}
	return nil
}
