package transition

import (
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// Request is an operator's permission for a change that weakens the encryption or loses a key.
type Request string

// The values are those of the flag --allow.
const (
	// Identity lets the API server read plaintext objects of an encrypted resource.
	Identity Request = "identity"
	// ResourceRemoval decrypts the resources that the goal does not encrypt.
	ResourceRemoval Request = "resource-removal"
	// KeyRemoval discards the keys that the bundle does not contain.
	KeyRemoval Request = "key-removal"
)

// Requests lists every Request.
var Requests = []Request{Identity, ResourceRemoval, KeyRemoval}

// RequestError means that the next step needs a Request that the operator has not made.
type RequestError struct {
	Request Request
	// Affected names the resources or keys.
	Affected []string
}

func (e *RequestError) Error() string {
	affected := strings.Join(e.Affected, ", ")
	switch e.Request {
	case Identity:
		return fmt.Sprintf("the API server cannot read these plaintext objects: %s; this is expected after restoring a backup from "+
			"before their encryption, and otherwise means that an API server ran without its flags or that someone wrote to etcd; "+
			"to accept the objects and encrypt them, run the command on one node with --allow %s", affected, e.Request)
	case ResourceRemoval:
		return fmt.Sprintf("the bundle does not encrypt these resources, which are encrypted now: %s; use the cluster's newest bundle, "+
			"add them with 'kubectl baokms init --resources', or pass --allow %s to store them in plaintext", affected, e.Request)
	default:
		return fmt.Sprintf("the bundle lacks these keys, which this node has now: %s; use the cluster's newest bundle, or pass the API "+
			"server's EncryptionConfiguration to 'kubectl baokms init --migrate-from'; if no backup needs the keys, pass --allow %s",
			affected, e.Request)
	}
}

// CheckRequests returns a *RequestError if reaching f.Goal from f.Current decrypts a resource or loses
// a key without the operator's request. It needs neither f.Peers nor f.Data.
func (f Facts) CheckRequests() error {
	var decrypted []string
	for _, resource := range listResources(f.Current, f.Goal) {
		if f.Goal.writer(resource) == plaintext && !slices.Equal(f.Current.Keys(resource), []key{plaintext}) {
			decrypted = append(decrypted, resource)
		}
	}
	if err := f.CheckKeysKept(f.Current.ListKeys()); err != nil {
		return err
	}
	return f.require(ResourceRemoval, decrypted)
}

// CheckKeysKept returns a *RequestError if neither f.Goal nor f.Spare has one of the keys, unless the
// operator has requested their removal.
func (f Facts) CheckKeysKept(keys []encryptionconfig.Key) error {
	var lost []string
	for _, k := range keys {
		isKept := func(l Layout) bool { return l.Uses(k.Material) }
		if k != plaintext && !isKept(f.Goal) && !slices.ContainsFunc(f.Spare, isKept) {
			lost = append(lost, k.String())
		}
	}
	return f.require(KeyRemoval, lost)
}

func (f Facts) require(request Request, affected []string) error {
	if len(affected) == 0 || slices.Contains(f.Allowed, request) {
		return nil
	}
	return &RequestError{Request: request, Affected: affected}
}
