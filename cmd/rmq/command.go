package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
)

// command describes a command. Its help, its completion and the check of its arguments
// are derived from this. It has one of run, local and sub.
//
// Each converts its result to a struct of its own, so that JSON keys do not change with package admin.
type command struct {
	use      string // the name and the arguments: "resend GROUP [ID...]"
	aliases  []string
	summary  string
	details  string
	examples []string
	flags    []cli.Flag
	required []string // names of flags

	run   action // needs a cluster
	local action // needs none
	sub   []command
}

type action func(ctx context.Context, c *call) error

// forEachArg returns an action that handles every argument, even if some fail.
func forEachArg(do func(ctx context.Context, c *call, arg string) error) action {
	return func(ctx context.Context, c *call) error {
		errs := rows(c.argsFrom(0), func(arg string) error { return do(ctx, c, arg) })
		return partialIf(slices.Contains(errs, nil), errors.Join(errs...))
	}
}

func (d command) build(p *process) *cli.Command {
	name, params, _ := strings.Cut(d.use, " ")
	cmd := &cli.Command{
		Name: name, Aliases: d.aliases, ArgsUsage: params, Usage: d.summary, Flags: d.flags,
		Writer: p.stdout, ErrWriter: p.stderr,
		HideHelp:                  true,
		DisableSliceFlagSeparator: true, // values of properties may contain commas
		OnUsageError:              flagError,
		ExitErrHandler:            func(context.Context, *cli.Command, error) {}, // the default exits
		Action: func(ctx context.Context, cmd *cli.Command) error {
			return d.execute(ctx, &call{process: p, cmd: cmd})
		},
		ShellComplete: func(ctx context.Context, cmd *cli.Command) {
			complete(ctx, &call{process: p, cmd: cmd})
		},
	}
	for _, sub := range d.sub {
		cmd.Commands = append(cmd.Commands, sub.build(p))
	}
	return cmd
}

func (d command) execute(ctx context.Context, c *call) error {
	parent := len(c.cmd.Commands) > 0
	if parent && c.cmd.NArg() > 0 {
		return unknownCommand(c)
	}
	if parent || c.cmd.Bool("help") {
		return d.printHelp(c)
	}
	if err := d.checkUsage(c); err != nil {
		return err
	}
	if d.local != nil {
		return d.local(ctx, c)
	}
	return c.connected(ctx, d.run)
}

func (d command) checkUsage(c *call) error {
	params, args := strings.Fields(c.cmd.ArgsUsage), c.argsFrom(0)
	for i, arg := range args {
		switch {
		case len(arg) > 1 && arg[0] == '-' && !slices.Contains(c.args, "--"):
			// After "-1" the parser takes all flags for arguments, even those that choose the cluster.
			return c.usagef("%q looks like a flag; write the flags first, then --, then such arguments", arg)
		case parameter(c.cmd, i) == "":
			return c.usagef("unexpected argument %q", arg)
		case arg == "": // probably an unset variable, which must not mean "all"
			return c.usagef("%s is empty", parameter(c.cmd, i))
		}
	}
	if n := len(args); n < len(params) && params[n][0] != '[' {
		return c.usagef("%s is missing", parameter(c.cmd, n))
	}
	if name := emptyFlag(c.cmd); name != "" {
		return c.usagef("--%s is empty; give it a value, or omit it", name)
	}
	for _, name := range d.required {
		if !c.cmd.IsSet(name) {
			return c.usagef("--%s is missing", name)
		}
	}
	return nil
}

// parameter returns the placeholder of argument i, such as TOPIC, or "" if there is none.
func parameter(cmd *cli.Command, i int) string {
	params := strings.Fields(cmd.ArgsUsage)
	if i >= len(params) && !strings.Contains(cmd.ArgsUsage, "...") {
		return ""
	}
	return strings.Trim(params[min(i, len(params)-1)], "[].")
}

func unknownCommand(c *call) error {
	var names []string
	for _, sub := range c.cmd.Commands {
		names = append(names, sub.Name)
	}
	return c.usagef("unknown command %q%s", c.arg(0), didYouMean(c.arg(0), names))
}

func flagError(_ context.Context, cmd *cli.Command, err error, _ bool) error {
	c := &call{cmd: cmd}
	name, unknown := strings.CutPrefix(err.Error(), "flag provided but not defined: -")
	switch {
	case len(cmd.Commands) > 0 && cmd.NArg() > 0: // the flag belongs to a misspelt command
		return unknownCommand(c)
	case !unknown:
		return c.usagef("%v", err)
	case name == "json":
		return c.usagef("unknown flag --json; did you mean -o json?")
	}
	var names []string
	for _, f := range allFlags(cmd) {
		names = append(names, dashed(f.Names()[0]))
	}
	return c.usagef("unknown flag %s%s", dashed(name), didYouMean(dashed(name), names))
}

// didYouMean returns the end of a message about an unknown word, or "".
func didYouMean(word string, known []string) string {
	if s := shared.Closest(word, known); s != "" && s != word {
		return "; did you mean " + s + "?"
	}
	return ""
}
