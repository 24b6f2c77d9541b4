package render

import (
	"encoding/json"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

const (
	// AnnotationRevision on a pod holds the name of its Revision.
	AnnotationRevision = "kms.baokms.io/revision"
	// annotationLastGood holds the last good Revision as JSON. Both StatefulSets carry it, so it
	// survives the deletion of either, and only a user who may edit their pods can change it.
	annotationLastGood = "kms.baokms.io/last-good-revision"
	// roleServerConfig is the role label of the ConfigMaps that hold a server configuration.
	roleServerConfig = "server-config"
)

// Revision contains everything that a pod reads only at startup. Its JSON encoding is persisted.
type Revision struct {
	// Name is a hash of the other fields.
	Name string `json:"name"`
	// Config is the content of config.hcl.
	Config      string                 `json:"config"`
	Voter       corev1.PodTemplateSpec `json:"voter"`
	ReadReplica corev1.PodTemplateSpec `json:"readReplica"`
}

// NewRevision returns the revision that the spec describes. It does not depend on the number of
// nodes or on the initialization state.
func NewRevision(c *v1alpha1.OpenBaoCluster, desired DesiredState) Revision {
	r := Revision{
		Config:      renderConfig(c),
		Voter:       newPodTemplate(c, desired, roleVoter),
		ReadReplica: newPodTemplate(c, desired, roleReadReplica),
	}
	r.Name = shortHash(r.encode())
	r.Voter.Annotations[AnnotationRevision] = r.Name
	r.ReadReplica.Annotations[AnnotationRevision] = r.Name
	return r
}

// Version returns the OpenBao version that the revision requests.
func (r Revision) Version() string { return r.Voter.Annotations[AnnotationVersion] }

func (r Revision) encode() string {
	text, err := json.Marshal(r)
	if err != nil {
		panic(err) // API types can always be encoded.
	}
	return string(text)
}

// LastGoodRevision returns the revision recorded on a StatefulSet. It returns nil if set is nil or
// has no valid record.
func LastGoodRevision(set *appsv1.StatefulSet) *Revision {
	r := &Revision{}
	if set == nil || json.Unmarshal([]byte(set.Annotations[annotationLastGood]), r) != nil || r.Name == "" {
		return nil
	}
	return r
}

// ServerConfigMapName returns the name of the ConfigMap that holds the given config.hcl. Each
// configuration has its own, so that a restarted container never reads an untested one.
func ServerConfigMapName(c *v1alpha1.OpenBaoCluster, config string) string {
	return ConfigMapName(c) + "-" + shortHash(config)
}

// ServerConfigSelector returns the labels that select a cluster's server ConfigMaps.
func ServerConfigSelector(c *v1alpha1.OpenBaoCluster) map[string]string {
	return selector(c, roleServerConfig)
}

func newServerConfigMap(c *v1alpha1.OpenBaoCluster, config string) *corev1.ConfigMap {
	m := newConfigMap(c, ServerConfigMapName(c, config), map[string]string{fileConfig: config})
	m.Labels[labelRole] = roleServerConfig
	return m
}

// newServerConfigMaps returns the ConfigMaps of the desired and the last good revision.
func newServerConfigMaps(c *v1alpha1.OpenBaoCluster, update Revision, lastGood *Revision) []Object {
	objects := []Object{newServerConfigMap(c, update.Config)}
	if lastGood != nil && lastGood.Config != update.Config {
		objects = append(objects, newServerConfigMap(c, lastGood.Config))
	}
	return objects
}

// newStatefulSets returns the voter and read replica StatefulSets.
func newStatefulSets(c *v1alpha1.OpenBaoCluster, desired DesiredState, update Revision) []Object {
	voter, readReplica := update.Voter, update.ReadReplica
	if desired.LastGood != nil && !desired.UpdateVoters {
		voter = desired.LastGood.Voter
	}
	if desired.LastGood != nil && !desired.UpdateReadReplicas {
		readReplica = desired.LastGood.ReadReplica
	}
	sets := []Object{
		newStatefulSet(c, voter, roleVoter, desired.StartOrdinal, desired.Voters),
		newStatefulSet(c, readReplica, roleReadReplica, 0, readReplicaCount(c)),
	}
	for _, set := range sets {
		annotations := map[string]string{AnnotationVersion: c.Spec.Version, AnnotationImage: Image(c)}
		if desired.LastGood != nil {
			annotations[annotationLastGood] = desired.LastGood.encode()
		}
		set.SetAnnotations(annotations)
	}
	return sets
}
