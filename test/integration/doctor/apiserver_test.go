package doctor

import (
	"testing"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
)

func TestOwnCommandsDoNotCountAsAPIServer(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	node.startProvider(t)
	runDoctor(t, node)
	assertFindings(t, doctor.Probe(t.Context(), node.files.Socket, ""))
	r := runDoctor(t, node)
	assertCheck(t, r, "apiserver.usage", report.Skip, "", "no API server")
	assertCheck(t, r, "apiserver.writes", report.Skip, "", "--api-server-metrics-file")

	_, err := kmstest.NewClient(t, node.provider).Status(t.Context(), &kmsapi.StatusRequest{})
	must.Succeed(t, err)
	assertPassed(t, runDoctor(t, node), "apiserver.usage")
}
