package evidence

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"
)

// serverTimeout limits a connection attempt or a small request. It is longer than an etcd member
// needs to detect that it has lost quorum.
const serverTimeout = 30 * time.Second

// Server is a running etcd member, or a database server that stores kine's table.
type Server interface {
	// Scan reads a consistent view of the stored objects. It does not modify the server's data.
	Scan(ctx context.Context, o Options) (Evidence, error)
	// String returns the server's address without credentials or parameters.
	String() string
}

// Credentials authenticate the connection to a Server. All fields are optional, and take precedence
// over the corresponding parts of the address.
type Credentials struct {
	// CAFile, CertFile and KeyFile are paths of PEM files.
	CAFile, CertFile, KeyFile string
	User, Password            string
}

// IsServerAddress reports whether source is a connection string instead of a path. This includes
// unsupported formats, whose password would otherwise appear in a "no such file" error.
func IsServerAddress(source string) bool {
	if _, err := os.Lstat(source); err == nil {
		return false
	}
	hasUserInfo := strings.Contains(source, ":") && strings.Contains(source, "@")
	return strings.Contains(source, "://") || hasUserInfo || hasPasswordParameter(source)
}

func hasPasswordParameter(s string) bool { return strings.Contains(strings.ToLower(s), "password=") }

// NewServer validates an etcd client URL, or a PostgreSQL or MySQL address in the format of k3s's
// --datastore-endpoint flag. It does not connect. Errors never quote the address, because a password
// cannot be located reliably in a malformed one.
func NewServer(address string, credentials Credentials) (Server, error) {
	switch scheme, rest, _ := strings.Cut(address, "://"); scheme {
	case "http", "https", "unix", "unixs":
		return newEtcdServer(address, credentials)
	case "postgres", "postgresql":
		return newPostgreSQLServer(address, credentials)
	case "mysql":
		return newMySQLServer(rest, credentials)
	}
	return nil, errors.New("the source is neither an existing path nor a supported address; " +
		"use https://, http:// or unix:// for etcd, postgres:// or mysql:// for kine, or the path of a SQLite file")
}

func parseServerURL(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	// An unescaped /, ? or # in a password moves parts of it into the host and the later components.
	// A missing ? moves a password parameter into the host or the path.
	if err != nil || strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@") || strings.Contains(u.Path, "//") ||
		hasPasswordParameter(u.Host+u.Path+u.Fragment) {
		return nil, errors.New("the address is not a valid URL; pass a single URL and percent-encode special characters")
	}
	return u, nil
}

func (c Credentials) hasTLSFiles() bool {
	return c.CAFile != "" || c.CertFile != "" || c.KeyFile != ""
}

func (c Credentials) loadTLSConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		text, err := os.ReadFile(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("--cacert: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--cacert: %s contains no PEM certificate", c.CAFile)
		}
	}
	if c.CertFile != "" || c.KeyFile != "" {
		pair, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("--cert and --key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
