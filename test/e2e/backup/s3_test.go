package backup

import (
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

const (
	bucket    = "backups"
	accessKey = "test-access-key"
	secretKey = "test-secret-key"
)

var credentialsEnv = []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}

// seaweedFS is a running S3 server with TLS and one bucket.
type seaweedFS struct {
	client *minio.Client
	caFile string
	// master is HOST:PORT.GRPCPORT.
	master string
}

func startSeaweedFS(t *testing.T) *seaweedFS {
	t.Helper()
	binary, dir, ca := testenv.SeaweedFSBinary(t), testenv.Dir(t), testenv.CA(t)
	files, err := ca.Issue("s3", framework.CertRequest{CommonName: "s3", Hosts: []string{"127.0.0.1"}})
	must.Succeed(t, err)
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.raftHashicorp", "-master.electionTimeout=1s", "-master.volumeSizeLimitMB=16",
		"-volume.max=100", "-volume.minFreeSpace=0", "-volume.preStopSeconds=0", "-filer.localSocket=" + dir + "/filer.sock",
		"-s3", "-s3.port.iceberg=0", "-s3.localSocket=" + dir + "/s3.sock", "-s3.cert.file=" + files.CertFile, "-s3.key.file=" + files.KeyFile,
	}
	ports := map[string]string{}
	components := []string{"master", "volume", "filer", "s3"}
	for _, component := range components {
		for _, flag := range []string{component + ".port", component + ".port.grpc"} {
			_, ports[flag], _ = net.SplitHostPort(testenv.Address(t))
			args = append(args, "-"+flag+"="+ports[flag])
		}
	}
	process, err := framework.Run(credentialsEnv, binary, args...)
	must.Succeed(t, err)
	t.Cleanup(func() {
		process.Kill()                         // A graceful shutdown takes many seconds.
		for _, component := range components { // The location of these sockets is not configurable.
			os.Remove("/tmp/seaweedfs-" + component + "-grpc-" + ports[component+".port.grpc"] + ".sock")
		}
		if t.Failed() {
			t.Log(framework.LastLines(process.Logs(), 30))
		}
	})

	s := &seaweedFS{caFile: ca.CertFile(), master: "127.0.0.1:" + ports["master.port"] + "." + ports["master.port.grpc"]}
	s.client, err = minio.New("127.0.0.1:"+ports["s3.port"], &minio.Options{
		Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Secure: true, MaxRetries: 1,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}},
	})
	must.Succeed(t, err)
	poll.UntilSuccess(t, "the bucket to accept writes", func() error {
		_ = s.client.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{}) // An earlier attempt may have created it.
		return s.put(t, "probe", "data")
	})
	return s
}

func (s *seaweedFS) put(t *testing.T, name, content string) error {
	_, err := s.client.PutObject(t.Context(), bucket, name, strings.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	return err
}

func (s *seaweedFS) newStore(*testing.T) store {
	prefix := "clusters/" + rand.Text()
	return store{
		flags: []string{"--s3-endpoint", s.client.EndpointURL().String(), "--s3-bucket", bucket, "--s3-prefix", prefix, "--s3-ca", s.caFile},
		env:   credentialsEnv,
		listFiles: func(t *testing.T) []string {
			var names []string
			for object := range s.client.ListObjectsIter(t.Context(), bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
				must.Succeed(t, object.Err)
				names = append(names, strings.TrimPrefix(object.Key, prefix+"/"))
			}
			return names
		},
		writeFile: func(t *testing.T, name, content string) { must.Succeed(t, s.put(t, prefix+"/"+name, content)) },
	}
}

// exceedQuota fills the bucket beyond a quota and waits until the server rejects writes.
func (s *seaweedFS) exceedQuota(t *testing.T) {
	t.Helper()
	data := make([]byte, 3<<20)
	rand.Read(data)
	must.Succeed(t, s.put(t, "filler", string(data)))
	poll.UntilSuccess(t, "the quota to be enforced", func() error {
		shell := exec.CommandContext(t.Context(), testenv.SeaweedFSBinary(t), "-logtostderr", "shell", "-master="+s.master)
		shell.Env = []string{"TMPDIR=" + t.TempDir()}
		shell.Stdin = strings.NewReader("s3.bucket.quota -name=" + bucket + " -op=set -sizeMB=1\ns3.bucket.quota.enforce -apply\n")
		output, _ := shell.CombinedOutput()
		if s.put(t, "probe", "data") == nil {
			return fmt.Errorf("the bucket accepts writes: %s", output)
		}
		return nil
	})
}

func TestS3Store(t *testing.T) {
	t.Parallel()
	testStore(t, startSeaweedFS(t).newStore)
}

// The command waits a minute for the endpoint.
func TestUnreachableS3IsReported(t *testing.T) {
	t.Parallel()
	s := store{flags: []string{"--s3-endpoint=https://" + testenv.Address(t), "--s3-bucket", bucket}, env: credentialsEnv}
	s.expectError(t, snapshot.ErrStoreUnavailable, "check-backups")
}

func TestS3FailuresPruneNothing(t *testing.T) {
	t.Parallel()
	s3, bao := startSeaweedFS(t), startServer(t)
	s := s3.newStore(t)
	first, second := s.expectSuccess(t, bao.snapshotArgs()...), s.expectSuccess(t, bao.snapshotArgs("--keep=2")...)

	for name, flag := range map[string]string{
		"missing bucket":        "--s3-bucket=misspelled",
		"untrusted certificate": "--s3-ca=",
	} {
		t.Run(name, func(t *testing.T) {
			s.expectError(t, snapshot.ErrStoreUnavailable, bao.snapshotArgs(flag)...)
			s.expectError(t, snapshot.ErrStoreUnavailable, "check-backups", flag)
		})
	}
	t.Run("wrong credentials", func(t *testing.T) {
		wrong := s
		wrong.env = []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=wrong"}
		wrong.expectError(t, snapshot.ErrStoreAccessDenied, bao.snapshotArgs()...)
		wrong.expectError(t, snapshot.ErrStoreAccessDenied, "check-backups")
	})
	t.Run("full bucket", func(t *testing.T) {
		s3.exceedQuota(t) // SeaweedFS has no specific error code for this case.
		s.expectError(t, snapshot.ErrStoreUnavailable, bao.snapshotArgs()...)
	})
	s.expectSnapshots(t, first, second)
}

// The test simulates the credential endpoint of EKS Pod Identity.
func TestS3WorkloadIdentity(t *testing.T) {
	t.Parallel()
	s, tokenFile := startSeaweedFS(t).newStore(t), filepath.Join(t.TempDir(), "token")
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "valid" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `{"AccessKeyId":%q,"SecretAccessKey":%q,"Expiration":"2100-01-01T00:00:00Z"}`, accessKey, secretKey)
	}))
	t.Cleanup(agent.Close)
	s.env = []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + agent.URL, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + tokenFile}

	must.Succeed(t, os.WriteFile(tokenFile, []byte("valid"), 0o600))
	s.expectSuccess(t, "check-backups")
	must.Succeed(t, os.WriteFile(tokenFile, []byte("expired"), 0o600))
	s.expectError(t, snapshot.ErrStoreUnavailable, "check-backups")
}
