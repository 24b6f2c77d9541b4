package manager

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan"
	"github.com/baokms/baokms/internal/process"
	"github.com/baokms/baokms/internal/reporter"
	"github.com/baokms/baokms/internal/testutil/logtest"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// A manager and a reporter that are upgraded before the CRDs are not ready and report the remedy.
// They recover when the CRDs are upgraded.
func TestOutdatedCRDs(t *testing.T) {
	t.Parallel()
	api := testenv.APIServer(t, framework.APIServerOptions{Etcd: managertest.Env.Etcd, Flags: []string{"--etcd-prefix=/older"}})
	files := envtest.CRDInstallOptions{Paths: []string{filepath.Join(managertest.Env.Root, "config", "crd", "bases")}}
	if err := envtest.ReadCRDFiles(&files); err != nil {
		t.Fatal(err)
	}
	current := files.CRDs
	var older []*apiextensionsv1.CustomResourceDefinition
	for _, crd := range current {
		crd = crd.DeepCopy()
		version := &crd.Spec.Versions[0]
		spec := version.Schema.OpenAPIV3Schema.Properties["spec"]
		if crd.Spec.Names.Kind == "KMSNodeReport" {
			delete(spec.Properties, "nodeName")
			version.SelectableFields, version.Schema.OpenAPIV3Schema.XValidations = nil, nil
			version.AdditionalPrinterColumns = nil
		} else {
			delete(version.Schema.OpenAPIV3Schema.Properties["status"].Properties, "validUntil")
			delete(spec.Properties, "retirement")
		}
		older = append(older, crd)
	}
	install := func(crds []*apiextensionsv1.CustomResourceDefinition) {
		t.Helper()
		if _, err := envtest.InstallCRDs(testenv.RESTConfig(api), envtest.CRDInstallOptions{CRDs: crds}); err != nil {
			t.Fatal(err)
		}
	}
	install(older)
	c, err := client.NewWithWatch(testenv.RESTConfig(api), client.Options{Scheme: managertest.Env.Scheme})
	if err != nil {
		t.Fatal(err)
	}
	// Create a plan that uses the older schema.
	old := managertest.NewObject("KMSRotationPlan", "old",
		managertest.Fields{"spec": managertest.Fields{"providerName": "p", "nodes": managertest.Fields{"names": []any{"cp-1"}}, "settleTime": "0s"}})
	if err := c.Create(t.Context(), old); err != nil {
		t.Fatal(err)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	log := &logtest.Buffer{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() {
		done <- kmsrotationplan.Run(ctx, testenv.RESTConfig(api),
			kmsrotationplan.Options{Options: process.Options{HealthProbeBindAddress: address, Logger: logger}})
	}()
	r, err := reporter.New(reporter.Options{Node: "cp-1", Socket: newReportSocket(t, "p").path, Client: c,
		Interval: 100 * time.Millisecond, Heartbeat: time.Second, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	go func() { done <- r.Start(ctx) }()
	t.Cleanup(func() {
		cancel()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
	ready := func(g gomega.Gomega, want int) {
		code, body, err := framework.Get(t.Context(), "http://"+address+"/readyz/crds")
		g.Expect(err).NotTo(gomega.HaveOccurred())
		g.Expect(code).To(gomega.Equal(want), body)
	}
	const remedy = "config/crd"
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(r.Ready()).To(gomega.MatchError(gomega.MatchRegexp("outdated.*" + remedy)))
		ready(g, http.StatusInternalServerError)
		g.Expect(strings.Count(log.String(), "crds.outdated")).To(gomega.Equal(1))
		g.Expect(log.String()).To(gomega.ContainSubstring(remedy))
	})
	install(current)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(r.Ready()).To(gomega.Succeed())
		ready(g, http.StatusOK)
		g.Expect(c.Get(t.Context(), client.ObjectKey{Name: "p.cp-1"}, &v1alpha1.KMSNodeReport{})).To(gomega.Succeed())
		reconciled := &v1alpha1.KMSRotationPlan{}
		g.Expect(c.Get(t.Context(), client.ObjectKeyFromObject(old), reconciled)).To(gomega.Succeed())
		g.Expect(reconciled.Status.ObservedGeneration).To(gomega.Equal(reconciled.Generation))
	})
	logOffset := len(log.String())
	// Roll back only the CRDs.
	install(older)
	settle := 0
	managertest.Eventually(t, func(g gomega.Gomega) {
		settle++ // Status writes succeed until the API server loads the older schema.
		change := fmt.Appendf(nil, `{"spec":{"settleTime":"%ds"}}`, settle)
		g.Expect(c.Patch(t.Context(), old, client.RawPatch(types.MergePatchType, change))).To(gomega.Succeed())
		g.Expect(log.String()[logOffset:]).To(gomega.MatchRegexp(`level=ERROR.*status\.validUntil.*` + remedy))
	})
}
