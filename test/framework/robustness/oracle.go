package robustness

import (
	"bytes"
	"context"
	_ "embed" // for the script
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/client-go/kubernetes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
)

const (
	oracleAddress = "10.88.2.1"
	// startTimeout detects an API server that neither starts nor exits.
	startTimeout = 2 * time.Minute
)

//go:embed testdata/boot-copy.sh
var bootCopyScript string

// productFiles matches what a node needs after a reboot, apart from its users.
const productFiles = "etc/{kubernetes,openbao-kms*,tmpfiles.d/openbao-kms*} etc/systemd/system/{,*.wants/}bao-kms-provider* var/lib/openbao-kms"

// archive returns the files that match some patterns. The providers are stopped meanwhile, so that their state
// is as consistent as after a crash.
func (h *host) archive(patterns string) []byte {
	h.t.Helper()
	return []byte(h.mustRun(`shopt -s nullglob
		systemctl kill --signal STOP 'bao-kms-provider*'
		trap "systemctl kill --signal CONT 'bao-kms-provider*'" EXIT
		cd /
		tar -c --numeric-owner --ignore-failed-read --sort name --mtime @0 ` + patterns))
}

// oracle boots a copy of each node on a copy of the data. Its requests reach no API server or provider of
// the cluster, which could otherwise learn of a fault from them.
type oracle struct {
	*machine
	etcd   *clientv3.Client
	client kubernetes.Interface
	// keyIDs has the key_id with which each Transit key version was first seen in etcd.
	keyIDs map[keyVersion]string
	// boots has the last result for each node. A boot takes seconds, and most steps change few nodes.
	boots map[string]boot
}

func (c *cluster) startOracle() *oracle {
	c.t.Helper()
	m := c.bootOnNetwork("oracle", oracleAddress)
	return &oracle{
		machine: m, etcd: m.startEtcd(oracleAddress), client: c.newClient(oracleAddress),
		keyIDs: map[keyVersion]string{}, boots: map[string]boot{},
	}
}

// keyVersion identifies a version of a Transit key by its number alone.
type keyVersion struct {
	instance instance
	number   int
}

func (v keyVersion) String() string {
	return fmt.Sprintf("version %d of %s", v.number, v.instance.name())
}

// observation is what the oracle has found at one time.
type observation struct {
	ledger ledger
	// plaintext lists the objects whose value appears in etcd.
	plaintext []object
	// lost has the objects that need a key version that OpenBao does not have.
	lost map[object]keyVersion
	// replaced is set if etcd has held data from two different keys with the same name and number.
	replaced *keyVersion
	// nodes has a result for each member.
	nodes map[string]bootResult
	// isUnchanged means that no node had to be booted, because nothing that decides its result has changed.
	isUnchanged bool
}

// bootResult describes a node after a reboot.
type bootResult struct {
	unreadable map[object]error
	// writeErr is set unless the API server stores a new Secret, and encrypts it.
	writeErr error
}

// observe examines the stored data and every member.
func (c *cluster) observe() observation {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), stepTimeout)
	defer cancel()
	start := time.Now()
	o := observation{lost: map[object]keyVersion{}, nodes: map[string]bootResult{}}
	var values map[string][]byte
	var err error
	c.writer.whilePaused(func() {
		o.ledger = c.writer.ledger.clone()
		values, err = readValues(ctx, c.etcd)
	})
	must.Succeed(c.t, err)
	c.examineValues(&o, values)
	openBao := c.describeOpenBao()
	var booted []string
	for _, h := range c.listMembers() {
		archive := h.archive("etc/{passwd,group} " + productFiles)
		inputs := digest(archive) + digest(openBao)
		result, isKnown := c.oracle.boots[h.name].predict(inputs, o.ledger, values)
		if !isKnown {
			must.Succeed(c.t, replaceValues(ctx, c.oracle.etcd, values))
			result, booted = c.oracle.bootCopy(ctx, archive, o.ledger), append(booted, h.name)
			c.oracle.boots[h.name] = newBoot(inputs, result, o.ledger, values)
		}
		o.nodes[h.name] = result
	}
	o.isUnchanged = len(booted) == 0
	c.transcript.Printf("oracle, after booting %v in %.0f s: %d objects; %v", booted, time.Since(start).Seconds(), len(o.ledger.acknowledged), o.summarize())
	return o
}

func (c *cluster) examineValues(o *observation, values map[string][]byte) {
	c.t.Helper()
	keys := c.readKeys()
	for _, object := range o.ledger.listObjects() {
		value := values[object.etcdKey()]
		if bytes.Contains(value, []byte(marker)) {
			o.plaintext = append(o.plaintext, object)
		}
		version, keyID, isEncrypted := c.parseValue(value)
		if !isEncrypted {
			continue
		}
		if key := keys[version.instance]; version.number < key.MinAvailable || version.number > key.Latest {
			o.lost[object] = version
		}
		if first, wasSeen := c.oracle.keyIDs[version]; !wasSeen {
			c.oracle.keyIDs[version] = keyID
		} else if first != keyID {
			o.replaced = &version
		}
	}
}

