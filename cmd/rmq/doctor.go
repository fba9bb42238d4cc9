package main

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

func doctorCommand() command {
	return command{
		use: "doctor [GROUP]", summary: "Find out why consumers are stuck or a cluster is unwell, and how to fix it",
		details: `It changes nothing. For each group, or only GROUP, it looks for stuck queues,
stale locks, missing and idle members, shared client ids, different subscriptions,
settings that forbid reading, and messages that will soon expire unread. Without
GROUP it also checks name servers, brokers, replicas and disks. A member with a
hanging handler is asked for its stack, which pauses its process for a moment.

Exit codes: 0 no problems, 1 problems, 3 none found but some checks failed.`,
		examples: []string{"rmq doctor", "rmq doctor billing --stuck-after 5s", "rmq doctor -o json"},
		flags:    []cli.Flag{durationFlag("stuck-after", 30*time.Second, "report queues that stand still for this long")},
		run:      doctor,
	}
}

// finding is a problem. Scripts rely on Kind and on the fields that say where it is.
type finding struct {
	Kind    string `json:"kind"`
	Group   string `json:"group,omitempty"`
	Topic   string `json:"topic,omitempty"`
	Broker  string `json:"broker,omitempty"`
	Address string `json:"address,omitempty"`
	Queue   *int   `json:"queue,omitempty"`
	queueState
	Problem string `json:"problem"`
	Advice  string `json:"advice"`
	Command string `json:"command,omitempty"`
}

// checkup is a run of rmq doctor, and its result.
type checkup struct {
	*call     `json:"-"`
	Servers   int       `json:"servers"`
	Groups    int       `json:"groups"`
	Findings  []finding `json:"findings"`
	Unchecked words     `json:"unchecked"`

	young      int                      // queues that stand still, but not for long enough
	retention  map[string]time.Duration // by broker; 0: unknown
	disabled   map[string]bool          // groups; their finding explains their queues
	unreadable map[rocketmq.Queue]bool  // likewise
}

func doctor(ctx context.Context, c *call) error {
	k := &checkup{call: c, Findings: []finding{}, retention: map[string]time.Duration{}}
	options := admin.DiagnoseOptions{StuckAfter: c.cmd.Duration("stuck-after"), Stacks: true}
	var groups []admin.Diagnosis
	var err error
	if c.arg(0) != "" {
		groups = make([]admin.Diagnosis, 1)
		if groups[0], err = c.admin.Diagnose(ctx, c.arg(0), options); noResult(err) {
			return err
		}
	} else {
		if err := k.checkCluster(ctx); err != nil {
			return err
		}
		if groups, err = c.admin.Diagnoses(ctx, options); exitCode(err) == exitDenied {
			err = fmt.Errorf("%w; try rmq doctor GROUP", err)
		}
	}
	k.unchecked("consumer groups", err)
	k.Groups = len(groups)
	k.checkDisabled(ctx, groups)
	k.checkUnreadable(ctx, groups)
	for _, d := range groups {
		k.checkGroup(ctx, d)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := k.printReport(); err != nil {
		return err
	}
	switch {
	case len(k.Findings) > 0:
		return codedError{exitFailure, errReported}
	case len(k.Unchecked) > 0:
		return partial(errReported)
	}
	return nil
}

// unchecked notes that a check has failed, if it has.
func (k *checkup) unchecked(what string, err error) {
	if err == nil {
		return
	}
	if line := what + ": " + strings.ReplaceAll(explain(err), "\n", "; "); !slices.Contains(k.Unchecked, line) {
		k.Unchecked = append(k.Unchecked, line)
	}
}

func (k *checkup) printReport() error {
	if k.json() {
		return k.printJSON(k)
	}
	var b strings.Builder
	for _, f := range k.Findings {
		fmt.Fprintf(&b, "%s: %s\n", f.Kind, escape(f.Problem))
		line := func(title, text string) {
			if text != "" {
				fmt.Fprintf(&b, "  %-9s%s\n", title, escape(text))
			}
		}
		line("Owner:", f.Owner)
		if m := f.Message; m != nil && m.Key != "" {
			line("Message:", m.ID+", sharding key "+m.Key)
		} else if m != nil {
			line("Message:", m.ID)
		}
		line("Error:", f.Error)
		if f.Message != nil {
			title := "Stack:"
			for frame := range strings.Lines(f.Message.Stack) {
				line(title, strings.ReplaceAll(strings.TrimSuffix(frame, "\n"), "\t", "    "))
				title = ""
			}
		}
		line("Fix:", f.Advice)
		line("", f.Command)
		b.WriteString("\n")
	}
	for _, text := range k.Unchecked {
		fmt.Fprintf(&b, "Not checked: %s\n", escape(text))
	}
	scope := cmp.Or(escape(k.arg(0)), count(k.Servers, "server")+" and "+count(k.Groups, "group"))
	switch {
	case len(k.Findings) > 0:
		fmt.Fprintf(&b, "Found %s in %s.\n", count(len(k.Findings), "problem"), scope)
	case len(k.Unchecked) > 0:
		fmt.Fprintf(&b, "The checks that ran found nothing in %s.\n", scope)
	case k.young > 0:
		fmt.Fprintf(&b, "No findings yet in %s.\n", scope)
	default:
		fmt.Fprintf(&b, "No problems in %s.\n", scope)
	}
	if k.young > 0 {
		fmt.Fprintf(&b, "Not reported: %s standing still for less than %v; see --stuck-after.\n", count(k.young, "queue"), k.cmd.Duration("stuck-after"))
	}
	if k.cmd.IsSet("secret-key") && slices.ContainsFunc(k.Findings, func(f finding) bool { return f.Command != "" }) {
		b.WriteString("Add your --secret-key to the commands.\n")
	}
	_, err := fmt.Fprint(k.stdout, b.String())
	return err
}

// commandLine returns a command of rmq for the shell. It has the flags with which the cluster was chosen,
// except the secret. flags are names and values.
func (c *call) commandLine(name string, args []string, flags ...any) string {
	var options []string
	for pair := range slices.Chunk(flags, 2) {
		if options = append(options, fmt.Sprint("--", pair[0])); pair[1] != true {
			options = append(options, fmt.Sprint(pair[1]))
		}
	}
	for _, f := range c.cmd.Root().Flags {
		name := f.Names()[0]
		if !c.cmd.IsSet(name) || slices.Contains([]string{"secret-key", "output", "verbose", "help"}, name) {
			continue
		}
		switch value := c.cmd.Value(name); value {
		case true:
			options = append(options, "--"+name)
		case false:
			options = append(options, "--"+name+"=false")
		default:
			options = append(options, "--"+name, fmt.Sprint(value))
		}
	}
	all := slices.Concat(args, options)
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		all = slices.Concat(options, []string{"--"}, args)
	}
	return strings.Join(append([]string{"rmq", name}, rows(all, shellQuote)...), " ")
}

func shellQuote(word string) string {
	if plain, _ := regexp.MatchString(`^[\w%+./:=-]+$`, word); plain {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
