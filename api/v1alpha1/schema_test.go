package v1alpha1

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/validation"
	"sigs.k8s.io/yaml"
)

// freeFormFields matches the fields that accept user-defined keys.
var freeFormFields = regexp.MustCompile(`^\.spec\.(nodes\.selector\.matchLabels|service\.annotations|pods\.nodeSelector|` +
	`(pods|(snapshots\.|restoreDrills\.)?serviceAccount)\.(labels|annotations)|` +
	`pods\..*\.(matchLabels|volumeAttributes|userAnnotations)|audit\[\]\.options|` +
	`pods\.resources\.(limits|requests)|init\.requests\[\]\.data|(networkPolicy|restoreDrills)\..*\.matchLabels)$|` +
	`^\.status\.seal\.fingerprints$`)

// Every field needs a description for kubectl explain, and every list needs a list type for
// server-side apply.
func TestCRDSchemasFollowAPIConventions(t *testing.T) {
	files, err := filepath.Glob("../../config/crd/bases/*.yaml")
	files = append(files, "../../config/crd/openbao/kms.baokms.io_openbaoclusters.yaml")
	if err != nil || len(files) != 3 {
		t.Fatalf("found %d CRDs (error %v), want 3", len(files), err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		crd := new(apiextensionsv1.CustomResourceDefinition)
		if err := yaml.UnmarshalStrict(content, crd); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		// Client-side apply stores the object in an annotation.
		if compact, err := yaml.YAMLToJSON(content); err != nil || len(compact) > validation.TotalAnnotationSizeLimitB {
			t.Errorf("%s has %d bytes as JSON (error %v), too many for kubectl apply", file, len(compact), err)
		}
		schema := crd.Spec.Versions[0].Schema.OpenAPIV3Schema
		fields := visitFields(schema, "", func(path string, s *apiextensionsv1.JSONSchemaProps) {
			switch {
			case path == ".metadata": // The API server supplies this schema.
			case s.Description == "" && !strings.HasSuffix(path, "[]"):
				t.Errorf("%s%s has no description", crd.Spec.Names.Kind, path)
			case s.Type == "array" && s.XListType == nil:
				t.Errorf("%s%s has no list type", crd.Spec.Names.Kind, path)
			case (s.XPreserveUnknownFields != nil || s.AdditionalProperties != nil) && !freeFormFields.MatchString(path):
				t.Errorf("%s%s accepts unknown fields", crd.Spec.Names.Kind, path)
			}
		})
		if fields < 60 {
			t.Errorf("%s has %d fields, want at least 60", crd.Spec.Names.Kind, fields)
		}
	}
}

// visitFields calls visit for every schema nested in s and returns the number of fields.
func visitFields(s *apiextensionsv1.JSONSchemaProps, path string, visit func(string, *apiextensionsv1.JSONSchemaProps)) int {
	count := 0
	for name, field := range s.Properties {
		visit(path+"."+name, &field)
		count += 1 + visitFields(&field, path+"."+name, visit)
	}
	if s.Items != nil {
		visit(path+"[]", s.Items.Schema)
		count += visitFields(s.Items.Schema, path+"[]", visit)
	}
	return count
}
