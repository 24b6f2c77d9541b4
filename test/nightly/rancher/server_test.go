package rancher

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/install"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

//go:embed testdata/server.py
var launcher string

// unit has the settings of the distributions' units that matter to the installer.
const unit = `[Service]
Type=notify
TimeoutStartSec=0
Restart=always
RestartSec=2
KillSignal=SIGKILL
EnvironmentFile=-/etc/default/%%N
ExecStart=/usr/local/bin/%s \
    server \
	$ARGUMENTS

[Install]
WantedBy=multi-user.target
`

// canary starts the value of every Secret.
const canary = "planted-secret-value"

// server is a machine with OpenBao, the project's binaries, and a stand-in for k3s or RKE2.
type server struct {
	*node.Node
	t                         *testing.T
	program, service, dataDir string
	secrets                   []string
}

// newServer does not start the distribution's service.
func newServer(t *testing.T, program string) *server {
	nodetest.RequireRoot(t)
	t.Parallel()
	s := &server{Node: nodetest.BootDebian(t), t: t, program: program, service: program, dataDir: "/var/lib/rancher/" + program}
	if program == bundle.RKE2 {
		s.service = "rke2-server"
	}
	nodetest.CopyBinaries(t, s.Node, t.TempDir())
	s.writeFile("/usr/local/bin/"+program, launcher)
	s.writeFile("/etc/systemd/system/"+s.service+".service", fmt.Sprintf(unit, program))
	s.run(`hostname cp-1
		ip link add lan up type bridge
		ip addr add ` + node.Address + `/16 dev lan
		ip route add default via 10.88.255.254
		echo 127.0.0.1 localhost > /etc/hosts
		echo ` + node.Address + ` openbao.example.net >> /etc/hosts
		mkdir -p /etc/kubernetes
		chmod +x /usr/local/bin/` + program + `
		install bao-kms-provider bao-kms-manager /usr/local/bin
		ln -s bao-kms-manager /usr/local/bin/kubectl-baokms
		systemctl daemon-reload`)
	nodetest.RunTestdataScript(t, s.Node, "openbao")
	return s
}

func (s *server) run(script string) string {
	s.t.Helper()
	return s.Run(s.t, fmt.Sprintf(`cd %s
		export KUBECONFIG=/etc/rancher/%[2]s/%[2]s.yaml
		trap 'journalctl --lines 40 --no-pager >&2' ERR
		%s`, node.InstallDir, s.program, script))
}

func (s *server) writeFile(path, content string) {
	s.t.Helper()
	must.Succeed(s.t, os.MkdirAll(filepath.Dir(s.Path(path)), 0o755))
	must.Succeed(s.t, os.WriteFile(s.Path(path), []byte(content), 0o644))
}

func (s *server) configPath() string { return "/etc/rancher/" + s.program + "/config.yaml" }

func (s *server) credPath() string { return s.dataDir + "/server/cred/encryption-config.json" }

// readGuide returns a block of the guide for this distribution.
func (s *server) readGuide(marker string) string {
	code := doctest.Code(s.t, s.ReadDoc(s.t, "install/k3s.md"), marker)
	return strings.NewReplacer("rke2-server", s.service, "rke2", s.program, "cp-1,cp-2,cp-3", "cp-1").Replace(code)
}

// createBundle runs the guide's init command for a cluster, and returns the path of the bundle.
func (s *server) createBundle(cluster, migrateFrom string) string {
	s.t.Helper()
	command := strings.ReplaceAll(strings.TrimSpace(s.readGuide("init")), "workload-a", cluster)
	if migrateFrom != "" {
		command += " --migrate-from " + migrateFrom
	}
	s.run("BAO_TOKEN=$(< token) " + command)
	return cluster + "/cp-1.tar"
}

// restart starts a new API server process with the current files.
func (s *server) restart() {
	s.t.Helper()
	s.run("systemctl stop pod-kube-apiserver || true; rm -f /run/pod-kube-apiserver; timeout 5m systemctl restart " + s.service)
}

