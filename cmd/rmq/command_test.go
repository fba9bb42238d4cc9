package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// inert returns the command with actions that only record their name.
func inert(d command, ran *string) command {
	d.sub = rows(d.sub, func(sub command) command { return inert(sub, ran) })
	d.local = func(_ context.Context, c *call) error {
		*ran = c.cmd.FullName()
		return nil
	}
	return d
}

// parse returns the name of the command that a line would run.
func (s shell) parse(line string) (ran string) {
	code, stderr := s.exec(s.t.Context(), inert(rootCommand(), &ran), strings.TrimPrefix(line, "rmq "), io.Discard)
	require.Equal(s.t, exitOK, code, "%s\n%s", line, stderr)
	return ran
}

// commandNames returns the full names of a command and of all below it.
func commandNames(parent string, d command) []string {
	names := []string{parent + strings.Fields(d.use)[0]}
	for _, sub := range d.sub {
		names = append(names, commandNames(names[0]+" ", sub)...)
	}
	return names
}

func TestEveryHelpHasValidExamples(t *testing.T) {
	s := newShell(t)
	for _, name := range append(commandNames("", rootCommand()), "rmq completion") {
		path := strings.TrimPrefix(name, "rmq")
		help := s.ok(path+" --help", "\nExamples:\n  rmq ")
		require.Equal(t, help, s.ok("help"+path))
		_, examples, _ := strings.Cut(help, "\nExamples:\n  ")
		examples, _, _ = strings.Cut(examples, "\n\n")
		for example := range strings.SplitSeq(examples, "\n  ") {
			if ran := s.parse(example); name != "rmq completion" {
				require.Contains(t, ran, name)
			}
		}
	}
}

func TestCommandsInTheDocumentation(t *testing.T) {
	s, documented := newShell(t), ""
	pages, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	below, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err)
	for _, page := range append(pages, below...) {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		for _, m := range regexp.MustCompile(`(?m)^(?:\$ )?(rmq .*)`).FindAllSubmatch(text, -1) {
			documented += s.parse(string(m[1])) + " \n"
		}
	}
	for _, name := range commandNames("", rootCommand()) {
		require.Contains(t, documented, name+" ", "docs/reference/CLI.md shows every command")
	}
}

func TestUsageErrors(t *testing.T) {
	s := newShell(t)
	for line, text := range map[string]string{
		"topci list":                      "did you mean topic?",
		"topic crate orders --queues 1":   "did you mean create?",
		"tail orders --form 1h":           "did you mean --from?",
		"tail":                            "TOPIC is missing",
		"tail a b":                        `unexpected argument "b"`,
		"tail a --from yesterday":         "want earliest",
		"tail a --grep (":                 "--grep",
		"lag ''":                          "GROUP is empty",
		"lag -o yaml":                     "table, json",
		"lag --access-key ann":            "RMQ_SECRET_KEY",
		"top -i 0s":                       "positive",
		"consume a":                       "--group is missing",
		"send a -1 -n other:9876":         "looks like a flag",
		"send a b --count 0":              "from 1",
		"send a b --file c":               "either",
		"topic update a":                  "what to change",
		"topic delete a":                  "--yes",
		"group delete a":                  "--yes",
		"group skip a b":                  "--yes",
		"group clone a b --to c":          "--yes",
		"acl user delete a":               "--yes",
		"cluster promote a":               "--yes",
		"cluster members remove a b":      "--yes",
		"dlq resend a":                    "--all",
		"cluster config set broker-a key": "KEY=VALUE",
		"completion bsah":                 "did you mean bash?",
	} {
		s.fails(exitUsage, line, text)
	}
}

func TestCompletion(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("group create billing")
	s.ok("context set prod -n mq:9876")
	s.ok("context set $(reboot) -n mq:9876")
	for line, pattern := range map[string]string{
		"":                    "\ntopic:Create",
		"topic":               "^create:",
		"tail":                "^orders\n$",
		"tail --raw":          "^orders\n$",
		"tail orders":         "^$",
		"tail orders --fr":    "^--from:where",
		"topic delete a -y":   "^orders\n$",
		"consume orders -g":   "^billing\n$",
		"group reset billing": "^orders\n$",
		"cluster replicas":    "^broker-a\n$",
		"--context":           "^prod\n$",
		"lag -o":              "^table\njson\n$",
		"tail -n 127.0.0.1:1": "^$",
	} {
		s.ok(line+" --generate-shell-completion", pattern)
	}
	s.ok("completion bash", "complete .* rmq")
}
