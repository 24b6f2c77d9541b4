// Package rancher tests the installer for k3s and RKE2. Neither distribution runs here: a service with
// their name, configuration files and paths starts a real kube-apiserver on kine or etcd. See
// testdata/server.py. The oracles are a restarted API server and the stored bytes.
package rancher

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// Prefixes of stored values.
const (
	plaintext = ""
	kms       = "k8s:enc:kms:v2:workload-a:"
	aesgcm    = "k8s:enc:aesgcm:v1:"
	aescbc    = "k8s:enc:aescbc:v1:"
)

// Providers of an EncryptionConfiguration.
const (
	identityProvider = `{"identity":{}}`
	aesgcmProvider   = `{"aesgcm":{"keys":[{"name":"own","secret":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="}]}}`
	aescbcProvider   = `{"aescbc":{"keys":[{"name":"aescbckey","secret":"ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA="}]}}`
)

func encryptSecrets(providers ...string) string {
	return `{"kind":"EncryptionConfiguration","apiVersion":"apiserver.config.k8s.io/v1",` +
		`"resources":[{"resources":["secrets"],"providers":[` + strings.Join(providers, ",") + `]}]}`
}

// useOwnFile makes the API server encrypt with a file that kube-apiserver-arg selects.
func (s *server) useOwnFile() (path string) {
	path = "/etc/rancher/" + s.program + "/encryption.yaml"
	s.writeFile(path, encryptSecrets(aesgcmProvider, identityProvider))
	s.writeFile(s.configPath(), "kube-apiserver-arg:\n- encryption-provider-config="+path+"\n")
	s.assertStored(aesgcm)
	return path
}

// assertRollback requires that the server works without the provider after a rollback.
func (s *server) assertRollback(prefix string) {
	s.t.Helper()
	if result, _ := s.install("--rollback"); !result.Complete {
		s.t.Errorf("the rollback is not complete: %+v", result)
	}
	s.run("test ! -e " + s.configPath() + ".d/openbao-kms.yaml; test -z \"$(pidof bao-kms-provider)\"")
	s.assertStored(prefix)
}

func TestK3sWithOwnFileAsRoot(t *testing.T) {
	s := newServer(t, bundle.K3s)
	own := s.useOwnFile()
	s.assertRefused(s.createBundle("other", ""), own, "--migrate-from")

	archive := s.createBundle("workload-a", own)
	later := s.configPath() + ".d/site.yaml"
	s.writeFile(later, "kube-apiserver-arg: [encryption-provider-config="+own+"]\n")
	s.assertRefused(archive, later)
	s.writeFile(later, "kube-apiserver-arg+: event-ttl=2h\n")
	s.writeFile("/etc/default/k3s", "ARGUMENTS=--kube-apiserver-arg=encryption-provider-config="+own)
	s.assertRefused(archive, "--kube-apiserver-arg")
	s.run("rm /etc/default/k3s")

	before := s.describeAPIServer()
	if result, _ := s.install(archive + " --dry-run"); !result.Changed || s.describeAPIServer() != before {
		t.Errorf("the dry run must plan changes and make none: %+v", result)
	}
	s.install(archive)
	s.assertStored(kms)
	s.assertRollback(aesgcm)
}

func TestRKE2WithOwnFileAsRoot(t *testing.T) {
	s := newServer(t, bundle.RKE2)
	own := s.useOwnFile()
	s.assertRefused(s.createBundle("other", s.credPath()), own, "--migrate-from")

	if result, _ := s.install(s.createBundle("workload-a", own)); !result.Complete || result.Verdict != report.Pass {
		t.Errorf("got %+v, want a complete installation", result)
	}
	if s.hasBytes(aesgcm) || !s.hasBytes(kms) {
		t.Error("etcd's database must contain only values of the new provider")
	}
	s.assertStored(kms)
	s.assertRollback(aesgcm)
}

// An interrupted run or an operator has written the files, but has not restarted the service.
func TestRKE2WithPendingRestartAsRoot(t *testing.T) {
	s := newServer(t, bundle.RKE2)
	s.assertStored(aescbc)
	archive := s.createBundle("workload-a", s.credPath())
	s.writeFile(s.configPath()+".d/openbao-kms.yaml", s.run("tar -xOf "+archive+" "+bundle.RancherFile))
	s.writeFile("/etc/kubernetes/openbao-kms/encryption-config.yaml", s.run("tar -xOf "+archive+" "+bundle.PrepareFile))
	s.install(archive)
	s.assertStored(kms)
}

// k3s writes this file when encryption is about to be enabled on an existing cluster.
func TestK3sWithOnlyIdentityAsRoot(t *testing.T) {
	s := newServer(t, bundle.K3s)
	s.writeFile(s.credPath(), encryptSecrets(identityProvider))
	s.writeFile(s.configPath(), "secrets-encryption: true\n")
	s.assertStored(plaintext)

	result, log := s.install(s.createBundle("workload-a", ""))
	if !s.hasBytes(canary) {
		t.Fatal("kine's older rows should still contain the plaintext")
	}
	if result.Complete || result.Verdict != report.Fail || strings.Contains(log, "defragment") {
		t.Errorf("the installer reports a cleanup that did not happen: %+v", result)
	}
	nodetest.AssertContains(t, result.Next, "verify-encryption.md#remove-residual-plaintext-from-kine")
	s.assertStored(kms)
	s.assertRollback(plaintext)
}

// 'k3s secrets-encrypt disable' moves identity to the front, and older Secrets keep the key.
func TestK3sWithDisabledEncryptionAsRoot(t *testing.T) {
	s := newServer(t, bundle.K3s)
	s.writeFile(s.credPath(), encryptSecrets(aescbcProvider, identityProvider))
	s.writeFile("/etc/default/k3s", "ARGUMENTS=--secrets-encryption")
	s.assertStored(aescbc)
	s.writeFile(s.credPath(), encryptSecrets(identityProvider, aescbcProvider))
	s.restart()
	s.createSecret("plain")

	s.assertRefused(s.createBundle("other", ""), s.credPath(), "--migrate-from")
	s.install(s.createBundle("workload-a", s.credPath()))
	s.assertStored(kms)
}

func TestFirstBootAsRoot(t *testing.T) {
	t.Parallel()
	for _, program := range []string{bundle.K3s, bundle.RKE2} {
		t.Run(program, func(t *testing.T) {
			s := newServer(t, program)
			s.dataDir = "/srv/" + program
			s.writeFile(s.configPath(), "data-dir: "+s.dataDir+"\n")
			archive := s.createBundle("workload-a", "")
			s.install(archive)
			s.install("--rollback")
			s.run("test ! -e " + s.configPath() + ".d/openbao-kms.yaml")

			s.run("cp " + archive + " .\n" + s.readGuide("first-boot"))
			s.createSecret("first")
			s.run("kubectl create configmap control --from-literal=value=planted-control-value")
			s.assertStored(kms)
			if s.hasBytes(canary) || !s.hasBytes("planted-control-value") {
				t.Error("the database must contain the ConfigMap's value, and no Secret's")
			}
			before := s.describeAPIServer()
			if result, _ := s.install(""); !result.Complete || result.FirstBoot || result.Verdict != report.Pass || s.describeAPIServer() != before {
				t.Errorf("got %+v, want a complete installation without a restart", result)
			}
		})
	}
}