// install runs the installer, which must succeed.
func (s *server) install(args string) (result install.Result, log string) {
	s.t.Helper()
	exitCode := s.run("kubectl baokms install --yes --output json " + args + " > install.json 2> install.log && printf 0 || printf $?")
	output, log := s.run("cat install.json"), s.run("cat install.log")
	s.t.Logf("install %s:\n%s%s", args, log, output)
	must.Succeed(s.t, json.Unmarshal([]byte(output), &result))
	if want := map[bool]string{false: "0", true: "4"}[result.Verdict == report.Fail]; exitCode != want {
		s.t.Fatalf("install exited with code %s, want %s", exitCode, want)
	}
	return result, log
}

// describeAPIServer returns the process ID of the API server and the checksums of its settings.
func (s *server) describeAPIServer() string {
	return s.run("pidof kube-apiserver; find /etc/rancher /etc/kubernetes " + s.dataDir + "/server/cred -type f -exec sha256sum {} + | sort")
}

// assertRefused requires that the installer fails a safety check and leaves the node as it was.
func (s *server) assertRefused(args string, facts ...string) {
	s.t.Helper()
	const describeProvider = "find /etc/openbao-kms /etc/systemd/system -type f -exec sha256sum {} + 2> /dev/null | sort || true"
	before := s.describeAPIServer() + s.run(describeProvider)
	output := s.run("code=0; kubectl baokms install --yes " + args + " 2>&1 || code=$?; echo exit code $code")
	s.t.Logf("install %s:\n%s", args, output)
	nodetest.AssertContains(s.t, output, append(facts, "exit code 4")...)
	if after := s.describeAPIServer() + s.run(describeProvider); after != before {
		s.t.Fatalf("the installer changed the node from\n%sto\n%s", before, after)
	}
}

func (s *server) createSecret(name string) {
	s.t.Helper()
	s.run("kubectl create secret generic " + name + " --from-literal=value=" + canary + "-" + name)
	s.secrets = append(s.secrets, name)
}

// assertStored restarts the API server, adds a Secret, and requires that every Secret is readable and
// that its stored value starts with prefix. An empty prefix stands for plaintext.
func (s *server) assertStored(prefix string) {
	s.t.Helper()
	s.restart()
	s.createSecret(fmt.Sprint("secret-", len(s.secrets)))
	for _, name := range s.secrets {
		if value := s.run("kubectl get secret " + name + " -o jsonpath={.data.value} | base64 -d"); value != canary+"-"+name {
			s.t.Errorf("the Secret %s contains %q", name, value)
		}
		if stored := s.readStored(name); !strings.HasPrefix(stored, cmp.Or(prefix, "k8s\x00")) {
			s.t.Errorf("the Secret %s is stored as %.50q, want the prefix %q", name, stored, prefix)
		}
	}
}

// readStored returns the value of a Secret in the datastore.
func (s *server) readStored(name string) string {
	key := "/registry/secrets/default/" + name
	if s.program == bundle.K3s {
		return s.run(`python3 - ` + s.dataDir + `/server/db/state.db ` + key + ` <<'END'
import sqlite3, sys
rows = sqlite3.connect(sys.argv[1]).execute("SELECT value FROM kine WHERE name = ? ORDER BY id DESC", sys.argv[2:])
sys.stdout.buffer.write(rows.fetchone()[0])
END`)
	}
	return s.run(`cd ` + s.dataDir + `/server/tls/etcd
		curl -sS --fail --cacert server-ca.crt --cert client.crt --key client.key https://127.0.0.1:2379/v3/kv/range \
			-d '{"key": "'$(printf ` + key + ` | base64 -w 0)'"}' | sed 's/.*"value":"\([^"]*\)".*/\1/' | base64 -d`)
}

// hasBytes reports whether the files of the database contain text. It omits etcd's write-ahead log.
func (s *server) hasBytes(text string) bool {
	return s.run(fmt.Sprintf("LC_ALL=C grep -rlF --exclude-dir=wal %q %s/server/db || [ $? = 1 ]", text, s.dataDir)) != ""
}
