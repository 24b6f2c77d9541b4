package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// kubectl runs an executable named pluginExecutable on PATH for the command pluginCommand.
const (
	pluginExecutable = "kubectl-baokms"
	pluginCommand    = "kubectl baokms"
)

// commandName returns the command that the user typed to start this program.
func (a *app) commandName() string {
	if a.isPlugin {
		return pluginCommand
	}
	return program
}

// configurePlugin presents a command tree as the kubectl plugin.
func configurePlugin(root *cobra.Command) {
	root.Use = pluginExecutable
	root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: pluginCommand}
	// A shell delegates the completion of plugin commands to kubectl.
	root.CompletionOptions.DisableDefaultCmd = true
	replacer := strings.NewReplacer(program+" ", pluginCommand+" ")
	for _, cmd := range append([]*cobra.Command{root}, root.Commands()...) {
		cmd.Long, cmd.Example = replacer.Replace(cmd.Long), replacer.Replace(cmd.Example)
	}
}
