package render

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/sealconfig"
)

// mountPlugins is the default plugin directory.
const mountPlugins = "/openbao/plugins"

// lacksPluginSetting reports whether spec.seal.hcl declares a plugin without the given top-level setting.
func lacksPluginSetting(c *v1alpha1.OpenBaoCluster, name string) bool {
	seal, err := sealconfig.Parse(c.Spec.Seal.HCL)
	return err == nil && seal.HasPlugin && !slices.Contains(seal.Settings, name)
}

// downloadsPlugins reports whether the seal needs a plugin for which the user provides no directory.
func downloadsPlugins(c *v1alpha1.OpenBaoCluster) bool {
	mounted := slices.ContainsFunc(c.Spec.Pods.VolumeMounts, func(m corev1.VolumeMount) bool { return m.MountPath == mountPlugins })
	return lacksPluginSetting(c, "plugin_directory") && !mounted
}

// pluginConfig returns the settings that a seal plugin needs and spec.seal.hcl omits.
func pluginConfig(c *v1alpha1.OpenBaoCluster) string {
	var b strings.Builder
	if lacksPluginSetting(c, "plugin_directory") {
		fmt.Fprintf(&b, "plugin_directory = %s\n", QuoteHCL(mountPlugins))
	}
	if downloadsPlugins(c) && lacksPluginSetting(c, "plugin_auto_download") {
		b.WriteString("plugin_auto_download = true\n")
	}
	return b.String()
}

func loggingConfig(logging v1alpha1.Logging) string {
	var b strings.Builder
	for _, setting := range []struct{ name, value string }{
		{"log_level", string(logging.Level)},
		{"log_format", logging.Format},
		{"log_requests_level", string(logging.RequestLevel)},
	} {
		if setting.value != "" {
			fmt.Fprintf(&b, "%s = %s\n", setting.name, QuoteHCL(setting.value))
		}
	}
	return b.String()
}

// auditConfig returns one stanza per device. OpenBao cannot modify an existing device, so the path
// includes a hash of the settings, which turns a modification into a replacement.
func auditConfig(devices []v1alpha1.AuditDevice) string {
	var b strings.Builder
	for _, device := range devices {
		var options strings.Builder
		for _, name := range slices.Sorted(maps.Keys(device.Options)) {
			fmt.Fprintf(&options, "    %s = %s\n", QuoteHCL(name), QuoteHCL(device.Options[name]))
		}
		hash := sha256.Sum256([]byte(device.Type + options.String()))
		path := fmt.Sprintf("%s-%x", device.Name, hash[:4])
		fmt.Fprintf(&b, "\naudit %s %s {\n  options {\n%s  }\n}\n", QuoteHCL(device.Type), QuoteHCL(path), options.String())
	}
	return b.String()
}
