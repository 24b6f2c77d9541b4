package metrics

import (
	"reflect"
	"testing"
)

func TestEvaluate(t *testing.T) {
	own, previous, foreign, secrets := []string{"v2"}, []string{"v1"}, []string{"other"}, []string{"secrets"}
	versions := []string{"v1", "v2"}
	ready := &ProviderFacts{IsReady: true, KeyIDHashes: versions}
	unready := &ProviderFacts{KeyIDHashes: versions}
	unused := &ProviderFacts{IsReady: true, IsUnused: true, KeyIDHashes: versions}
	// encryptingWith returns the facts of an API server that has written with the provider.
	encryptingWith := func(f APIServerFacts) *APIServerFacts {
		f.KeyIDHashes, f.WriteKeyIDHashes = own, own
		return &f
	}
	encrypting := encryptingWith(APIServerFacts{})
	var (
		encrypted    = Verdict{Result: Encrypting, Reason: ReasonEncryptedWrites}
		plaintext    = Verdict{Result: NotEncrypting, Reason: ReasonPlaintextWrites, Resources: secrets}
		notPolled    = Verdict{Result: NotEncrypting, Reason: ReasonProviderNotPolled}
		keyNotLoaded = Verdict{Result: NotEncrypting, Reason: ReasonKeyNotLoaded}
		notObserved  = Verdict{Result: Unknown, Reason: ReasonNotObserved}
		undated      = Verdict{Result: Unknown, Reason: ReasonUndatedPlaintext, Resources: secrets}
		noWrites     = Verdict{Result: Unknown, Reason: ReasonNoEncryptedWrites}
		unattributed = Verdict{Result: Unknown, Reason: ReasonUnattributedPlaintext}
	)
	for _, c := range []struct {
		name      string
		provider  *ProviderFacts
		apiServer *APIServerFacts
		want      Verdict
	}{
		{"encrypting", ready, encrypting, encrypted},
		{"previous key version", ready, &APIServerFacts{KeyIDHashes: previous, WriteKeyIDHashes: previous}, encrypted},

		{"plaintext and encrypted writes", ready, encryptingWith(APIServerFacts{PlaintextResources: secrets}), plaintext},
		{"plaintext without provider facts", nil, &APIServerFacts{PlaintextResources: secrets}, plaintext},
		{"plaintext and an unused provider", unused, &APIServerFacts{PlaintextResources: secrets}, plaintext},
		{"unused despite earlier writes", unused, encrypting, notPolled},
		{"unused without metrics", unused, nil, notPolled},
		{"no keys", ready, &APIServerFacts{}, keyNotLoaded},
		{"only another provider", ready, &APIServerFacts{KeyIDHashes: foreign, WriteKeyIDHashes: foreign}, keyNotLoaded},
		{"no keys and undated plaintext", ready, &APIServerFacts{UndatedPlaintextResources: secrets}, keyNotLoaded},

		{"no facts", nil, nil, notObserved},
		{"no provider facts", nil, encrypting, notObserved},
		{"no metrics", ready, nil, notObserved},
		{"unready provider with earlier writes", unready, encrypting, notObserved},
		{"unready provider has announced no key", unready, &APIServerFacts{}, notObserved},
		{"undated plaintext", ready, encryptingWith(APIServerFacts{UndatedPlaintextResources: secrets}), undated},
		{"idle", ready, &APIServerFacts{KeyIDHashes: own}, noWrites},
		{"idle with unattributed plaintext", ready, &APIServerFacts{KeyIDHashes: own, HasUnattributedPlaintext: true}, noWrites},
		{"another provider first", ready, &APIServerFacts{KeyIDHashes: []string{"other", "v2"}, WriteKeyIDHashes: foreign}, noWrites},
		{"unattributed plaintext", ready, encryptingWith(APIServerFacts{HasUnattributedPlaintext: true}), unattributed},
	} {
		if got := Evaluate(Facts{Provider: c.provider, APIServer: c.apiServer}); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: Evaluate() = %+v, want %+v", c.name, got, c.want)
		}
	}
}
