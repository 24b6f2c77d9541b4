package rancherconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"
)

// ServiceProperties is the value of --property for the 'systemctl show' command whose output Load
// reads. The server's process cannot be inspected instead, because it erases its command line.
const ServiceProperties = "ExecStart,Environment,EnvironmentFiles"

// service is the part of a systemd unit that configures the server.
type service struct {
	// args follows the word "server". It is nil if the unit is not installed.
	args []string
	env  map[string]string
}

func parseService(root fs.FS, properties string) (service, error) {
	s := service{env: map[string]string{}}
	var command string
	var envFiles []string
	for line := range strings.Lines(properties) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), "="); name {
		case "ExecStart":
			_, command, _ = strings.Cut(value, " argv[]=")
			command, _, _ = strings.Cut(command, " ; ignore_errors=")
		case "Environment":
			for _, assignment := range splitWords(value) {
				variable, content, _ := strings.Cut(assignment, "=")
				s.env[variable] = content
			}
		case "EnvironmentFiles":
			if file, _, found := strings.Cut(value, " (ignore_errors="); found {
				envFiles = append(envFiles, file)
			}
		}
	}
	for _, file := range envFiles {
		if err := s.readEnvironmentFile(root, file); err != nil {
			return service{}, err
		}
	}
	if command == "" {
		return s, nil
	}
	// systemctl does not quote the arguments, so one that contains a space is split.
	words := strings.Fields(os.Expand(command, func(variable string) string { return s.env[variable] }))
	index := slices.Index(words, "server")
	if index < 0 {
		return service{}, errors.New("its ExecStart does not run the command 'server'; use a server node whose unit runs that command directly")
	}
	s.args = words[index+1:]
	return s, nil
}

func (s service) readEnvironmentFile(root fs.FS, file string) error {
	content, err := fs.ReadFile(root, toFSPath(file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading its environment: %w", err)
	}
	for line := range strings.Lines(strings.ReplaceAll(string(content), "\\\n", "")) {
		// A comment sets a variable whose name starts with #, which nothing reads.
		if variable, value, found := strings.Cut(line, "="); found {
			s.env[strings.TrimSpace(variable)] = strings.Join(splitWords(value), " ")
		}
	}
	return nil
}

// splitWords splits text at unquoted spaces, and removes the quotes and backslashes as a shell does.
func splitWords(text string) (words []string) {
	var word []rune
	var quote rune
	var isEscaped bool
	for _, r := range text + " " {
		switch {
		case isEscaped:
			word, isEscaped = append(word, r), false
		case r == '\\' && quote != '\'':
			isEscaped = true
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		case quote != 0 || !unicode.IsSpace(r):
			word = append(word, r)
		case len(word) > 0:
			words, word = append(words, string(word)), nil
		}
	}
	return words
}

// parseArguments returns the flags of a command line as entries that append to those of the files.
func parseArguments(args []string) (entries []entry) {
	for index := 0; index < len(args); index++ {
		if !strings.HasPrefix(args[index], "-") {
			continue
		}
		key, value, hasValue := strings.Cut(strings.TrimLeft(args[index], "-"), "=")
		if !hasValue {
			value = "true"
			// Only the flags that pass an argument to a component can have a value with dashes.
			if index+1 < len(args) && (!strings.HasPrefix(args[index+1], "-") || strings.HasSuffix(key, "-arg")) {
				index++
				value = args[index]
			}
		}
		entries = append(entries, entry{key: resolveAlias(key), values: []string{value}, isAppend: true})
	}
	return entries
}
