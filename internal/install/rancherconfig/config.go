// Package rancherconfig computes how a k3s or RKE2 server configures its API server, from the
// server's systemd unit, its configuration file and that file's drop-ins.
//
// It reads files only through an fs.FS, and never writes. The rules are those of the packages
// configfilearg and daemons/control in k3s, which RKE2 also uses. Errors never quote a setting's
// value, because the files contain tokens and passwords.
package rancherconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v2"
)

// dropInName is the name of the installer's file in the drop-in directory.
const dropInName = "openbao-kms.yaml"

// Distribution is the name of the server's program.
type Distribution string

// The supported distributions.
const (
	K3s  Distribution = "k3s"
	RKE2 Distribution = "rke2"
)

// Service returns the name of the server's systemd unit, without its suffix.
func (d Distribution) Service() string {
	if d == RKE2 {
		return "rke2-server"
	}
	return string(d)
}

// entry is a key of a configuration file, or a flag on the command line.
type entry struct {
	key      string
	values   []string
	isAppend bool
}

// Config is a server's configuration. It is immutable.
type Config struct {
	distribution Distribution
	root         fs.FS
	service      service
	arguments    []entry
	path         string
	// files holds the main file and the drop-ins by path. The server reads them in the order of their
	// paths.
	files map[string][]entry
}

