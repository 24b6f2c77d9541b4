package robustness

import (
	"cmp"
	"fmt"

	"github.com/baokms/baokms/test/framework"
)

// This file decides when the oracle can reuse the result of a node's previous boot.

// boot is the result of starting a copy of a node.
type boot struct {
	// inputs is a digest of the node's files and of what OpenBao has for the cluster.
	inputs string
	// reads has the result of reading an object with each encryption that etcd contained.
	reads    map[encryption]error
	writeErr error
}

// encryption holds everything about a stored value that decides whether a node can read it.
type encryption struct {
	resource, provider, keyID string
	exists                    bool
}

func findEncryption(o object, values map[string][]byte) encryption {
	value, exists := values[o.etcdKey()]
	e := encryption{resource: o.resource, exists: exists}
	if envelope, err := framework.ParseEncryptedValue(value); err == nil {
		e.provider, e.keyID = envelope.Provider, envelope.KeyID
	}
	return e
}

func newBoot(inputs string, result bootResult, expected ledger, values map[string][]byte) boot {
	b := boot{inputs: inputs, reads: map[encryption]error{}, writeErr: result.writeErr}
	for _, o := range expected.listObjects() {
		e := findEncryption(o, values)
		b.reads[e] = cmp.Or(b.reads[e], result.unreadable[o])
	}
	return b
}

// predict returns the result of another boot, unless an input has changed or an encryption is new. It does not
// compare the objects with the ledger, so a recovery ends with a boot of every node.
func (b boot) predict(inputs string, expected ledger, values map[string][]byte) (result bootResult, isKnown bool) {
	result = bootResult{unreadable: map[object]error{}, writeErr: b.writeErr}
	for _, o := range expected.listObjects() {
		err, wasRead := b.reads[findEncryption(o, values)]
		if !wasRead {
			return result, false
		}
		if err != nil {
			result.unreadable[o] = err
		}
	}
	return result, inputs == b.inputs
}

// describeOpenBao returns the keys, roles and policies of all providers so far.
func (c *cluster) describeOpenBao() []byte {
	c.t.Helper()
	script := `curl -ks -H "X-Vault-Token: $BAO_TOKEN"`
	for i := instance(1); i <= c.current; i++ {
		script += fmt.Sprintf(" $BAO_ADDR/v1/{%s,auth/cert-kms%s/certs/%[3]s,sys/policies/acl/transit-kms/%[3]s}", i.keyPath(), i.suffix(), i.name())
	}
	return []byte(c.workstation.mustRun(script + ` | sed 's/"request_id":"[^"]*"//'`))
}
