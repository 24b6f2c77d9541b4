// Package backend assembles the OpenBao connection, auth method, token session and Transit client
// from the provider configuration.
//
// It sends no requests itself. The daemon and the CLI commands both use it, so that diagnostics
// exercise the same client as the running provider.
package backend

import (
	"log/slog"
	"time"

	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/tpm"
	"github.com/baokms/baokms/internal/provider/transit"
)

// probeConns is the number of additional pooled connections for probes and logins.
const probeConns = 4

// Options holds the settings that are not part of the configuration file. All fields are optional.
type Options struct {
	// RequestIDs sets openbao.Options.RequestIDs.
	RequestIDs bool
	// Requests observes OpenBao requests. Auth observes logins, renewals and recoveries.
	Requests openbao.Observer
	Auth     auth.Observer
	// Logger receives the events of packages auth and transit.
	Logger *slog.Logger
}

// Backend holds the components of the OpenBao client. They are safe for concurrent use.
type Backend struct {
	Conn *openbao.Conn
	// Login obtains a separate token on every call. Use Session for the shared token.
	Login   auth.Login
	Session *auth.Session
	Transit *transit.VerifiedClient
}

// Open creates a Backend. It reads the CA file, but does not read credentials or contact OpenBao.
// Errors name the invalid configuration field. The caller must close the Backend.
func Open(c *config.Config, o Options) (*Backend, error) {
	options := openbao.Options{
		Addresses:     c.OpenBao.Address,
		CAFile:        c.OpenBao.CACertFile,
		ServerName:    c.OpenBao.TLSServerName,
		Namespace:     c.OpenBao.Namespace,
		AuthNamespace: c.Auth.Namespace,
		Timeout:       time.Duration(c.OpenBao.Timeout),
		MaxConns:      c.Server.MaxConcurrentEncrypt + c.Server.MaxConcurrentDecrypt + probeConns,
		RequestIDs:    o.RequestIDs,
		Observer:      o.Requests,
	}
	device := tpm.NewDevice(c.TPM.Device)
	if certificate := auth.NewListenerCertificate(c.OpenBao, device, o.Logger); certificate != nil {
		options.ClientCertificate = certificate.Load
	}
	conn, err := openbao.New(options)
	if err != nil {
		return nil, err
	}
	b := &Backend{Conn: conn, Login: auth.New(conn, c.Auth, device)}
	b.Session = auth.NewSession(auth.Options{
		Login:            b.Login,
		Window:           time.Duration(c.Auth.LoginBeforeExpiry),
		RenewalIncrement: time.Duration(c.Auth.TokenRenewalIncrement),
		LoginTimeout:     time.Duration(c.Auth.LoginTimeout),
		RequestTimeout:   time.Duration(c.OpenBao.Timeout),
		Logger:           o.Logger,
		Observer:         o.Auth,
	})
	b.Transit = transit.NewVerified(transit.New(conn, b.Session, c.Transit.MountPath, c.Transit.KeyName),
		transit.VerifyOptions{Pin: c.Pin(), Logger: o.Logger})
	return b, nil
}

// Close discards the token and closes idle connections.
func (b *Backend) Close() {
	b.Session.Close()
	b.Conn.Close()
}
