package provider

import (
	"cmp"
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

const etcdPassword = "canary password"

// TestEvidenceAuthenticatesToEtcd verifies that the evidence command logs in with a certificate or
// a password, and gives etcd's reason or the flag to correct when that fails.
func TestEvidenceAuthenticatesToEtcd(t *testing.T) {
	t.Parallel()
	ca, other := testenv.CA(t), testenv.CA(t)
	etcd := startEtcdWithAuth(t, ca)
	issue := func(ca *framework.CA, name string) []string {
		pair, err := ca.Issue(name, framework.CertRequest{CommonName: name})
		must.Succeed(t, err)
		return []string{"--cert", pair.CertFile, "--key", pair.KeyFile}
	}
	root, guest, trust := issue(ca, "root"), issue(ca, "guest"), "--cacert="+ca.CertFile()
	passwordFile := filepath.Join(t.TempDir(), "password")
	must.Succeed(t, os.WriteFile(passwordFile, []byte(etcdPassword+"\n"), 0o600))
	for name, c := range map[string]struct {
		flags             []string
		password, wantErr string
	}{
		"root certificate":      {flags: append(root, trust)},
		"password file":         {flags: append(guest, trust, "--datastore-user=root", "--password-file", passwordFile)},
		"password variable":     {flags: append(guest, trust, "--datastore-user=root"), password: etcdPassword},
		"wrong password":        {flags: append(guest, trust, "--datastore-user=root"), password: "canary", wantErr: "authentication failed"},
		"no password":           {flags: append(guest, trust, "--datastore-user=root"), wantErr: "--password-file"},
		"no root role":          {flags: append(guest, trust), wantErr: "root role"},
		"no CA":                 {flags: root, wantErr: "CA with --cacert"},
		"wrong CA":              {flags: append(root, "--cacert", other.CertFile()), wantErr: "CA with --cacert"},
		"no certificate":        {flags: []string{trust}, wantErr: "--cert and --key"},
		"untrusted certificate": {flags: append(issue(other, "root"), trust), wantErr: "--cert and --key"},
	} {
		cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, append([]string{"evidence", etcd.Endpoint()}, c.flags...)...)
		cmd.Env = append(os.Environ(), "BAO_KMS_DATASTORE_PASSWORD="+c.password)
		raw, err := cmd.CombinedOutput()
		output := string(raw)
		if (err == nil) != (c.wantErr == "") || !strings.Contains(output, cmp.Or(c.wantErr, "aescbc")) || strings.Contains(output, "canary") {
			t.Errorf("%s: %v: %s", name, err, output)
		}
	}
}

// startEtcdWithAuth starts an etcd that stores one Secret and whose only user is root.
func startEtcdWithAuth(t *testing.T, ca *framework.CA) *framework.Etcd {
	etcd := testenv.Etcd(t, framework.EtcdOptions{CA: ca})
	files, err := ca.Issue("setup", framework.CertRequest{CommonName: "root"})
	must.Succeed(t, err)
	pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	must.Succeed(t, err)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{etcd.Endpoint()},
		TLS:       &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{pair}},
		Logger:    zap.NewNop(),
	})
	must.Succeed(t, err)
	defer client.Close()
	g, ctx := gomega.NewWithT(t), t.Context()
	g.Expect(client.Put(ctx, "/registry/secrets/default/a", "k8s:enc:aescbc:v1:key:data")).Error().To(gomega.Succeed())
	g.Expect(client.UserAdd(ctx, "root", etcdPassword)).Error().To(gomega.Succeed())
	g.Expect(client.RoleAdd(ctx, "root")).Error().To(gomega.Succeed())
	g.Expect(client.UserGrantRole(ctx, "root", "root")).Error().To(gomega.Succeed())
	g.Expect(client.AuthEnable(ctx)).Error().To(gomega.Succeed())
	return etcd
}
