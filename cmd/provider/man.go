package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/config"
)

// manSections returns the environment variables and files for the man page of cmd.
func manSections(cmd *cobra.Command) cli.ManSections {
	path := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), program), " ")
	isRoot := path == ""
	loadsConfig := isRoot || cmd.Flags().Lookup("config") != nil
	onlyReadsConfig := path == "config" || path == "policy openbao"
	hasStaticOutput := slices.Contains([]string{"config schema", "policy", "version"}, path) || strings.HasPrefix(path, "completion")
	printsReport := isRoot || path != "serve" && !onlyReadsConfig && !hasStaticOutput

	var s cli.ManSections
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
