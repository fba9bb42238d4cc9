package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/doctor"
)

func doctorCommand() command {
	return command{
		use: "doctor [GROUP]", summary: "Find out why consumers are stuck or a cluster is unwell, and how to fix it",
		details: `It changes nothing. For each group, or only GROUP, it looks for stuck queues,
failing handlers, hot keys, offsets beyond the end, missing and idle members,
wrong subscriptions and settings, missing brokers, and messages that will soon
expire unread. Without GROUP it also checks name servers, brokers, replicas,
disks and transactions.

A member with a hanging handler is asked for its stack, which pauses its process
for a moment.

The commands that it suggests have your connection flags, except --secret-key,
and are quoted for POSIX shells. Those that destroy something ask first.

Exit codes: 0 no problems in what you may check, 1 problems or no connection,
3 none found but some checks failed, 4 no such group, 5 access denied.`,
		examples: []string{"rmq doctor", "rmq doctor billing --stuck-after 5s", "rmq doctor -o json"},
		flags:    []cli.Flag{durationFlag("stuck-after", doctor.DefaultStuckAfter, "report queues that stand still for this long")},
		run:      runDoctor,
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

func (c *call) newFinding(f doctor.Finding) finding {
	out := finding{Kind: f.Kind, Group: f.Group, Topic: f.Topic, Broker: f.Broker, Address: f.Address, Problem: f.Problem, Advice: f.Advice}
	if f.Queue != nil {
		out.Queue, out.queueState = &f.Queue.Queue.ID, newQueueState(*f.Queue)
	}
	if f.Cause != nil {
		out.Error = explain(f.Cause)
	}
	if f.Command != nil {
		out.Command = f.Command.Line(c.connectionFlags()...)
	}
	return out
}

// checkup is the result of rmq doctor.
type checkup struct {
	*call     `json:"-"`
	Servers   int       `json:"servers"`
	Groups    int       `json:"groups"`
	Findings  []finding `json:"findings"`
	Unchecked words     `json:"unchecked"`
	Denied    words     `json:"denied,omitempty"`
	FirstLook bool      `json:"firstLook,omitempty"`

	young int
}

func runDoctor(ctx context.Context, c *call) error {
	r, err := doctor.Check(ctx, c.client, doctor.Options{Group: c.arg(0), StuckAfter: c.cmd.Duration("stuck-after"), Stacks: true})
	if err != nil {
		return err
	}
	k := &checkup{call: c, Servers: len(r.Servers), Groups: len(r.Groups), Findings: rows(r.Findings, c.newFinding), Denied: r.Denied, FirstLook: c.roster.blank, young: r.Young}
	for _, u := range r.Unchecked {
		k.Unchecked = append(k.Unchecked, u.What+": "+strings.ReplaceAll(explain(u.Err), "\n", "; "))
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
		if f.Reason == string(rocketmq.StuckHandler) || f.Reason == string(admin.StuckNoProgress) {
			line("Detail:", f.Error)
		} else {
			line("Error:", f.Error)
		}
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
	if len(k.Denied) > 0 {
		fmt.Fprintf(&b, "Not checked for lack of permissions: %s.\n", strings.Join(k.Denied, "; "))
	}
	scope := cmp.Or(escape(k.arg(0)), count(k.Servers, "server")+" and "+count(k.Groups, "group"))
	switch {
	case len(k.Findings) > 0:
		fmt.Fprintf(&b, "Found %s in %s.\n", count(len(k.Findings), "problem"), scope)
	case len(k.Unchecked)+len(k.Denied) > 0:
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

// commandLine returns a command of rmq for the same cluster. flags are names and values.
func (c *call) commandLine(name string, args []string, flags ...any) string {
	return doctor.Command{Name: name, Args: args, Flags: flags}.Line(c.connectionFlags()...)
}

// connectionFlags returns the flags with which the cluster was chosen, except the secret.
func (c *call) connectionFlags() (options []string) {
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
	return options
}
