package install

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/install/transition"
)

// The installer's files on the node.
const (
	stateDir        = "/var/lib/baokms-install"
	savedBundlePath = bundle.SavedPath
	// cleanupMarkerPath exists while etcd awaits defragmentation. A scan cannot replace it, because
	// partly overwritten plaintext is indistinguishable from other fragments.
	cleanupMarkerPath = stateDir + "/cleanup-pending"
	// originalFlagsPath holds the API server's encryption flags from before the installation, if it had any.
	originalFlagsPath = stateDir + "/original-flags.json"
	nodeLockPath      = "/run/baokms-install.lock"
)

func writeState(path string, content []byte) error {
	return writeFile(bundle.File{Target: path, Mode: 0o600, Content: content})
}

// lockNode excludes other runs on this node until the file is closed or the process exits.
func lockNode() (*os.File, error) {
	file, err := os.OpenFile(nodeLockPath, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(refuse("another install command is running on this node; wait for it to finish"), file.Close())
	}
	return file, nil
}

// loadBundle sets i.spec and i.saved, and refuses a bundle that cannot follow the installed one.
func (i *installer) loadBundle() (err error) {
	i.saved, err = bundle.ReadFile(savedBundlePath)
	switch {
	case i.Bundle == nil && errors.Is(err, fs.ErrNotExist):
		return refuse("no bundle is installed on this node; pass the node's archive from 'kubectl baokms init'")
	case i.Bundle == nil && err != nil:
		return err
	}
	if i.spec, err = newSpec(cmp.Or(i.Bundle, i.saved)); err != nil || i.saved == nil {
		return err
	}
	// After a rollback, the saved bundle only serves older backups.
	installed, err := newSpec(i.saved)
	if err != nil || !exists(installed.serviceFile().Target) {
		return nil //nolint:nilerr // The new bundle replaces a damaged one.
	}
	if err := i.spec.checkSuccessor(installed, i.Allowed); err != nil {
		return err
	}
	// Without the old keys, a rollback must not return to their file.
	if installed.replaced.config != nil && i.spec.replaced.config == nil {
		return i.removeFiles(originalFlagsPath)
	}
	return nil
}

// identifyNode sets the node's name and verifies that a new bundle is meant for this node.
func (i *installer) identifyNode() error {
	hostname, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("reading the hostname: %w", err)
	}
	if i.result.Node = readKubeletName(i.platform.kubeletKubeconfig()); i.result.Node == "" {
		i.result.Node = strings.ToLower(hostname)
	}
	wanted := i.spec.Node
	if wanted == "" || i.saved != nil && i.saved.Node == wanted {
		return nil
	}
	for _, name := range []string{i.result.Node, hostname, i.NodeName} {
		if name == wanted || strings.HasPrefix(name, wanted+".") {
			return nil
		}
	}
	return refuse("the bundle is for node %s, but this node is %s; use this node's bundle, or pass --node-name %[1]s "+
		"if both names refer to this node", wanted, i.result.Node)
}

// readKubeletName returns the node name in the kubelet's client certificate, or "" if there is none.
func readKubeletName(kubeconfig string) string {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil || rest.LoadTLSFiles(config) != nil {
		return ""
	}
	block, _ := pem.Decode(config.CertData)
	if block == nil {
		return ""
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return ""
	}
	return strings.TrimPrefix(certificate.Subject.CommonName, "system:node:")
}

// prepareNewNode handles a node without an API server, before it creates or joins a cluster.
func (i *installer) prepareNewNode(ctx context.Context) (err error) {
	if i.Rollback {
		if err := i.platform.cancelFirstBoot(); err != nil {
			return err
		}
		return i.finishRollback(ctx)
	}
	// The node may have been reset, or its API server may only have been stopped.
	if earlier, err := readConfigFile(i.spec.configPath); err == nil {
		facts := i.spec.newFacts(i.spec.final, i.Allowed)
		facts.Current = earlier.layout()
		if err := facts.CheckRequests(); err != nil {
			return refuse("%s belongs to an earlier installation: %w", i.spec.configPath, err)
		}
	}
	if err := i.spec.checkResourceNames(); err != nil {
		return err
	}
	if err := i.installProvider(ctx); err != nil {
		return err
	}
	if err := i.installFile(*i.spec.File(bundle.FinalFile), writeFile); err != nil {
		return err
	}
	if i.result.Next, err = i.platform.prepareFirstBoot(); err != nil {
		return err
	}
	if !i.isPredicting() {
		if err := i.verifyHealth(ctx, observation{}); err != nil {
			return err
		}
	}
	i.result.Stage, i.result.FirstBoot, i.result.Complete = transition.StageFinal, true, !i.isPredicting()
	return nil
}
