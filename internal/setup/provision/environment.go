package provision

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/hashicorp/hcl"
)

// Environment returns the administrator's environment variables, like os.Getenv. The nil
// Environment is empty.
type Environment func(name string) string

func (e Environment) get(name string) string {
	if e == nil {
		return ""
	}
	return e(name)
}

// Variable returns BAO_suffix or else VAULT_suffix, as the bao CLI does.
func (e Environment) Variable(suffix string) string {
	return cmp.Or(e.get("BAO_"+suffix), e.get("VAULT_"+suffix))
}

// homeFile returns the path of a file in the home directory, or "" if there is no such directory.
func (e Environment) homeFile(name string) string {
	if e.get("HOME") == "" {
		return ""
	}
	return filepath.Join(e.get("HOME"), name)
}

// Token returns the token that the bao or vault CLI would use, or "" if the administrator has not
// logged in. It may run the CLI's token helper.
func (e Environment) Token(ctx context.Context) (string, error) {
	if token := e.Variable("TOKEN"); token != "" {
		return strings.TrimSpace(token), nil
	}
	path := e.Variable("TOKEN_PATH")
	if path == "" {
		helper, err := e.findTokenHelper()
		if err != nil {
			return "", err
		}
		if helper != "" {
			return runTokenHelper(ctx, helper)
		}
		path = e.homeFile(".vault-token") // both CLIs use this name
	}
	token, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("reading the token: %w; log in again, or set BAO_TOKEN", err)
	}
	return strings.TrimSpace(string(token)), nil
}

// findTokenHelper returns the token_helper setting of the CLI's configuration file, or "".
func (e Environment) findTokenHelper() (string, error) {
	for _, path := range []string{e.Variable("CONFIG_PATH"), e.homeFile(".bao"), e.homeFile(".vault")} {
		if info, err := os.Stat(path); err != nil || info.IsDir() {
			continue
		}
		var settings struct {
			TokenHelper string `hcl:"token_helper"`
		}
		text, err := os.ReadFile(path)
		if err == nil {
			err = hcl.Unmarshal(text, &settings)
		}
		if err != nil {
			return "", fmt.Errorf("reading the token helper from %s: %w; correct the file, or set BAO_TOKEN", path, err)
		}
		return settings.TokenHelper, nil
	}
	return "", nil
}

func runTokenHelper(ctx context.Context, helper string) (string, error) {
	token, err := exec.CommandContext(ctx, helper, "get").Output()
	if err != nil {
		return "", fmt.Errorf("running the token helper %s: %w; log in again, or set BAO_TOKEN", helper, err)
	}
	return strings.TrimSpace(string(token)), nil
}

// clientCertificate returns the certificate for a listener that requires one, or nil.
func (e Environment) clientCertificate() (*tls.Certificate, error) {
	certFile, keyFile := e.Variable("CLIENT_CERT"), e.Variable("CLIENT_KEY")
	if certFile == "" && keyFile == "" {
		return nil, nil
	}
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("loading the client certificate: %w; correct BAO_CLIENT_CERT and BAO_CLIENT_KEY", err)
	}
	return &pair, nil
}

// proxy selects the proxy for a request, for http.Transport.
func (e Environment) proxy(request *http.Request) (*url.URL, error) {
	if address := cmp.Or(e.Variable("PROXY_ADDR"), e.Variable("HTTP_PROXY")); address != "" {
		return url.Parse(address)
	}
	return http.ProxyFromEnvironment(request)
}
