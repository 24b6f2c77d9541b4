package openbao

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/baokms/baokms/internal/provider/fault"
)

// storageIndex is a parsed X-Vault-Index header, which identifies the storage state that a response
// reflects. Logins and renewals return the active node's index even when sent to a standby. See
// "Stale reads" in docs/design/openbao.md.
type storageIndex struct {
	header, cluster string
	value           uint64
}

// parseIndex returns the index in h, or nil if it is malformed or absent, as with older servers.
func parseIndex(h http.Header) *storageIndex {
	i := &storageIndex{header: h.Get("X-Vault-Index")}
	text, err := base64.StdEncoding.DecodeString(i.header)
	if err != nil {
		return nil
	}
	var content struct{ Cluster, Value string }
	if json.Unmarshal(text, &content) != nil {
		return nil
	}
	i.cluster = content.Cluster
	if i.value, err = strconv.ParseUint(content.Value, 10, 64); err != nil {
		return nil
	}
	return i
}

// ClusterID returns the cluster ID that OpenBao reported at the last login or renewal. It is empty
// before the first login and for servers older than 2.7.0.
func (c *Conn) ClusterID() string {
	if last := c.minIndex.Load(); last != nil {
		return last.cluster
	}
	return ""
}

// isBefore reports whether both indexes belong to the same cluster and i is older.
func (i *storageIndex) isBefore(other *storageIndex) bool {
	return i != nil && other != nil && i.cluster == other.cluster && i.value < other.value
}

// readsMetadata reports whether o is a metadata read, which must not return stale data.
func (o Operation) readsMetadata() bool { return o == MetadataRead || o == UpsertRead }

// grantsToken reports whether o is a login or renewal, whose response has the active node's index.
func (o Operation) grantsToken() bool { return o.isLogin() || o == TokenRenewSelf }

// unreachableHeader returns an index of the same cluster that no standby can have reached.
func (i *storageIndex) unreachableHeader() string {
	// Encoding a map of strings cannot fail.
	text, _ := json.Marshal(map[string]string{"cluster": i.cluster, "value": strconv.FormatInt(math.MaxInt64, 10)})
	return base64.StdEncoding.EncodeToString(text)
}

// errStandby marks an attempt that required the active node but reached a standby.
var errStandby = errors.New("the server is a standby")

// canSelectActiveNode reports whether the client can influence which node serves a read.
func (c *Conn) canSelectActiveNode() bool {
	return c.minIndex.Load() != nil || len(c.addresses.knownTargets()) > 1
}

// sendToActiveNode sends m to t so that the active node serves it. A removed Raft peer would
// otherwise return its last data indefinitely. Servers without index support cannot be told to
// forward a read, so they are skipped if they report that they are a standby.
func (c *Conn) sendToActiveNode(ctx context.Context, info callInfo, m message, t *target) ([]byte, error) {
	if m.forward = c.minIndex.Load() != nil; !m.forward {
		if h, err := c.queryHealth(ctx, info, t); err == nil && h.Standby {
			return nil, fault.Wrap(fault.Unavailable, info.op.Description(), errStandby)
		}
	}
	return c.sendTo(ctx, info, m, t)
}
