package launcher

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/baoclient"
)

const (
	healthPath     = "/v1/sys/health"
	pollInterval   = 100 * time.Millisecond
	requestTimeout = 5 * time.Second
	// logInterval separates the messages that explain why a node has not finished joining.
	logInterval = 30 * time.Second
)

// join runs the server with config.joinText until it has the cluster's data, and then stops it. In the
// meantime, the API address answers only health checks.
func join(ctx context.Context, binary string, config serverConfig, logger *slog.Logger) error {
	node, err := newJoiningNode(config)
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", config.address)
	if err != nil {
		return err
	}
	defer listener.Close()
	healthServer := node.newHealthServer()
	defer healthServer.Close()
	go func() { _ = healthServer.ServeTLS(listener, "", "") }() // The goroutine ends with Close.

	file, err := os.CreateTemp("", "join-*.hcl")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.WriteString(config.joinText)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}

	cmd := exec.Command(binary, "server", "-config="+file.Name())
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting OpenBao: %w", err)
	}
	running, markExited := context.WithCancelCause(ctx)
	exited := make(chan struct{})
	go func() { // The goroutine ends with the process.
		_ = cmd.Wait()
		markExited(fmt.Errorf("OpenBao stopped with %s before it joined", cmd.ProcessState))
		close(exited)
	}()
	err = node.waitForData(running, logger)
	_ = cmd.Process.Signal(syscall.SIGTERM)
	<-exited
	return err
}

// joiningNode is a server that only its own pod can reach.
type joiningNode struct {
	config serverConfig
	local  *api.Client
}

func newJoiningNode(config serverConfig) (*joiningNode, error) {
	n := &joiningNode{config: config}
	var err error
	n.local, err = baoclient.New(baoclient.Options{Address: "http://localhost", Dial: n.dialSocket, Timeout: requestTimeout})
	return n, err
}

func (n *joiningNode) dialSocket(ctx context.Context, _, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", n.config.socket)
}

// newHealthServer returns a server through which the kubelet and the controller see that the node is
// empty or sealed. It hides an unsealed node, which would receive traffic just before its restart.
func (n *joiningNode) newHealthServer() *http.Server {
	quiet := slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL = &url.URL{Scheme: "http", Host: "localhost", Path: healthPath, RawQuery: r.Out.URL.RawQuery}
		},
		Transport: &http.Transport{DialContext: n.dialSocket, DisableKeepAlives: true},
		ErrorLog:  quiet,
	}
	handler := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == healthPath {
			if health, err := n.local.Sys().HealthWithContext(r.Context()); err == nil && health.Sealed {
				proxy.ServeHTTP(w, r)
				return
			}
		}
		http.Error(w, "this node has not joined its cluster yet", http.StatusServiceUnavailable)
	}
	// The certificate may be renewed while the node waits.
	loadCertificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		certificate, err := tls.LoadX509KeyPair(n.config.certFile, n.config.keyFile)
		return &certificate, err
	}
	return &http.Server{
		Handler:     http.HandlerFunc(handler),
		TLSConfig:   &tls.Config{GetCertificate: loadCertificate, MinVersion: tls.VersionTLS12},
		ReadTimeout: requestTimeout,
		ErrorLog:    quiet,
	}
}

// waitForData returns nil when checkData succeeds, or the cause of the cancellation of ctx.
func (n *joiningNode) waitForData(ctx context.Context, logger *slog.Logger) error {
	for loggedAt := time.Now(); ; {
		err := n.checkData(ctx)
		if err == nil {
			return nil
		}
		if time.Since(loggedAt) > logInterval {
			logger.Info("node.joining", "cause", err.Error())
			loggedAt = time.Now()
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pollInterval):
		}
	}
}

// checkData returns an error unless the node has applied everything that the leader had applied at the
// start of the call. Being unsealed is not enough: a node unseals in the middle of the Raft log, and could
// not connect to its peers after a restart without their current keys.
func (n *joiningNode) checkData(ctx context.Context) error {
	own, err := n.local.Sys().LeaderWithContext(ctx)
	switch {
	case err != nil:
		return err
	case own.IsSelf:
		return nil
	case own.LeaderAddress == "":
		return errors.New("the node knows no leader")
	}
	wanted, err := n.readAppliedIndex(ctx, own.LeaderAddress)
	if err != nil {
		return fmt.Errorf("querying the leader: %w", err)
	}
	// A busy leader is always ahead, so allow the node a moment to reach this index.
	for deadline := time.Now().Add(requestTimeout); own.RaftAppliedIndex < wanted; time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			return fmt.Errorf("the node has applied %d of %d Raft entries", own.RaftAppliedIndex, wanted)
		}
		if own, err = n.local.Sys().LeaderWithContext(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (n *joiningNode) readAppliedIndex(ctx context.Context, leaderAddress string) (uint64, error) {
	ca, err := os.ReadFile(n.config.caFile)
	if err != nil {
		return 0, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	leader, err := baoclient.New(baoclient.Options{
		Address: leaderAddress, RootCAs: roots, ServerName: n.config.serverName, Timeout: requestTimeout,
	})
	if err != nil {
		return 0, err
	}
	response, err := leader.Sys().LeaderWithContext(ctx)
	if err != nil {
		return 0, err
	}
	if !response.IsSelf {
		return 0, fmt.Errorf("%s is no longer the leader", leaderAddress)
	}
	return response.RaftAppliedIndex, nil
}
