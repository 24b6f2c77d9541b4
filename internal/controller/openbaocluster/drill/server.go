package drill

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/baoclient"
)

const healthPollInterval = 200 * time.Millisecond

const serverConfig = `api_addr     = "http://%[1]s"
cluster_addr = "https://%[2]s"

listener "tcp" {
  address         = %[1]q
  cluster_address = %[2]q
  tls_disable     = true
}

storage "raft" {
  path                   = %[3]q
  node_id                = "restore-drill"
  performance_multiplier = 1
}

`

// server is a temporary OpenBao process.
type server struct {
	cmd     *exec.Cmd
	exited  chan struct{}
	client  *api.Client
	timeout time.Duration
}

func startServer(o Options) (*server, error) {
	configFile := filepath.Join(o.Dir, "config.hcl")
	config := fmt.Sprintf(serverConfig, o.Address, o.ClusterAddress, o.Dir) + o.SealConfig
	if err := os.WriteFile(configFile, []byte(config), 0o600); err != nil {
		return nil, err
	}
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(clientIP)}}
	client, err := baoclient.New(baoclient.Options{Address: "http://" + o.Address, Dial: dialer.DialContext, Timeout: o.StepTimeout})
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(o.Binary, "server", "-config="+configFile)
	cmd.Stdout, cmd.Stderr = o.Log, o.Log
	if o.AllowConnections {
		err = cmd.Start()
	} else {
		err = startWithoutConnections(cmd)
	}
	if err != nil {
		return nil, fmt.Errorf("starting OpenBao: %w", err)
	}
	s := &server{cmd: cmd, exited: make(chan struct{}), client: client, timeout: o.StepTimeout}
	go func() { // The goroutine ends with the process, at the latest in stop.
		_ = cmd.Wait()
		close(s.exited)
	}()
	return s, nil
}

func (s *server) stop() {
	_ = s.cmd.Process.Kill()
	<-s.exited
}

// initialize waits until the server is active and gives the client its root token.
func (s *server) initialize(ctx context.Context) error {
	if _, err := s.waitForHealth(ctx, func(h *api.HealthResponse) bool { return !h.Initialized }); err != nil {
		return err
	}
	response, err := s.client.Sys().InitWithContext(ctx, &api.InitRequest{})
	if err != nil {
		return err
	}
	s.client.SetToken(response.RootToken)
	_, err = s.waitForHealth(ctx, isActive)
	return err
}

func isActive(health *api.HealthResponse) bool { return !health.Sealed && !health.Standby }

func (s *server) waitForHealth(ctx context.Context, accept func(*api.HealthResponse) bool) (*api.HealthResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	for {
		if health, err := s.client.Sys().HealthWithContext(ctx); err == nil && accept(health) {
			return health, nil
		}
		select {
		case <-s.exited:
			return nil, fmt.Errorf("the server stopped with %s", s.cmd.ProcessState)
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(healthPollInterval):
		}
	}
}
