package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
)

// manSections returns the exit codes, environment variables and files for the man page of cmd.
func manSections(cmd *cobra.Command) cli.ManSections {
	path := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), program), " ")
	isRoot := path == ""
	usesCluster := isRoot || cmd.Flags().Lookup("kubeconfig") != nil
	var s cli.ManSections
	if isRoot || path == "status" {
		s.ExitStatus = append(s.ExitStatus,
			cli.ManEntry{Name: "4", Text: "a required condition or version was not reached"})
	}
	if path == "rewrite" {
		s.ExitStatus = append(s.ExitStatus,
			cli.ManEntry{Name: "4", Text: "a rotation has not settled, etcd has too little space, or admission changes an object"})
	}
	if path == "retire" {
		s.ExitStatus = append(s.ExitStatus, cli.ManEntry{Name: "4", Text: "the versions cannot be retired, or the timeout expired"})
	}
	if usesCluster {
		s.ExitStatus = append(s.ExitStatus, cli.ManEntry{Name: "5", Text: "the cluster is unreachable or rejected a request"})
		s.Environment = append(s.Environment,
			cli.ManEntry{Name: "KUBECONFIG", Text: "kubeconfig files, unless --kubeconfig is set"})
		s.Files = append(s.Files, cli.ManEntry{Name: "~/.kube/config", Text: "the default kubeconfig"})
	}
	if strings.HasPrefix(path, "openbao ") {
		s.ExitStatus = append(s.ExitStatus, cli.ManEntry{Name: "5", Text: "runtime failure"})
	}
	if path == "evidence" {
		s.ExitStatus = append(s.ExitStatus,
			cli.ManEntry{Name: "4", Text: "an encryption check or a key check failed"},
			cli.ManEntry{Name: "5", Text: "the source is unreadable, corrupt or truncated, or contains no Kubernetes objects"},
			cli.ManEntry{Name: "6", Text: "no check failed, but the result of one is unknown"})
		s.Environment = append(s.Environment, cli.ManEntry{Name: "TMPDIR", Text: "the directory for temporary copies of the source"})
	}
	if isRoot || path == "node-reporter" {
		s.Environment = append(s.Environment,
			cli.ManEntry{Name: nodeNameVariable, Text: "the name of the Node object, unless --node-name is set"})
	}
	return s
}
