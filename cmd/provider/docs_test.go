package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli/clitest"
	"github.com/baokms/baokms/internal/provider/config"
)

func TestDocumentedCommandsAreValid(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	guides, err := filepath.Glob("../../docs/install/*.md")
	if err != nil {
		t.Fatal(err)
	}
	runbooks, err := filepath.Glob("../../docs/runbooks/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages = slices.Concat(pages, guides, runbooks)
	found := 0
	for _, page := range append(pages, "../../README.md") {
		found += clitest.CheckDocument(t, page, func(stdout *bytes.Buffer) *cobra.Command {
			return (&app{stdout: stdout, stderr: io.Discard}).newRootCommand()
		})
	}
	if found < 30 {
		t.Errorf("found %d invocations, want at least 30; check the Markdown parsing", found)
	}
}

// docs/configuration.md lists exactly the fields and defaults of the schema.
func TestDocumentedFieldsMatchSchema(t *testing.T) {
	type schema struct {
		Properties map[string]schema
		Default    any
	}
	var root schema
	if err := json.Unmarshal([]byte(config.Schema), &root); err != nil {
		t.Fatal(err)
	}
	fields := map[string]string{}
	var collect func(path string, s schema)
	collect = func(path string, s schema) {
		for name, p := range s.Properties {
			collect(path+"."+name, p)
		}
		switch {
		case s.Properties != nil:
		case s.Default == nil:
			fields[path[1:]] = "required"
		case s.Default == "":
			fields[path[1:]] = "empty"
		default:
			fields[path[1:]] = fmt.Sprint(s.Default)
		}
	}
	collect("", root)
	page, err := os.ReadFile("../../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Fields\n")
	section, _, _ = strings.Cut(section, "\n## ")
	documented := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([A-Za-z0-9.]+)` \\| ([^|]+) \\|").FindAllStringSubmatch(section, -1) {
		documented[m[1]] = strings.Trim(m[2], "`\"")
	}
	if !maps.Equal(documented, fields) {
		t.Errorf("documented fields:\n%v\nwant:\n%v", documented, fields)
	}
}
