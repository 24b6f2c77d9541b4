package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/auth"
)

const (
	reasonNoVolume           = "volume_missing"
	reasonManifestUnreadable = "manifest_unreadable"
	reasonSingleFileVolume   = "single_file_volume"
)

// staticPod is the subset of a static pod manifest that describes volume mounts.
type staticPod struct {
	Spec struct {
		Containers []struct {
			VolumeMounts []struct {
				MountPath string `yaml:"mountPath"`
			} `yaml:"volumeMounts"`
		} `yaml:"containers"`
	} `yaml:"spec"`
}

// findMountPath returns the longest mount path that contains path, or "" if no volume does.
func (p *staticPod) findMountPath(path string) string {
	longest := ""
	for _, c := range p.Spec.Containers {
		for _, m := range c.VolumeMounts {
			if mount := strings.TrimSuffix(m.MountPath, "/"); strings.HasPrefix(path+"/", mount+"/") && len(mount) > len(longest) {
				longest = mount
			}
		}
	}
	return longest
}

// checkPodVolumes checks that the static pod mounts every path in the configuration. A file that
// exists on the node is not necessarily visible in the pod.
func checkPodVolumes(_ context.Context, e *checkEnv) report.Check {
	manifest, err := os.ReadFile(filepath.Join(e.opts.ManifestDir, e.config.Instance().ManifestName()))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return newPass("no static pod manifest found")
	case isPermissionError(err): // kubeadm restricts the directory to root.
		return newSkip("the static pod manifest path cannot be read by " + currentUser() +
			"; if the provider is a static pod, also run doctor as root")
	case err != nil:
		return newUnknown(reasonManifestUnreadable, "the static pod manifest path cannot be read",
			"verify that the kubelet's manifest directory is a directory, and that the provider's manifest is a regular file")
	}
	pod := new(staticPod)
	if yaml.Unmarshal(manifest, pod) != nil {
		return newFailure(reasonNoVolume, "the static pod manifest is not valid YAML", "regenerate it with 'kubectl baokms init'")
	}
	type configuredPath struct{ field, path string }
	paths := []configuredPath{
		{"server.socketPath", e.config.Server.SocketPath}, {"server.reportSocketPath", e.config.Server.ReportSocketPath},
		{"state.path", e.config.State.Path}, {fieldCA, e.config.OpenBao.CACertFile},
	}
	for _, f := range auth.AllFiles(e.config) {
		paths = append(paths, configuredPath{f.Field, f.Path})
	}
	var missing, singleFiles []string
	for _, p := range paths {
		switch mount := pod.findMountPath(p.path); {
		case p.path == "":
		case mount == "":
			missing = append(missing, p.field)
		case mount == p.path:
			singleFiles = append(singleFiles, p.field)
		}
	}
	switch {
	case missing == nil && singleFiles == nil:
		return report.Check{}
	case missing == nil:
		return newWarning(reasonSingleFileVolume,
			"the static pod uses a single-file mount for "+joinWithAnd(singleFiles)+", so the provider does not see a replaced file",
			"mount the directory instead, or update renewed credentials in place")
	}
	return newFailure(reasonNoVolume, "the static pod does not mount the directory of "+joinWithAnd(missing),
		"add the directory to the pod's volumes and volumeMounts at the same path, or regenerate "+
			"the manifest with 'kubectl baokms init'")
}
