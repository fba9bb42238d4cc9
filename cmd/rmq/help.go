package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v3"
)

// Otherwise the library answers --help with its own text.
func init() { cli.HelpFlag = nil }

func (d command) printHelp(c *call) error {
	w := newTabWriter(c.stdout)
	fmt.Fprintf(w, "%s.\n\nUsage:\n  %s\n", d.summary, synopsis(c.cmd))
	if d.details != "" {
		fmt.Fprintf(w, "\n%s\n", d.details)
	}
	if len(c.cmd.Commands) > 0 {
		fmt.Fprintln(w, "\nCommands:")
	}
	for _, sub := range c.cmd.Commands {
		fmt.Fprintf(w, "  %s\t%s\n", strings.Join(sub.Names(), ", "), sub.Usage)
	}
	fmt.Fprintf(w, "\nExamples:\n  %s\n", strings.Join(d.shownExamples(), "\n  "))
	printFlags(w, d.flags)
	if c.cmd != c.cmd.Root() {
		fmt.Fprintln(w, "\nrmq --help lists the global flags, such as -n, --context and -o json.")
	}
	return w.Flush()
}

// shownExamples returns the examples of a command, or else the first of each subcommand.
func (d command) shownExamples() (examples []string) {
	if len(d.examples) > 0 {
		return d.examples
	}
	for _, sub := range d.sub {
		examples = append(examples, sub.shownExamples()[0])
	}
	return examples
}

func synopsis(cmd *cli.Command) string {
	if len(cmd.Commands) > 0 {
		return cmd.FullName() + " COMMAND [flags]"
	}
	return strings.TrimSpace(cmd.FullName()+" "+cmd.ArgsUsage) + " [flags]"
}

func printFlags(w io.Writer, flags []cli.Flag) {
	if len(flags) > 0 {
		fmt.Fprintln(w, "\nFlags:")
	}
	for _, f := range flags {
		names, short := f.Names(), ""
		if len(names) > 1 {
			short = dashed(names[1]) + ","
		}
		fmt.Fprintf(w, "  %3s --%s %s\t%s\n", short, names[0], placeholder(f), flagText(f))
	}
}
