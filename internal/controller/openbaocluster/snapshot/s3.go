package snapshot

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// These limits make a request to an unreachable endpoint fail within a minute.
const (
	s3DialTimeout = 10 * time.Second
	s3Attempts    = 3
)

// S3Options identifies a folder in an S3-compatible bucket. Credentials come from the standard AWS
// environment variables, a web identity token, or the container or instance metadata service.
type S3Options struct {
	// Endpoint is an http or https URL without a path. Prefix and Region are optional.
	Endpoint, Bucket, Prefix, Region string
	// CAFile is an optional PEM bundle that is trusted in addition to the public CAs.
	CAFile string
}

type s3Store struct {
	client *minio.Client
	bucket string
	prefix string // empty, or ends with a slash
}

func newS3Store(o S3Options) (Store, error) {
	endpoint, err := url.Parse(o.Endpoint)
	if err != nil || endpoint.Scheme != "https" && endpoint.Scheme != "http" {
		return nil, fmt.Errorf("the S3 endpoint %q is not an http or https URL", o.Endpoint)
	}
	transport, err := newS3Transport(o.CAFile)
	if err != nil {
		return nil, err
	}
	// A credential chain would hide a workload identity error by falling back to anonymous access.
	provider := credentials.Provider(&credentials.IAM{})
	if os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		provider = &credentials.EnvAWS{}
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds:      credentials.New(provider),
		Secure:     endpoint.Scheme == "https",
		Region:     o.Region,
		Transport:  transport,
		MaxRetries: s3Attempts,
	})
	if err != nil {
		return nil, fmt.Errorf("creating the S3 client: %w", err)
	}
	store := &s3Store{client: client, bucket: o.Bucket}
	if prefix := strings.Trim(o.Prefix, "/"); prefix != "" {
		store.prefix = prefix + "/"
	}
	return store, nil
}

// newS3Transport trusts the embedded Mozilla roots, because the manager image has no CA bundle.
func newS3Transport(caFile string) (*http.Transport, error) {
	roots := x509.NewCertPool()
	for root := range bundle.Roots() {
		certificate, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return nil, fmt.Errorf("parsing a public root certificate: %w", err)
		}
		roots.AddCertWithConstraint(certificate, root.Constraint)
	}
	if caFile != "" {
		if err := appendCAFile(roots, caFile); err != nil {
			return nil, err
		}
	}
	transport, err := minio.DefaultTransport(false)
	if err != nil {
		return nil, err
	}
	transport.DialContext = (&net.Dialer{Timeout: s3DialTimeout}).DialContext
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	return transport, nil
}

func (s *s3Store) List(ctx context.Context) ([]string, error) {
	var names []string
	for object := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix, Recursive: true}) {
		if object.Err != nil {
			return nil, classifyS3Error(object.Err)
		}
		names = append(names, strings.TrimPrefix(object.Key, s.prefix))
	}
	return names, classifyS3Error(ctx.Err()) // Cancellation can end the iteration without an error.
}

func (s *s3Store) Get(ctx context.Context, name string, w io.Writer) error {
	object, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return classifyS3Error(err)
	}
	defer object.Close()
	_, err = io.Copy(w, object)
	return classifyS3Error(err)
}

func (s *s3Store) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	// Buckets with Object Lock require Content-MD5.
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, r, size, minio.PutObjectOptions{SendContentMd5: true})
	return classifyS3Error(err)
}

func (s *s3Store) Delete(ctx context.Context, name string) error {
	err := classifyS3Error(s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// classifyS3Error adds a sentinel error. S3 has no standard response for an exceeded quota, so only
// those of Ceph and MinIO are recognized.
func classifyS3Error(err error) error {
	if err == nil {
		return nil
	}
	kind := ErrStoreUnavailable
	switch response := minio.ToErrorResponse(err); {
	case response.Code == minio.NoSuchKey:
		kind = fs.ErrNotExist
	case response.Code == "QuotaExceeded", response.Code == "XMinioAdminBucketQuotaExceeded",
		response.StatusCode == http.StatusInsufficientStorage:
		kind = ErrStoreFull
	case response.StatusCode == http.StatusForbidden, response.StatusCode == http.StatusUnauthorized:
		kind = ErrStoreAccessDenied
	}
	return fmt.Errorf("%w: %w", kind, err)
}
