package nodetest

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/testutil/doctest"
)

// plaintext is the content of every ciphertext, in base64.
const plaintext = "Y2FuYXJ5"

// decrypt runs a script that selects a server, and returns an error unless that server decrypts the first
// and the latest ciphertext.
func (m *Mistakes) decrypt(connect string) error {
	m.f.T.Helper()
	script := connect + "\nexport BAO_CLIENT_TIMEOUT=5s BAO_MAX_RETRIES=0\n"
	for _, ciphertext := range []string{m.firstCiphertext, m.latestCiphertext} {
		script += "bao write -field=plaintext " + m.Mount + "/decrypt/" + m.Key + " ciphertext=" + ciphertext + "\n"
	}
	if output := m.f.Run("set +e; (set -e\n" + script + ") 2>&1; true"); output != plaintext+plaintext {
		return errors.New(output)
	}
	return nil
}

// restoreScript restores the file $backup into a new server that has only the administrator's copy of the
// seal key. The server stops when the shell exits.
const restoreScript = `
dir=$(mktemp -d)
cat > $dir/config.hcl <<END
api_addr     = "http://127.0.0.1:18200"
cluster_addr = "https://127.0.0.1:18201"
listener "tcp" {
  address     = "127.0.0.1:18200"
  tls_disable = true
}
storage "raft" {
  path                   = "$dir"
  node_id                = "oracle"
  performance_multiplier = 1
}
seal "static" {
  current_key_id = "2026"
  current_key    = "file://$PWD/seal.key"
}
END
export BAO_ADDR=http://127.0.0.1:18200
bao server -config=$dir/config.hcl &> $dir/log &
trap "exec &> /dev/null; set +e; kill -KILL $!; wait; rm -r $dir" EXIT
request() { curl --fail --silent --noproxy '*' "${@:2}" $BAO_ADDR/v1/$1; }
retry() {
	for _ in $(seq 150); do
		request "$@" > /dev/null && return
		sleep 0.2
	done
	echo "no response to $1:"; tail $dir/log; false
}
retry sys/init
root_token=$(request sys/init --request PUT --data '{}' | sed 's/.*"root_token":"\([^"]*\)".*/\1/')
retry sys/health
request sys/storage/raft/snapshot-force --show-error --header "X-Vault-Token: $root_token" --data-binary @$backup
retry auth/token/lookup-self --header "X-Vault-Token: $BAO_TOKEN"
retry sys/health
`

// restore returns an error unless a backup can be restored and then decrypts. It does not repeat a
// success for the same bytes and ciphertexts.
func (m *Mistakes) restore(backup string) error {
	m.f.T.Helper()
	input := m.f.Run("sha256sum < "+backup+" || true") + m.latestCiphertext
	if input == m.restoredInput {
		return nil
	}
	if err := m.decrypt(m.Client + "\nbackup=" + backup + restoreScript); err != nil {
		return fmt.Errorf("restoring %s: %w", backup, err)
	}
	m.restoredInput = input
	return nil
}

var (
	commandPattern    = regexp.MustCompile("`(kubectl -n [^`]+)`")
	backupFilePattern = regexp.MustCompile(`[-0-9a-f]{36}/[0-9TZ.]+\.snap(\.json)?`)
	crashingPattern   = regexp.MustCompile(`(\S+): CrashLoopBackOff`)
	clusterPattern    = regexp.MustCompile(`\bbao\b`)
)

// findRemedy returns the script that the Ready condition or the guides prescribe, or an empty string if the
// administrator can only wait. It does not know which mistake was made.
func (m *Mistakes) findRemedy(ready metav1.Condition) string {
	m.f.T.Helper()
	guide := func(markers ...string) string {
		return clusterPattern.ReplaceAllString(doctest.Code(m.f.T, m.f.Guide, markers...), m.Cluster)
	}
	switch ready.Reason {
	case "ObjectTerminating", "SecretInvalid", "VolumeDeleted":
		if command := commandPattern.FindStringSubmatch(ready.Message); command != nil {
			return command[1]
		}
	case "SecretMissing":
		if strings.Contains(ready.Message, "spec.seal") {
			return guide("restore-seal-secret")
		}
	case "SealKeyChanged":
		return guide("restore-seal-key")
	case "ControllerUnauthorized":
		return guide("restart-pods")
	case "VotersMissing":
		if pod := crashingPattern.FindStringSubmatch(ready.Message); pod != nil {
			return strings.Replace(guide("replace-node"), m.Cluster+"-1", pod[1], 1)
		}
	case "StoreUnavailable":
		return guide("release-snapshot-volume", "enable-snapshots")
	case "BackupCorrupt":
		files := backupFilePattern.FindAllString(ready.Message, -1) // The first is the snapshot that was saved.
		if directory, err := m.findVolumeDirectory(m.Cluster + "-snapshots"); err == nil && len(files) > 0 {
			return "rm " + directory + "/" + files[len(files)-1] + "\n" + guide("request-snapshot")
		}
	}
	return ""
}
