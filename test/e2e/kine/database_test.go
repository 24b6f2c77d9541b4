package kine

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// password belongs to the database users. It contains characters that are special in URLs.
const password = "canary@p/w?#canary"

// database is a datastore of kine.
type database struct {
	// endpoint is the value of kine's --endpoint flag, and source is the argument of evidence.
	endpoint, source string
	// client is the command line of a client that reads SQL from standard input.
	client []string
	// files is a pattern for the files that the cleanup must leave without plaintext.
	files string
	// flushSQL writes cached pages to those files.
	flushSQL string

	// The remaining fields are set only for servers.

	// address has no credentials and no database name.
	address string
	ca      *framework.CA
	// createReaderSQL creates the user "reader", who can only read kine's table.
	createReaderSQL string
	// makeReadOnly puts the server in the mode of a replica.
	makeReadOnly func()
}

func newSQLite(t *testing.T) *database {
	path := filepath.Join(testenv.Dir(t), "state.db")
	return &database{
		endpoint: "sqlite://" + path + "?_journal_mode=WAL&_busy_timeout=30000&_synchronous=OFF&_txlock=immediate",
		source:   path,
		client:   toolCommand(t, findTools(t, "sqlite"), "usr/bin/sqlite3", "-bail", "-cmd", ".timeout 30000", path),
		files:    path + "*",
	}
}