// parseValue takes the key from the provider's name, and the version from Transit's ciphertext.
func (c *cluster) parseValue(value []byte) (version keyVersion, keyID string, isEncrypted bool) {
	c.t.Helper()
	envelope, err := framework.ParseEncryptedValue(value)
	if err != nil {
		return version, "", false
	}
	version.instance = c.current
	for version.instance > 1 && !strings.HasPrefix(envelope.Provider, version.instance.name()) {
		version.instance--
	}
	digits, _, _ := strings.Cut(strings.TrimPrefix(string(envelope.EncryptedDEKSource), "vault:v"), ":")
	version.number, err = strconv.Atoi(digits)
	must.Succeed(c.t, err)
	return version, envelope.KeyID, true
}

// transitKey is a key's metadata. It is the zero value if the key does not exist.
type transitKey struct {
	Latest        int `json:"latest_version"`
	MinAvailable  int `json:"min_available_version"`
	MinDecryption int `json:"min_decryption_version"`
	MinEncryption int `json:"min_encryption_version"`
}

// readKeys returns the keys of all providers so far.
func (c *cluster) readKeys() map[instance]transitKey {
	c.t.Helper()
	keys := map[instance]transitKey{}
	for i := instance(1); i <= c.current; i++ {
		var response struct{ Data transitKey }
		// Only a missing key has an empty list of errors.
		body := c.workstation.mustRun(`until curl -ks -H "X-Vault-Token: $BAO_TOKEN" $BAO_ADDR/v1/` + i.keyPath() +
			` | grep -E '"latest_version"|"errors":\[\]'; do sleep 0.2; done`)
		must.Succeed(c.t, json.Unmarshal([]byte(body), &response))
		keys[i] = response.Data
	}
	return keys
}

// bootCopy starts a provider and an API server from a node's files, reads every object and writes one.
func (o *oracle) bootCopy(ctx context.Context, archive []byte, expected ledger) bootResult {
	o.t.Helper()
	if r := o.execute(ctx, archive, bootCopyScript); r.exitCode != 0 {
		o.t.Fatalf("copying a node: %s", r.output)
	}
	defer o.mustRun("systemctl stop kube-apiserver 'bao-kms-provider*'")
	startErr := o.startAPIServer(ctx)
	result := bootResult{unreadable: map[object]error{}, writeErr: startErr}
	for _, object := range expected.listObjects() {
		value, err := "", startErr
		if err == nil {
			value, err = object.read(ctx, o.client)
		}
		if err == nil && !expected.allows(object, value) {
			err = fmt.Errorf("its value is %q instead of %q", value, expected.acknowledged[object])
		}
		if err != nil {
			result.unreadable[object] = err
		}
	}
	if startErr == nil {
		result.writeErr = o.checkWrite(ctx)
	}
	return result
}

// oracleFlags omit the caches, APIs and plugins that would only make the start slower.
var oracleFlags = []string{
	"--etcd-servers=http://" + oracleAddress + ":2379", "--watch-cache=false", "--endpoint-reconciler-type=none",
	"--runtime-config=api/all=false,api/v1=true,apiregistration.k8s.io/v1=true", "--enable-priority-and-fairness=false", "--authorization-mode=AlwaysAllow",
	"--enable-admission-plugins=AlwaysAdmit",
	"--disable-admission-plugins=NamespaceLifecycle,ResourceQuota,MutatingAdmissionPolicy,MutatingAdmissionWebhook," +
		"ValidatingAdmissionPolicy,ValidatingAdmissionWebhook",
}

// startAPIServer returns an error if the API server exits.
func (o *oracle) startAPIServer(ctx context.Context) error {
	o.t.Helper()
	err := o.startPod(ctx, o.readFile(manifestPath), oracleFlags...)
	if err != nil {
		return err
	}
	hasAnswered := waitFor(ctx, startTimeout, func() bool {
		if o.client.Discovery().RESTClient().Get().AbsPath("/livez/ping").Do(ctx).Error() == nil {
			return true
		}
		if o.mustRun("systemctl show --value --property SubState kube-apiserver") != "running\n" {
			err = errors.New("the API server exits: " + framework.LastLines(string(o.readFile("/opt/log/kube-apiserver.log")), 1))
		}
		return err != nil
	})
	if !hasAnswered {
		o.t.Fatal("the oracle's API server does not start")
	}
	return err
}

func (o *oracle) checkWrite(ctx context.Context) error {
	o.t.Helper()
	probe := object{secrets, "oracle"}
	if err := probe.write(ctx, o.client, marker); err != nil {
		return fmt.Errorf("it cannot store a Secret: %w", err)
	}
	response, err := o.etcd.Get(ctx, probe.etcdKey())
	must.Succeed(o.t, err)
	if bytes.Contains(response.Kvs[0].Value, []byte(marker)) {
		return errors.New("it stores a new Secret in plaintext")
	}
	return nil
}
