package install

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/evidence"
)

// Stage identifies the EncryptionConfiguration that an API server uses.
type Stage int

// The stages of an installation. API servers in adjacent stages can read each other's writes.
const (
	StageOriginal Stage = iota
	StageDecrypt
	StageEncrypt
	StageFinal
)

// Description returns a sentence such as "Stage 2 of 3: the API server encrypts new data."
func (s Stage) Description() string {
	return fmt.Sprintf("Stage %d of %d: the API server %s.", s, StageFinal, [...]string{
		StageOriginal: "does not use this provider",
		StageDecrypt:  "can decrypt with this provider, but does not encrypt with it",
		StageEncrypt:  "encrypts new data",
		StageFinal:    "reads only data that this provider encrypted",
	}[s])
}

var stageFiles = map[Stage]string{StageDecrypt: bundle.PrepareFile, StageEncrypt: bundle.EncryptFile, StageFinal: bundle.FinalFile}

// spec is a bundle with the values that the installer derives from its files.
type spec struct {
	*bundle.Bundle
	settings    settings
	finalConfig *encryptionconfig.Config
	// providerNames holds this provider's name in each resource group.
	providerNames          []string
	socketPath, configPath string // configPath is that of the EncryptionConfiguration
}

func newSpec(b *bundle.Bundle) (*spec, error) {
	kubeadmFile, final := b.File(bundle.KubeadmFile), b.File(bundle.FinalFile)
	if b.Platform != bundle.Systemd && b.Platform != bundle.StaticPod || kubeadmFile == nil {
		return nil, refuse("the bundle is for %s, but install supports only kubeadm; follow that platform's guide in docs/install", b.Platform)
	}
	s := &spec{Bundle: b, configPath: final.Target}
	var settingsErr, configErr error
	s.settings, settingsErr = parseSettings(kubeadmFile.Content)
	s.finalConfig, configErr = encryptionconfig.Parse(final.Content)
	if err := errors.Join(settingsErr, configErr); err != nil {
		return nil, fmt.Errorf("%w: %w", bundle.ErrInvalid, err)
	}
	for _, rule := range s.finalConfig.Rules {
		if writer := rule.Providers[0]; writer.IsKMS() {
			s.providerNames = append(s.providerNames, writer.Name)
			s.socketPath = writer.SocketPath
		}
	}
	hasSystemFiles := b.File(bundle.SysusersFile) != nil && b.File(bundle.TmpfilesFile) != nil
	if s.socketPath == "" || !hasSystemFiles || len(b.FilesWithRole(bundle.RoleService)) != 1 {
		return nil, fmt.Errorf("%w: it does not define a provider", bundle.ErrInvalid)
	}
	return s, nil
}

func (s *spec) serviceFile() bundle.File { return s.FilesWithRole(bundle.RoleService)[0] }

// findStage returns the stage whose EncryptionConfiguration has the given checksum. An empty
// checksum stands for an API server without one.
func (s *spec) findStage(checksum string) (stage Stage, found bool) {
	for stage, name := range stageFiles {
		if checksum == bundle.Checksum(s.File(name).Content) {
			return stage, true
		}
	}
	return StageOriginal, checksum == s.MigrateFromSHA256
}

// findLaggingPeers returns the peers that must change their stage before this node can move between
// two adjacent stages.
func (s *spec) findLaggingPeers(from, to Stage, peers []serverState) (names []string, err error) {
	for _, peer := range peers {
		stage, found := s.findStage(peer.checksum)
		if !found {
			return nil, refuse("the EncryptionConfiguration of the API server on %s does not match this bundle; "+
				"use bundles from the same init directory on all nodes", peer.name)
		}
		if to > from && stage < from || to < from && stage > from {
			names = append(names, peer.name)
		}
	}
	return names, nil
}

// checkSameKeys detects providers that have the same configuration but different keys, for example
// because an address resolves to another OpenBao on one node.
func checkSameKeys(local serverState, peers []serverState) error {
	for _, peer := range peers {
		if !slices.Equal(local.keyIDHashes, peer.keyIDHashes) {
			return refuse("the API servers on %s and %s report different keys; wait for a pending key rotation to finish, "+
				"or run 'bao-kms-provider doctor' on both nodes", local.name, peer.name)
		}
	}
	return nil
}

// countUnreadable returns the number of live objects, by resource, that an API server could not read
// in StageFinal or StageOriginal. The scan must have a verdict for the final configuration.
func (s *spec) countUnreadable(scan evidence.Evidence, stage Stage) map[string]int64 {
	counts := map[string]int64{}
	add := func(resource string, live int64, usesProvider bool) {
		isCovered := slices.Contains(scan.Verdict.CoveredResources, resource)
		if live > 0 && (stage == StageOriginal && usesProvider || stage == StageFinal && isCovered && !usesProvider) {
			counts[resource] += live
		}
	}
	for _, usage := range scan.KeyUsage {
		add(usage.Resource, usage.Live, slices.Contains(s.providerNames, usage.ProviderName))
	}
	for _, usage := range scan.OtherUsage {
		add(usage.Resource, usage.Live, false)
	}
	return counts
}

// checkEtcdOverrides rejects a value of --etcd-servers-overrides that moves an encrypted resource to
// an etcd that the installer does not scan.
func (s *spec) checkEtcdOverrides(overrides string) error {
	for override := range strings.SplitSeq(overrides, ",") {
		path, _, _ := strings.Cut(override, "#")
		group, resource, ok := strings.Cut(path, "/")
		if ok && s.finalConfig.Covers(encryptionconfig.Resource{Group: group, Name: resource}) {
			return refuse("--etcd-servers-overrides stores %s in a separate etcd, which install cannot verify; follow %s", resource, manualGuide)
		}
	}
	return nil
}