func startPostgreSQL(t *testing.T) *database {
	dir, address := testenv.Dir(t), testenv.Address(t)
	host, port, _ := net.SplitHostPort(address)
	ca, cert := issueServerCert(t, dir)
	data, tools, passwordFile := filepath.Join(dir, "data"), filepath.Join(dir, "tools"), filepath.Join(dir, "password")
	must.Succeed(t, os.WriteFile(passwordFile, []byte(password), 0o600))

	// PostgreSQL refuses to run as root, and another user may be unable to read the repository.
	mustRun(t, "", "cp", "-R", findTools(t, "postgresql"), tools)
	prefix := []string{"env", "--chdir", dir, "LC_ALL=C"}
	if os.Geteuid() == 0 {
		mustRun(t, "", "chown", "-R", "65534:65534", dir)
		prefix = append(prefix, "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=keep")
	}
	command := func(name string, args ...string) []string {
		return slices.Concat(prefix, toolCommand(t, tools, "usr/lib/postgresql/*/bin/"+name, args...))
	}
	mustRun(t, "", command("initdb", "--no-sync", "--username=kine", "--pwfile="+passwordFile,
		"--auth-local=trust", "--auth-host=scram-sha-256", data)...)
	serverCommand := command("postgres", "-D", data, "-h", host, "-p", port, "-k", dir,
		"--fsync=off", "--jit=off", "--autovacuum=off", "--ssl=on", "--ssl_cert_file="+cert.CertFile, "--ssl_key_file="+cert.KeyFile)
	client := func(name string) []string {
		return command("psql", "--no-psqlrc", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", "-h", dir, "-p", port, name, "kine")
	}
	server := startServer(t, serverCommand...)
	waitForSQL(t, client("postgres"))

	endpoint := fmt.Sprintf("postgres://%s@%s/kubernetes", url.UserPassword("kine", password), address)
	return &database{
		endpoint: endpoint,
		source:   endpoint,
		client:   client("kubernetes"),
		files:    filepath.Join(data, "base", "*", "*"),
		// Like autovacuum, ANALYZE copies sample values into pg_statistic.
		flushSQL:        "ANALYZE kine; CHECKPOINT;",
		address:         "postgres://" + address,
		ca:              ca,
		createReaderSQL: "CREATE USER reader PASSWORD '" + password + "'; GRANT SELECT ON kine TO reader;",
		makeReadOnly: func() {
			must.Succeed(t, server.Stop())
			must.Succeed(t, os.WriteFile(filepath.Join(data, "standby.signal"), nil, 0o644))
			startServer(t, serverCommand...)
			waitForSQL(t, client("postgres"))
		},
	}
}

func startMariaDB(t *testing.T) *database {
	dir, address, tools := testenv.Dir(t), testenv.Address(t), findTools(t, "mariadb")
	host, port, _ := net.SplitHostPort(address)
	ca, cert := issueServerCert(t, dir)
	data, socket := filepath.Join(dir, "data"), "--socket="+filepath.Join(dir, "socket")
	options := []string{
		"--no-defaults", "--basedir=" + filepath.Join(tools, "usr"), "--datadir=" + data, "--tmpdir=" + dir, "--skip-name-resolve",
		"--innodb-log-file-size=8M", "--innodb-flush-log-at-trx-commit=0", "--innodb-use-native-aio=0",
	}
	mustRun(t, "", toolCommand(t, tools, "usr/bin/mariadb-install-db",
		append(options, "--auth-root-authentication-method=normal", "--skip-test-db")...)...)
	// The server ignores --user unless it runs as root.
	startServer(t, toolCommand(t, tools, "usr/sbin/mariadbd", append(options, "--user=root", socket,
		"--bind-address="+host, "--port="+port, "--ssl-cert="+cert.CertFile, "--ssl-key="+cert.KeyFile)...)...)
	client := toolCommand(t, tools, "usr/bin/mariadb", "--no-defaults", "--user=root", "--skip-column-names", socket)
	waitForSQL(t, client)
	mustRun(t, "GRANT ALL ON *.* TO kine IDENTIFIED BY '"+password+"';", client...)

	endpoint := fmt.Sprintf("mysql://kine:%s@tcp(%s)/kubernetes", password, address)
	return &database{
		endpoint:        endpoint,
		source:          endpoint,
		client:          append(client, "kubernetes"),
		files:           filepath.Join(data, "kubernetes", "*"),
		flushSQL:        "FLUSH TABLES kine FOR EXPORT; UNLOCK TABLES;",
		address:         "mysql://tcp(" + address + ")/",
		ca:              ca,
		createReaderSQL: "GRANT SELECT ON kine TO reader IDENTIFIED BY '" + password + "' REQUIRE SSL;",
		makeReadOnly:    func() { mustRun(t, "SET GLOBAL read_only = ON;", client...) },
	}
}

// runSQL executes statements with the database's own client and returns their output.
func (d *database) runSQL(t *testing.T, statements string) string {
	t.Helper()
	return mustRun(t, statements, d.client...)
}

func waitForSQL(t *testing.T, client []string) {
	t.Helper()
	poll.Eventually(t, func() (string, error) { return run(t, "SELECT 1;", client...) }).
		WithPolling(200 * time.Millisecond).Should(gomega.Equal("1"))
}

func issueServerCert(t *testing.T, dir string) (*framework.CA, framework.CertFiles) {
	ca, err := framework.NewCA(dir)
	must.Succeed(t, err)
	cert, err := ca.Issue("server", framework.CertRequest{CommonName: "server", Hosts: []string{"127.0.0.1"}})
	must.Succeed(t, err)
	return ca, cert
}

// findTools returns the directory into which hack/tools.sh extracted a database's packages.
func findTools(t *testing.T, name string) string {
	dir := filepath.Join(testenv.Binaries(t).Root, "bin", "tools", name)
	if _, err := os.Stat(dir); err != nil {
		prereq.Missing(t, "%v; run `make tools`", err)
	}
	return dir
}

// toolCommand returns a command line that runs an extracted program with the extracted libraries.
func toolCommand(t *testing.T, tools, pattern string, args ...string) []string {
	programs, _ := filepath.Glob(filepath.Join(tools, pattern))
	if len(programs) != 1 {
		t.Fatalf("%s matches %q in %s, want one program", pattern, programs, tools)
	}
	libraries, _ := filepath.Glob(filepath.Join(tools, "lib/*-linux-gnu"))
	usrLibraries, _ := filepath.Glob(filepath.Join(tools, "usr/lib/*-linux-gnu"))
	return append([]string{"env", "LD_LIBRARY_PATH=" + strings.Join(append(libraries, usrLibraries...), ":"), programs[0]}, args...)
}

func startServer(t *testing.T, command ...string) *framework.Process {
	t.Helper()
	return testenv.Run(t, nil, command[0], command[1:]...)
}

// run returns the standard output of a command without surrounding white space.
func run(t *testing.T, input string, command ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, output, &stderr)
	}
	return strings.TrimSpace(string(output)), nil
}

func mustRun(t *testing.T, input string, command ...string) string {
	t.Helper()
	output, err := run(t, input, command...)
	must.Succeed(t, err)
	return output
}
