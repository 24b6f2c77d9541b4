package managertest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/onsi/gomega"
)

// ReportPeakMemory reports the peak resident memory of a process.
func ReportPeakMemory(b *testing.B, pid int) {
	g := gomega.NewWithT(b)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	g.Expect(err).NotTo(gomega.HaveOccurred())
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kibibytes float64
	g.Expect(fmt.Sscan(peak, &kibibytes)).To(gomega.Equal(1))
	b.ReportMetric(kibibytes/1024, "peak-MiB")
}
