package doctor

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"

	grpcstatus "google.golang.org/grpc/status"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
)

const (
	socketRoundTrip       = "socket.roundtrip"
	reasonRoundTrip       = "roundtrip_failed"
	reasonUnexpectedKeyID = "other_key_id"
)

// Probe calls Status, Encrypt and Decrypt on the provider at the given socket path. Encrypt must
// return keyID or, if keyID is empty, the key_id from Status.
func Probe(ctx context.Context, socket, keyID string) *output.Report {
	e := newCheckEnv(Options{})
	e.config = config.Default()
	e.config.Server.SocketPath = socket
	checks := runChecks(ctx, e, []check{
		{socketKMS, report.ImpactAvailability, nil, probeStatus},
		{socketRoundTrip, report.ImpactAvailability, []string{socketKMS}, func(ctx context.Context, e *checkEnv) report.Check {
			return checkSocketRoundTrip(ctx, socket, cmp.Or(keyID, e.running.keyID))
		}},
	}, []string{socketKMS, socketRoundTrip})
	return (&output.Report{GeneratedAt: report.NewTime(e.now()), Checks: checks}).Finalize(output.KindProbe)
}

// probeStatus is like checkSocketKMS, but fails if no provider is running.
func probeStatus(ctx context.Context, e *checkEnv) report.Check {
	c := checkSocketKMS(ctx, e)
	if c.Result == report.Skip {
		return newFailure(reasonNotRunning, cmp.Or(c.Message, "the path is not a socket"), "run 'bao-kms-provider doctor'")
	}
	return c
}

// checkSocketRoundTrip encrypts and decrypts random data through the socket.
func checkSocketRoundTrip(ctx context.Context, socket, keyID string) report.Check {
	const uid, next = "bao-kms-provider-probe", "run 'bao-kms-provider doctor'"
	client, err := kms.NewClient(socket)
	if err != nil {
		return failFromProblem(reasonRoundTrip, err)
	}
	defer client.Close()
	seed := make([]byte, 32)
	_, _ = rand.Read(seed) // never fails
	encrypted, err := client.Encrypt(ctx, uid, seed)
	if err != nil {
		return newFailure(reasonRoundTrip, "Encrypt: "+grpcstatus.Convert(err).Message(), next)
	}
	if encrypted.KeyId != keyID {
		return newFailure(reasonUnexpectedKeyID, "the provider encrypts with an unexpected key_id",
			"compare the output of 'bao-kms-provider verify-rotation' on all nodes; if they do not "+
				"converge within minutes of a rotation, their configurations or keys differ")
	}
	decrypted, err := client.Decrypt(ctx, uid, encrypted)
	if err != nil {
		return newFailure(reasonRoundTrip, "Decrypt: "+grpcstatus.Convert(err).Message(), next)
	}
	if !bytes.Equal(decrypted.Plaintext, seed) {
		return newFailure(reasonRoundTrip, "the decrypted data does not match the original plaintext",
			"do not trust new ciphertext from this node, and "+next)
	}
	return report.Check{}
}
