package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/config"
)

// exitCodes lists the exit codes other than 0, 1 and 2 by command path. "" is the root command.
var exitCodes = map[string][]int{
	"":                 {cli.ExitConfiguration, cli.ExitCheckFailed, cli.ExitRuntime},
	"serve":            {cli.ExitConfiguration, cli.ExitRuntime},
	"benchmark":        {cli.ExitConfiguration, cli.ExitRuntime},
	"config":           {cli.ExitConfiguration},
	"policy openbao":   {cli.ExitConfiguration},
	"init":             {cli.ExitRuntime},
	"doctor":           {cli.ExitCheckFailed},
	"probe":            {cli.ExitCheckFailed},
	"verify-rotation":  {cli.ExitConfiguration, cli.ExitCheckFailed},
	"retire-versions":  {cli.ExitConfiguration, cli.ExitCheckFailed, cli.ExitRuntime},
	"restore-versions": {cli.ExitConfiguration, cli.ExitCheckFailed, cli.ExitRuntime},
}

var exitCodeDescriptions = map[int]string{
	cli.ExitConfiguration: "invalid configuration",
	cli.ExitCheckFailed:   "a check failed; see the report",
	cli.ExitRuntime:       "runtime failure",
}

// manSections returns the exit codes, environment variables and files for the man page of cmd.
func manSections(cmd *cobra.Command) cli.ManSections {
	path := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), program), " ")
	isRoot := path == ""
	loadsConfig := isRoot || cmd.Flags().Lookup("config") != nil
	onlyReadsConfig := path == "config" || path == "policy openbao"
	hasStaticOutput := slices.Contains([]string{"config schema", "policy", "version"}, path) || strings.HasPrefix(path, "completion")
	printsReport := isRoot || path != "serve" && !onlyReadsConfig && !hasStaticOutput

	var s cli.ManSections
	for _, code := range exitCodes[path] {
		s.ExitStatus = append(s.ExitStatus, cli.ManEntry{Name: strconv.Itoa(code), Text: exitCodeDescriptions[code]})
	}
	if loadsConfig {
		s.Environment = append(s.Environment,
			cli.ManEntry{Name: config.EnvConfig, Text: "the configuration file, unless --config is set"},
			cli.ManEntry{Name: config.EnvLogLevel, Text: "overrides logging.level"},
			cli.ManEntry{Name: config.EnvMetricsAddress, Text: "overrides server.metricsAddress"},
			cli.ManEntry{Name: config.EnvHealthAddress, Text: "overrides server.healthAddress"})
		s.Files = append(s.Files, cli.ManEntry{Name: config.DefaultPath, Text: "the default configuration file"})
	}
	if printsReport {
		s.Environment = append(s.Environment,
			cli.ManEntry{Name: "NO_COLOR", Text: "disables colored output if set to a non-empty value"})
	}
	if loadsConfig && !onlyReadsConfig {
		s.Files = append(s.Files,
			cli.ManEntry{
				Name: "/var/lib/openbao-kms/state/key-registry.json",
				Text: "the key registry (state.path); the .checkpoint and .lock files are in the same directory",
			},
			cli.ManEntry{Name: "/run/openbao-kms/kms.sock", Text: "the KMS socket (server.socketPath)"})
	}
	return s
}
