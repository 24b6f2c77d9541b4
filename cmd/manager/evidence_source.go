package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/evidence"
)

// datastorePasswordEnv holds the password for etcd or the SQL server. Unlike an argument, it does
// not appear in the process list.
const datastorePasswordEnv = "BAO_KMS_DATASTORE_PASSWORD"

// serverFlags configures the connection to etcd or a SQL server.
type serverFlags struct {
	credentials  evidence.Credentials
	passwordFile string
}

func addServerFlags(flags *pflag.FlagSet) *serverFlags {
	f := &serverFlags{}
	flags.StringVar(&f.credentials.CAFile, "cacert", "", "`path` of the CA certificate of etcd or the SQL server")
	flags.StringVar(&f.credentials.CertFile, "cert", "", "`path` of the client certificate")
	flags.StringVar(&f.credentials.KeyFile, "key", "", "`path` of the client key")
	flags.StringVar(&f.credentials.User, "datastore-user", "", "`name` of the etcd or SQL user")
	flags.StringVar(&f.passwordFile, "password-file", "", "`path` of a file with the user's password; overrides $"+datastorePasswordEnv)
	return f
}

func (f *serverFlags) newServer(address string, getenv func(string) string) (evidence.Server, error) {
	credentials := f.credentials
	// etcdctl accepts NAME:PASSWORD, which a server would quote as an unknown user.
	if strings.Contains(credentials.User, ":") {
		return nil, fmt.Errorf("--datastore-user accepts only a name; pass the password with --password-file or $%s", datastorePasswordEnv)
	}
	credentials.Password = getenv(datastorePasswordEnv)
	if f.passwordFile != "" {
		content, err := os.ReadFile(f.passwordFile)
		if err != nil {
			return nil, fmt.Errorf("--password-file: %w", err)
		}
		credentials.Password = strings.TrimRight(string(content), "\r\n")
	}
	return evidence.NewServer(address, credentials)
}

// scanSource scans a path or a server. Its errors have an exit code and contain no credentials.
func (a *app) scanSource(ctx context.Context, source string, flags *serverFlags, o evidence.Options) (evidence.Evidence, error) {
	if !evidence.IsServerAddress(source) {
		result, err := evidence.ScanPath(ctx, source, o)
		return result, runtimeError(err)
	}
	server, err := flags.newServer(source, a.getenv)
	if err != nil {
		return evidence.Evidence{}, cli.Exit(cli.ExitUsage, err)
	}
	result, err := server.Scan(ctx, o)
	if err != nil {
		return evidence.Evidence{}, runtimeError(fmt.Errorf("%s: %w", server, err))
	}
	return result, nil
}
