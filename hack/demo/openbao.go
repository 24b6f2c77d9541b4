package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/baokms/baokms/test/framework/node"
)

// clusterDemo implements `make demo-openbao`. It operates an OpenBaoCluster on a Kubernetes node
// while a provider outside the cluster sends requests continuously.
type clusterDemo struct {
	*console
	*node.OpenBao
	load *loadGenerator
}

// runClusterDemo returns the errors of the demo and of its cleanup separately.
func runClusterDemo(ctx context.Context, out *console) (runErr, cleanupErr error) {
	t := &standaloneT{ctx: ctx}
	defer func() { cleanupErr = t.runCleanups() }()
	d := &clusterDemo{console: out}
	return d.run(ctx, t), nil
}

// operation is a change to the OpenBaoCluster.
type operation struct {
	title string
	// command is displayed to the user.
	command string
	// script performs the operation and defaults to command.
	script string
	// waitScript waits for the operation to complete and prints the result.
	waitScript string
}

func (d *clusterDemo) run(ctx context.Context, t *standaloneT) error {
	d.printHeading("Deploy OpenBao on Kubernetes")
	d.printLine("The first steps take about 30 seconds each.")
	if err := d.runStep("Start a Kubernetes node and the OpenBaoCluster controller", func() error {
		return t.catchFatal(func() { d.OpenBao = node.StartOpenBao(t) })
	}); err != nil {
		return err
	}
	d.printCommand("kubectl apply --server-side -k config/openbao-base")
	d.printCommand("kubectl apply --server-side -k OVERLAY")
	if err := d.runOperation(t, operation{
		title:      "Initialize OpenBao and scale it to three voters",
		command:    "kubectl apply -f bao.yaml",
		script:     "kubectl apply -f - <<'END'\n" + d.Spec + "END",
		waitScript: waitForReadyScript,
	}); err != nil {
		return err
	}

	d.printHeading("Connect a provider outside the cluster (docs/install/manual.md)")
	if err := d.runStep("Create the Transit key, policy and auth role, and start the provider", func() error {
		return t.catchFatal(func() {
			d.RunGuide("fetch-ca", "login")
			var err error
			if d.load, err = startLoadGenerator(ctx, d.InstallProvider()); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(d.load.stop)
		})
	}); err != nil {
		return err
	}
	d.printCommand("kubectl baokms init workload-a --address https://openbao.example.net:8200 --ca ca.pem …")
	d.printLine("The provider now receives ten Encrypt requests per second.")

	d.printHeading("Operate the cluster under load")
	for _, op := range []operation{
		{
			title:      "Replace the TLS certificate on all nodes without a restart",
			command:    "kubectl delete secret bao-tls",
			waitScript: waitForCertificateScript,
		},
		{
			title:      "Kill the leader and wait until OpenBao accepts writes again",
			command:    "kill -KILL PID  # on the leader's host",
			script:     "kill -KILL $(openbao_pid $(kubectl get bao bao -o jsonpath={.status.voters.leader}))",
			waitScript: waitForLeaderScript,
		},
		newScaleOperation(5),
		newScaleOperation(3),
	} {
		if err := d.runOperation(t, op); err != nil {
			return err
		}
	}
	if err := d.runStep("Decrypt data that was encrypted before these operations", func() error {
		return verifyDecrypt(ctx, d.load.client, d.load.first, d.load.seed)
	}); err != nil {
		return err
	}
	d.printHeading("Done. To deploy an OpenBaoCluster, see docs/openbao.md.")
	return nil
}

// runOperation performs op and prints its result and its effect on the provider's requests.
func (d *clusterDemo) runOperation(t *standaloneT, op operation) error {
	if op.script == "" {
		op.script = op.command
	}
	var output string
	if err := d.runStep(op.title, func() error {
		return t.catchFatal(func() { output = d.Run("{ " + op.script + "\n} > /dev/null\n" + op.waitScript) })
	}); err != nil {
		return err
	}
	d.printCommand(op.command)
	if strings.HasPrefix(output, "NAME") {
		d.printTable(output)
	} else {
		d.printValue("OpenBao", strings.TrimSpace(output))
	}
	if d.load != nil {
		d.printValue("provider", d.load.flushStats())
	}
	return nil
}

func (d *clusterDemo) printCommand(text string) { d.printLine("%s", d.dim("$ ")+text) }

func newScaleOperation(voters int) operation {
	wait := fmt.Sprintf("kubectl wait --for=jsonpath={.status.summary}=%d/%[1]d --timeout=4m openbaocluster/bao > /dev/null\n", voters)
	return operation{
		title:      fmt.Sprintf("Scale to %d voters", voters),
		command:    fmt.Sprintf(`kubectl patch bao bao --type merge -p '{"spec":{"replicas":%d}}'`, voters),
		waitScript: wait + waitForReadyScript,
	}
}

const (
	waitForReadyScript = `kubectl wait --for=condition=Ready --timeout=4m openbaocluster/bao > /dev/null
kubectl get openbaocluster bao`

	waitForCertificateScript = `
fingerprint() { openssl x509 -noout -fingerprint 2> /dev/null; }
for address in $(kubectl get pods --selector kms.baokms.io/openbao -o jsonpath='{.items[*].status.podIP}'); do
	until new=$(kubectl get secret bao-tls -o jsonpath='{.data.tls\.crt}' 2> /dev/null | base64 -d | fingerprint) &&
		[ "$(openssl s_client -connect $address:8200 < /dev/null 2> /dev/null | fingerprint)" = "$new" ]; do sleep 0.5; done
done
echo restarts per pod: $(kubectl get pods --selector kms.baokms.io/openbao \
	-o jsonpath='{.items[*].status.containerStatuses[*].restartCount}')`

	waitForLeaderScript = `until timeout 2 bao token create -ttl=1m; do sleep 0.1; done &> /dev/null
bao operator raft list-peers | awk '$3 == "leader" {print $1 " is the leader"}'`
)
