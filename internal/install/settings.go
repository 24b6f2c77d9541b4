package install

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"
)

// markerVolume is the name of the volume whose file only the bundles of this cluster's current key contain.
const markerVolume = "openbao-kms-cluster"

// settings is a change to kube-apiserver's flags and volumes, in the format of kubeadm's apiServer
// section.
type settings struct {
	Args    []argument `json:"extraArgs"`
	Volumes []volume   `json:"extraVolumes"`
	// removedVolumes lists the names of the volumes to delete.
	removedVolumes []string
}

// argument is a flag without its dashes. An empty value removes the flag.
type argument struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

type volume struct {
	Name      string `json:"name"`
	HostPath  string `json:"hostPath"`
	MountPath string `json:"mountPath"`
	ReadOnly  bool   `json:"readOnly"`
	PathType  string `json:"pathType"`
}

func parseSettings(content []byte) (settings, error) {
	var file struct {
		APIServer settings `json:"apiServer"`
	}
	err := yaml.UnmarshalStrict(content, &file)
	return file.APIServer, err
}

// object is a YAML mapping. Unlike an API type, it keeps the fields of newer Kubernetes versions.
type object = map[string]any

// editYAML applies edit to a document. It returns content itself if the edit has no effect.
func editYAML(content []byte, edit func(object) error) ([]byte, error) {
	var before object
	if err := utilyaml.Unmarshal(content, &before); err != nil {
		return nil, err
	}
	after := runtime.DeepCopyJSON(before)
	if err := edit(after); err != nil {
		return nil, err
	}
	if reflect.DeepEqual(before, after) {
		return content, nil
	}
	return yaml.Marshal(after)
}

// applyToKubeadmConfig merges the settings into a ClusterConfiguration. It does not change one that
// only lacks markerVolume, because some tools that own the configuration cannot express that volume.
func (s settings) applyToKubeadmConfig(content []byte) ([]byte, error) {
	merged, err := s.withoutMarker().mergeIntoKubeadmConfig(content)
	if err != nil || bytes.Equal(merged, content) && !bytes.Contains(content, []byte(markerVolume)) {
		return merged, err
	}
	return s.mergeIntoKubeadmConfig(content)
}

func (s settings) withoutMarker() settings {
	s.Volumes = slices.DeleteFunc(slices.Clone(s.Volumes), func(v volume) bool { return v.Name == markerVolume })
	return s
}

// isAppliedTo reports whether a manifest has the flags, and every volume that the provider needs.
func (s settings) isAppliedTo(m *manifest) bool {
	lacksFlag := func(arg argument) bool { return m.flag(arg.Name) != arg.Value }
	lacksVolume := func(v volume) bool {
		return !slices.ContainsFunc(m.container.VolumeMounts, func(mount corev1.VolumeMount) bool { return mount.MountPath == v.MountPath })
	}
	return !slices.ContainsFunc(s.Args, lacksFlag) && !slices.ContainsFunc(s.withoutMarker().Volumes, lacksVolume)
}

func (s settings) mergeIntoKubeadmConfig(content []byte) ([]byte, error) {
	return editYAML(content, func(config object) error {
		if config["kind"] != "ClusterConfiguration" {
			return errors.New("it contains no ClusterConfiguration")
		}
		apiServer, ok := config["apiServer"].(object)
		if !ok {
			apiServer = object{}
			config["apiServer"] = apiServer
		}
		if config["apiVersion"] == "kubeadm.k8s.io/v1beta3" {
			return fmt.Errorf("%s is not supported; convert it with 'kubeadm config migrate'", config["apiVersion"])
		}
		for _, arg := range s.Args {
			if arg.Value == "" {
				removeItems(apiServer, "extraArgs", hasField("name", arg.Name))
			} else {
				setItem(apiServer, "extraArgs", hasField("name", arg.Name), object{"name": arg.Name, "value": arg.Value})
			}
		}
		for _, v := range s.Volumes {
			if !slices.ContainsFunc(listField(apiServer, "extraVolumes"), hasField("mountPath", v.MountPath)) {
				setItem(apiServer, "extraVolumes", hasField("name", v.Name),
					object{"name": v.Name, "hostPath": v.HostPath, "mountPath": v.MountPath, "readOnly": v.ReadOnly, "pathType": v.PathType})
			}
		}
		for _, name := range s.removedVolumes {
			removeItems(apiServer, "extraVolumes", hasField("name", name))
		}
		return nil
	})
}

// applyToManifest merges the settings into kube-apiserver's static pod manifest.
func (s settings) applyToManifest(content []byte) ([]byte, error) {
	return editYAML(content, func(pod object) error {
		podSpec, _ := pod["spec"].(object)
		containers := listField(podSpec, "containers")
		index := slices.IndexFunc(containers, hasField("name", apiServerName))
		if index < 0 {
			return errNoContainer
		}
		container, _ := containers[index].(object)
		for _, arg := range s.Args {
			removeItems(container, "args", isFlag(arg.Name))
			if arg.Value == "" {
				removeItems(container, "command", isFlag(arg.Name))
			} else {
				setItem(container, "command", isFlag(arg.Name), "--"+arg.Name+"="+arg.Value)
			}
		}
		for _, v := range s.Volumes {
			if !slices.ContainsFunc(listField(container, "volumeMounts"), hasField("mountPath", v.MountPath)) {
				setItem(container, "volumeMounts", hasField("name", v.Name), object{"name": v.Name, "mountPath": v.MountPath, "readOnly": v.ReadOnly})
				setItem(podSpec, "volumes", hasField("name", v.Name), object{"name": v.Name, "hostPath": object{"path": v.HostPath, "type": v.PathType}})
			}
		}
		for _, name := range s.removedVolumes {
			removeItems(container, "volumeMounts", hasField("name", name))
			removeItems(podSpec, "volumes", hasField("name", name))
		}
		return nil
	})
}

func listField(parent object, field string) []any {
	list, _ := parent[field].([]any)
	return list
}

// setItem replaces the matching items of a list with one item, or appends it.
func setItem(parent object, field string, matches func(any) bool, item any) {
	list := listField(parent, field)
	index := slices.IndexFunc(list, matches)
	if index < 0 {
		index = len(list)
	}
	parent[field] = slices.Insert(slices.DeleteFunc(list, matches), index, item)
}

// removeItems deletes the matching items of a list, and the list if that leaves it empty.
func removeItems(parent object, field string, matches func(any) bool) {
	list := listField(parent, field)
	switch remaining := slices.DeleteFunc(list, matches); {
	case len(remaining) > 0:
		parent[field] = remaining
	case len(list) > 0:
		delete(parent, field)
	}
}

func hasField(field, value string) func(any) bool {
	return func(item any) bool {
		fields, _ := item.(object)
		return fields[field] == value
	}
}

func isFlag(name string) func(any) bool {
	return func(item any) bool {
		text, _ := item.(string)
		return text == "--"+name || strings.HasPrefix(text, "--"+name+"=")
	}
}
