package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
)

// bashScript replaces the script of package cli, which evaluates the unfinished command
// line, including redirections, and needs the package bash-completion.
//
//go:embed complete.bash
var bashScript string

// enableCompletion adds the command that prints the scripts for shells.
func enableCompletion(app *cli.Command, p *process) {
	d := command{
		use: "completion", summary: "Print the completion script for a shell",
		details: "It completes commands, flags, and the names of topics, groups and brokers.\nFor bash, add this line to ~/.bashrc: source <(rmq completion bash)",
		examples: []string{
			"rmq completion zsh > ~/.zfunc/_rmq",
			"rmq completion fish > ~/.config/fish/completions/rmq.fish",
		},
	}
	app.EnableShellCompletion = true
	app.ConfigureShellCompletionCommand = func(cmd *cli.Command) {
		own := d.build(p)
		cmd.Hidden, cmd.Usage, cmd.Action, cmd.OnUsageError = false, own.Usage, own.Action, own.OnUsageError
		// The script for PowerShell evaluates the command line, too.
		cmd.Commands = slices.DeleteFunc(cmd.Commands, func(c *cli.Command) bool { return c.Name == "pwsh" })
		cmd.Command("bash").Action = func(context.Context, *cli.Command) error {
			_, err := io.WriteString(p.stdout, bashScript)
			return err
		}
	}
}

// complete prints the candidates for the next word, from which the shell selects. The
// scripts pass the word at the cursor only if it starts with a dash.
func complete(ctx context.Context, c *call) {
	last := ""
	if n := len(c.args); n > 1 {
		last = c.args[n-2] // the last argument asks for completion
	}
	flags := allFlags(c.cmd)
	i := slices.IndexFunc(flags, func(f cli.Flag) bool { return slices.Contains(rows(f.Names(), dashed), last) })
	switch {
	case i >= 0 && placeholder(flags[i]) != "":
		completeValue(ctx, c, placeholder(flags[i]))
	case i < 0 && strings.HasPrefix(last, "-") && !strings.Contains(last, "="):
		for _, f := range flags {
			fmt.Fprintf(c.stdout, "--%s:%s\n", f.Names()[0], flagText(f))
		}
	case len(c.cmd.Commands) > 0:
		for _, sub := range c.cmd.Commands {
			fmt.Fprintf(c.stdout, "%s:%s\n", sub.Name, sub.Usage)
		}
	default:
		completeValue(ctx, c, parameter(c.cmd, c.cmd.NArg()))
	}
}

// completeValue ignores errors, which would only disturb the command line.
func completeValue(ctx context.Context, c *call, placeholder string) {
	var names []string
	switch list := nameLister(placeholder); {
	case list != nil:
		_ = c.connected(ctx, func(ctx context.Context, c *call) error {
			names = list.names(ctx, c)
			return nil
		})
	case placeholder == "CONTEXT":
		if f, err := c.loadContexts(); err == nil {
			names = f.names()
		}
	case placeholder == "POSITION":
		names = []string{"earliest", "latest"}
	case strings.Contains(placeholder, "|"):
		names = strings.Split(placeholder, "|")
	}
	harmless := regexp.MustCompile(`^[\w%.@-]+$`) // bash inserts them without quotes
	for _, name := range names {
		if harmless.MatchString(name) {
			fmt.Fprintln(c.stdout, name)
		}
	}
}

// lister returns the names of one kind that exist in the cluster.
type lister func(context.Context, *call) ([]string, error)

// nameLister returns the lister for a placeholder, or nil.
func nameLister(placeholder string) lister {
	return map[string]lister{"TOPIC": topicNames, "GROUP": groupNames, "BROKER": brokerNames, "USER": userNames}[placeholder]
}

// names returns what the cluster answers before a user gets impatient.
func (list lister) names(ctx context.Context, c *call) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	names, _ := list(ctx, c)
	return names
}

// withSuggestion adds similar names to an error that says that something was not found.
func (c *call) withSuggestion(ctx context.Context, err error) error {
	if exitCode(err) != exitNotFound {
		return err
	}
	if errors.Is(err, rocketmq.ErrTopicNotFound) && c.proxied(ctx) {
		return missingBehindProxy{err}
	}
	for i, arg := range c.argsFrom(0) {
		if list := nameLister(parameter(c.cmd, i)); list != nil {
			if names := list.names(ctx, c); !slices.Contains(names, arg) {
				return fmt.Errorf("%w%s", err, didYouMean(arg, names))
			}
		}
	}
	return err
}
