package install

import (
	"context"
	"slices"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/provider/kms"
)

// seedResults is the outcome of decrypting the seeds of the stored objects. It replaces the key versions
// in the provider's report, which can be disabled.
type seedResults []evidence.KeyProblem

// decryptSeeds asks the provider to decrypt each distinct seed that the live objects need.
func (i *installer) decryptSeeds(ctx context.Context, data storedData) (seedResults, error) {
	if len(data.keys) == 0 {
		return nil, nil
	}
	client, err := kms.NewClient(i.spec.socketPath)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if err := data.scan.DecryptSeeds(ctx, data.seeds, []evidence.Decrypter{client}, func(int, int) {}); err != nil {
		return nil, err
	}
	return data.scan.KeyCheck.Problems, nil
}

// checkRejected refuses if the provider has rejected a seed.
func (r seedResults) checkRejected() error {
	n := slices.IndexFunc(r, func(p evidence.KeyProblem) bool { return p.Reason == evidence.KeyRejected })
	if n < 0 {
		return nil
	}
	return refuse("the provider on this node cannot decrypt %s that need version %d; run 'bao-kms-provider verify-rotation' to see "+
		"whether that version is retired, blocked or missing, and follow docs/troubleshoot.md#failed-decryptions",
		r[n].Resource, r[n].TransitVersion)
}

// rejectsAll reports whether there are keys, and the provider has rejected a seed of each.
func (r seedResults) rejectsAll(keys []report.Key) bool {
	for _, key := range keys {
		if !slices.ContainsFunc(r, func(p evidence.KeyProblem) bool {
			return p.Reason == evidence.KeyRejected && p.KeyIDHash == key.KeyIDHash
		}) {
			return false
		}
	}
	return len(keys) > 0
}

// checkDecrypted is like checkRejected, but also refuses if the provider gave no answer for a seed.
func (r seedResults) checkDecrypted() error {
	if err := r.checkRejected(); err != nil || len(r) == 0 {
		return err
	}
	return refuse("%w: the provider could not be asked to decrypt the stored objects; run '%s'", ErrVerdictUnknown, health.DoctorCommand)
}
