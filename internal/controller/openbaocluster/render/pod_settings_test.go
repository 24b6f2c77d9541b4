package render

import (
	"testing"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
)

func TestPodSettingsExtendTheTemplate(t *testing.T) {
	g, c := gomega.NewWithT(t), newCluster("2.7.2")
	g.Expect(yaml.UnmarshalStrict([]byte(`
labels: {team: keys, app.kubernetes.io/name: other}
annotations: {example.net/note: a}
securityContext: {}
env: [{name: BAO_RAFT_NODE_ID, value: other}, {name: AWS_REGION, value: eu-west-1}]
envFrom: [{configMapRef: {name: proxy}}]
volumes: [{name: data, emptyDir: {}}]
volumeMounts: [{name: data, mountPath: /scratch}]
affinity:
  nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}}
  podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]}
`), &c.Spec.Pods)).To(gomega.Succeed())
	c.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	original := c.DeepCopy()
	voter, job := newPodTemplate(c, DesiredState{}, roleVoter), SnapshotJob(c, "now", "image", "audience").Spec.Template
	g.Expect(c).To(gomega.Equal(original), "rendering modified the spec")

	for _, template := range []corev1.PodTemplateSpec{voter, job} {
		g.Expect(template.Labels).To(gomega.HaveKeyWithValue("team", "keys"))
		g.Expect(template.Labels[labelName]).To(gomega.HavePrefix("openbao"))
		g.Expect(template.Annotations).To(gomega.HaveKey("example.net/note"))
		g.Expect(template.Spec.Affinity.NodeAffinity).NotTo(gomega.BeNil())
		security := template.Spec.SecurityContext
		g.Expect([]*int64{security.RunAsUser, security.RunAsGroup, security.FSGroup}).To(gomega.HaveEach(gomega.BeNil()))
		g.Expect(security.RunAsNonRoot).To(gomega.HaveValue(gomega.BeTrue()))
	}
	g.Expect(job.Spec.Affinity.PodAntiAffinity).To(gomega.BeNil(), "a Job must be able to run next to a voter")
	g.Expect(voter.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution).To(gomega.ConsistOf(
		gomega.HaveField("TopologyKey", "rack"), gomega.HaveField("TopologyKey", corev1.LabelHostname)))

	server := voter.Spec.Containers[0]
	g.Expect(server.Env).To(gomega.ContainElement(c.Spec.Pods.Env[1]))
	g.Expect(server.Env).NotTo(gomega.ContainElement(c.Spec.Pods.Env[0]))
	g.Expect(server.EnvFrom).To(gomega.Equal(c.Spec.Pods.EnvFrom))
	g.Expect(server.VolumeMounts).To(gomega.ContainElement(corev1.VolumeMount{Name: "extra-data", MountPath: "/scratch"}))
	g.Expect(voter.Spec.Volumes).NotTo(gomega.ContainElement(gomega.HaveField("Name", volumeData)))
}

func TestPluginDirectory(t *testing.T) {
	const (
		plugin    = `plugin "kms" "awskms" {} seal "awskms" {}`
		directory = "plugin_directory = \"/openbao/plugins\"\n"
	)
	for name, test := range map[string]struct {
		hcl        string
		mounts     []corev1.VolumeMount
		wantConfig string
		wantVolume string
	}{
		"built-in seal":       {`seal "transit" {}`, nil, "", ""},
		"downloaded plugin":   {plugin, nil, directory + "plugin_auto_download = true\n", "plugins"},
		"mounted plugin":      {plugin, []corev1.VolumeMount{{Name: "aws", MountPath: "/openbao/plugins"}}, directory, "extra-aws"},
		"plugin in the image": {plugin + ` plugin_directory = "/opt"`, nil, "", ""},
	} {
		c := newCluster("2.7.2")
		c.Spec.Seal, c.Spec.Pods.VolumeMounts = v1alpha1.Seal{HCL: test.hcl}, test.mounts
		volume := ""
		for _, mount := range newPodTemplate(c, DesiredState{}, roleVoter).Spec.Containers[0].VolumeMounts {
			if mount.MountPath == mountPlugins {
				volume += mount.Name
			}
		}
		if config := pluginConfig(c); config != test.wantConfig || volume != test.wantVolume {
			t.Errorf("%s: got configuration %q and volume %q, want %q and %q", name, config, volume, test.wantConfig, test.wantVolume)
		}
	}
}