// Load reads a server's configuration below root, the node's root directory. properties is the
// output of 'systemctl show' for the distribution's service and ServiceProperties. Neither the service
// nor any file has to exist.
func Load(root fs.FS, d Distribution, properties string) (*Config, error) {
	s, err := parseService(root, properties)
	if err != nil {
		return nil, fmt.Errorf("the service %s: %w", d.Service(), err)
	}
	c := &Config{distribution: d, root: root, service: s, arguments: parseArguments(s.args), files: map[string][]entry{}}
	// Unlike other variables, this one takes precedence over its flag.
	c.path = cmp.Or(c.variable("config-file"), c.value("config"), "/etc/rancher/"+string(d)+"/config.yaml")
	if !path.IsAbs(c.path) {
		return nil, fmt.Errorf("the configuration file of the service %s is not an absolute path; change its --config flag", d.Service())
	}
	dropIns, err := fs.ReadDir(root, toFSPath(c.path+".d"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	files := []string{c.path}
	for _, dropIn := range dropIns {
		if extension := strings.ToLower(path.Ext(dropIn.Name())); !dropIn.IsDir() && (extension == ".yaml" || extension == ".yml") {
			files = append(files, c.path+".d/"+dropIn.Name())
		}
	}
	for _, file := range files {
		content, err := fs.ReadFile(root, toFSPath(file))
		if err != nil && (file != c.path || !errors.Is(err, fs.ErrNotExist)) {
			return nil, err
		}
		if c.files[file], err = parseFile(file, content); err != nil {
			return nil, err
		}
	}
	if !path.IsAbs(c.DataDir()) {
		return nil, fmt.Errorf("the data directory of the service %s is not an absolute path; change its data-dir setting", d.Service())
	}
	return c, nil
}

func toFSPath(absolute string) string { return strings.TrimPrefix(path.Clean(absolute), "/") }

func parseFile(file string, content []byte) (entries []entry, err error) {
	var document yaml.MapSlice
	if yaml.Unmarshal(content, &document) != nil {
		return nil, fmt.Errorf("%s is not a YAML mapping, so the server could not restart; correct the file", file)
	}
	for _, item := range document {
		key, isAppend := strings.CutSuffix(fmt.Sprint(item.Key), "+")
		e := entry{key: resolveAlias(key), isAppend: isAppend}
		switch value := item.Value.(type) {
		case nil:
		case []any:
			for _, element := range value {
				e.values = append(e.values, fmt.Sprint(element))
			}
		default:
			e.values = []string{fmt.Sprint(value)}
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func resolveAlias(key string) string {
	return cmp.Or(map[string]string{"c": "config", "d": "data-dir", "i": "node-ip"}[key], key)
}

// values returns every value of a setting, in the order in which the server applies them.
func (c *Config) values(key string) (values []string) {
	var entries []entry
	for _, file := range slices.Sorted(maps.Keys(c.files)) {
		entries = append(entries, c.files[file]...)
	}
	for _, e := range append(entries, c.arguments...) {
		switch {
		case e.key != key:
		case e.isAppend:
			values = append(values, e.values...)
		default:
			values = slices.Clone(e.values)
		}
	}
	return values
}

// value returns the last value of a setting, or "".
func (c *Config) value(key string) string { return last(c.values(key)) }

func last(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

func (c *Config) isEnabled(key string) bool {
	enabled, _ := strconv.ParseBool(c.value(key))
	return enabled
}

// variable returns the service's environment variable for a setting, such as K3S_DATA_DIR.
func (c *Config) variable(key string) string {
	return c.service.env[strings.ToUpper(string(c.distribution)+"_"+strings.ReplaceAll(key, "-", "_"))]
}

// valueOrVariable returns a setting that has an environment variable.
func (c *Config) valueOrVariable(key string) string { return cmp.Or(c.value(key), c.variable(key)) }

// DropInPath returns the location of the installer's drop-in.
func (c *Config) DropInPath() string { return c.path + ".d/" + dropInName }

// WithoutDropIn returns the configuration after a removal of the installer's drop-in.
func (c *Config) WithoutDropIn() *Config {
	result := *c
	result.files = maps.Clone(c.files)
	delete(result.files, c.DropInPath())
	return &result
}

// DropIn holds the settings of the installer's drop-in.
type DropIn struct{ entries []entry }

// ParseDropIn parses the content of the installer's drop-in.
func ParseDropIn(content []byte) (DropIn, error) {
	entries, err := parseFile(dropInName, content)
	return DropIn{entries}, err
}

// HasSettings reports whether the flags and mounts of d are in effect, from any file.
func (c *Config) HasSettings(d DropIn) bool {
	for _, own := range d.entries {
		values := c.values(own.key)
		if slices.ContainsFunc(own.values, func(v string) bool { return !slices.Contains(values, v) }) ||
			own.key == apiServerArgs && findOverriddenFlag(own.values, values) != "" {
			return false
		}
	}
	return true
}

// findOverriddenFlag returns the name of a flag in own that has another value in all, or "".
func findOverriddenFlag(own, all []string) string {
	wanted, effective := mergeFlags(nil, own), mergeFlags(nil, all)
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if last(effective[name]) != last(wanted[name]) {
			return name
		}
	}
	return ""
}

// CheckDropIn returns an error with the cause and the remedy if d would not take effect at DropInPath.
func (c *Config) CheckDropIn(d DropIn) error {
	for _, own := range d.entries {
		// k3s documents that such a flag replaces the list, although current versions append to it.
		if slices.ContainsFunc(c.arguments, func(e entry) bool { return e.key == own.key }) {
			return fmt.Errorf("the service %s has --%s on its command line, which takes precedence over %s; "+
				"move these arguments to %s, run 'systemctl daemon-reload', and run the command again",
				c.distribution.Service(), own.key, c.DropInPath(), c.path)
		}
		for _, file := range slices.Sorted(maps.Keys(c.files)) {
			if file <= c.DropInPath() {
				continue
			}
			if err := checkLaterFile(own, c.files[file]); err != nil {
				return fmt.Errorf("%s is read after %s and %w", file, dropInName, err)
			}
		}
	}
	return nil
}

func checkLaterFile(own entry, later []entry) error {
	for _, e := range later {
		if e.key != own.key {
			continue
		}
		if !e.isAppend {
			return fmt.Errorf("replaces its %s; rename the file so that it sorts first", e.key)
		}
		if name := findOverriddenFlag(own.values, slices.Concat(own.values, e.values)); e.key == apiServerArgs && name != "" {
			return fmt.Errorf("overrides its flag %s; rename the file so that it sorts first", name)
		}
	}
	return nil
}
