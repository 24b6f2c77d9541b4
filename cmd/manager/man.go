package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
)

// manSections returns the environment variables and files for the man page of cmd.
func manSections(cmd *cobra.Command) cli.ManSections {
	path := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), program), " ")
	isRoot := path == ""
	usesCluster := isRoot || cmd.Flags().Lookup("kubeconfig") != nil
	var s cli.ManSections
	if usesCluster {
		s.Environment = append(s.Environment,
			cli.ManEntry{Name: "KUBECONFIG", Text: "kubeconfig files, unless --kubeconfig is set"})
		s.Files = append(s.Files, cli.ManEntry{Name: "~/.kube/config", Text: "the default kubeconfig"})
	}
	if path == "evidence" {
		s.Environment = append(s.Environment, cli.ManEntry{Name: "TMPDIR", Text: "the directory for temporary copies of the source"})
	}
	if isRoot || path == "node-reporter" {
		s.Environment = append(s.Environment,
			cli.ManEntry{Name: nodeNameVariable, Text: "the name of the Node object, unless --node-name is set"})
	}
	return s
}
