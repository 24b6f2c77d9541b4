package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// secretsPerRound is the number of Secrets that each API server writes and reads in one round.
const secretsPerRound = 100

// apiServerTarget collects the latencies of an API server with one encryption provider.
type apiServerTarget struct {
	name                          string
	client                        kubernetes.Interface
	writeLatencies, readLatencies []time.Duration
}

// benchmarkAPIServers compares Secret latency without encryption, with local keys and with the
// provider. It interleaves the measurements so that background load affects all servers equally.
func benchmarkAPIServers(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "bk")
	if err != nil {
		return err
	}
	cleanups := []func() error{framework.ReleasePorts, func() error { return os.RemoveAll(dir) }}
	defer func() {
		for _, cleanup := range slices.Backward(cleanups) {
			err = errors.Join(err, cleanup())
		}
	}()
	bao, err := framework.StartOpenBao(ctx, framework.OpenBaoOptions{Dir: filepath.Join(dir, "bao"), NoAudit: true})
	if err != nil {
		return err
	}
	cleanups = append(cleanups, bao.Stop)
	files, err := framework.WriteProviderConfig(filepath.Join(dir, "provider"), bao, framework.ProviderConfig{})
	if err != nil {
		return err
	}
	provider, err := framework.StartProvider(ctx, framework.ProviderOptions{Files: files})
	if err != nil {
		return err
	}
	cleanups = append(cleanups, provider.Stop)

	key := map[string]any{"keys": []map[string]string{{"name": "key", "secret": "c2l4dGVlbiBieXRlcywgYW5kIHNpeHRlZW4gbW9yZSE="}}}
	var targets []*apiServerTarget
	for i, variant := range []struct {
		name     string
		provider framework.EncryptionProvider
	}{
		{"no encryption", framework.Identity()},
		{"aescbc (local key)", framework.EncryptionProvider{"aescbc": key}},
		{"secretbox (local key)", framework.EncryptionProvider{"secretbox": key}},
		{"bao-kms-provider", framework.KMS("openbao", files.Socket)},
	} {
		serverDir := filepath.Join(dir, fmt.Sprint(i))
		etcd, err := framework.StartEtcd(ctx, framework.EtcdOptions{Dir: filepath.Join(serverDir, "etcd")})
		if err != nil {
			return err
		}
		cleanups = append(cleanups, etcd.Stop)
		config := filepath.Join(serverDir, "encryption.yaml")
		if err := framework.EncryptSecrets(variant.provider).Write(config); err != nil {
			return err
		}
		api, err := framework.StartAPIServer(ctx, framework.APIServerOptions{
			Dir: filepath.Join(serverDir, "api"), Etcd: etcd, EncryptionConfig: config,
		})
		if err != nil {
			return err
		}
		cleanups = append(cleanups, api.Stop)
		client, err := kubernetes.NewForConfig(testenv.RESTConfig(api))
		if err != nil {
			return err
		}
		targets = append(targets, &apiServerTarget{name: variant.name, client: client})
	}
	for round := range rounds {
		for _, target := range targets {
			if err := target.runRound(ctx, round); err != nil {
				return err
			}
		}
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "\twrite p50 us\tread p50 us\t")
	for _, target := range targets {
		fmt.Fprintf(table, "%s\t%d\t%d\t\n",
			target.name, median(target.writeLatencies).Microseconds(), median(target.readLatencies).Microseconds())
	}
	return table.Flush()
}

// runRound creates Secrets of 1 KiB and then reads each of them.
func (target *apiServerTarget) runRound(ctx context.Context, round int) error {
	secrets := target.client.CoreV1().Secrets("default")
	measure := func(latencies *[]time.Duration, call func(name string) error) error {
		for i := range secretsPerRound {
			start := time.Now()
			if err := call(fmt.Sprintf("secret-%d-%d", round, i)); err != nil {
				return fmt.Errorf("%s: %w", target.name, err)
			}
			*latencies = append(*latencies, time.Since(start))
		}
		return nil
	}
	return errors.Join(measure(&target.writeLatencies, func(name string) error {
		secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string][]byte{"value": make([]byte, 1024)}}
		_, err := secrets.Create(ctx, secret, metav1.CreateOptions{})
		return err
	}), measure(&target.readLatencies, func(name string) error {
		_, err := secrets.Get(ctx, name, metav1.GetOptions{})
		return err
	}))
}

func median(samples []time.Duration) time.Duration {
	slices.Sort(samples)
	return samples[len(samples)/2]
}
