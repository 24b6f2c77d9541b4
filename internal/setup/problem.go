package setup

import (
	"fmt"
	"strings"

	"github.com/baokms/baokms/internal/provider/config"
)

// FlagError is a usage error that lists all invalid flags and settings. No files have been written
// when it is returned.
type FlagError struct {
	// Problems name the place to change in their Field: NAME, a flag with its dashes, "KEY in
	// init.yaml", "FIELD in config.yaml" or a file. They never contain the rejected value.
	Problems []config.Problem
}

// Error returns the only problem, or a summary line followed by one line per problem.
func (e *FlagError) Error() string {
	if len(e.Problems) == 1 {
		return e.Problems[0].String()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "the flags and settings have %d problems:", len(e.Problems))
	for _, p := range e.Problems {
		b.WriteString("\n  " + p.String())
	}
	return b.String()
}

// flagProblems records the first problem with each flag. Later ones are usually caused by the
// first.
type flagProblems map[string]config.Problem

func newFlagProblem(flag, text, fix string) config.Problem {
	return config.Problem{Field: "--" + flag, Text: text, Fix: fix}
}

func newFlagError(flag, text, fix string) error {
	return &FlagError{[]config.Problem{newFlagProblem(flag, text, fix)}}
}

func newFileError(path, text, fix string) error {
	return &FlagError{[]config.Problem{{Field: path, Text: text, Fix: fix}}}
}

func (p flagProblems) has(flag string) bool {
	_, ok := p[flag]
	return ok
}

func (p flagProblems) add(flag, text, fix string) {
	if !p.has(flag) {
		p[flag] = newFlagProblem(flag, text, fix)
	}
}

// err returns the problems as a *FlagError in the order of options, or nil if there are none.
func (p flagProblems) err(options []Option) error {
	if len(p) == 0 {
		return nil
	}
	var e FlagError
	for _, f := range options {
		if entry, invalid := p[f.Name]; invalid {
			entry.Field = f.label
			e.Problems = append(e.Problems, entry)
		}
	}
	return &e
}
