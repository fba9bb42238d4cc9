package main

import (
	"context"
	"errors"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/tally"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func dlqCommand() command {
	return command{
		use: "dlq", summary: "List and resend dead letters",
		details: "A dead letter is a message that has failed all its attempts in a group.\nrmq msg history shows why.",
		sub: []command{{
			use: "list GROUP", aliases: []string{"ls"}, summary: "List the dead letters of a group",
			details:  "Dead letters stay until they expire. Those that were resent are marked.\n\n" + positionHelp,
			examples: []string{"rmq dlq list billing", "rmq dlq list billing --pending --from 1d -o json"},
			flags:    append(selectionFlags("earliest"), untilFlag(), boolFlag("pending", "omit those that were resent")),
			run:      listDeadLetters,
		}, {
			use: "resend GROUP [ID...]", summary: "Deliver dead letters to their group again",
			details:  "They start with attempt 1. Other groups do not receive them.\nGroups with --ordered cannot receive them through gRPC.",
			examples: []string{"rmq dlq resend billing --all", "rmq dlq resend billing C00002027A7BE552F17054DE24190000"},
			flags:    []cli.Flag{boolFlag("all,a", "all that have not been resent yet")}, run: resend,
		}},
	}
}

func listDeadLetters(ctx context.Context, c *call) error {
	s, err := newSelection(c)
	if err != nil {
		return err
	}
	if c.proxied(ctx) {
		return listUnmarked(ctx, c, s)
	}
	withResent := !c.cmd.Bool("pending")
	accept := func(l admin.DeadLetter) bool { return (withResent || !l.Resent) && s.accept(l.MessageView) }
	err = printSelected(c, s, c.admin.DeadLetters(ctx, c.arg(0), s.Range), accept, c.printDeadLetter)
	if exitCode(err) == exitNotFound {
		if _, typo := c.admin.Group(ctx, c.arg(0)); exitCode(typo) == exitNotFound {
			return typo
		}
	}
	return err
}

// listUnmarked lists dead letters without searching for their copies, which Apache's proxy cannot do.
func listUnmarked(ctx context.Context, c *call, s *selection) error {
	if c.cmd.Bool("pending") {
		return client.NotThroughProxy("--pending")
	}
	err := printSelected(c, s, c.admin.Read(ctx, wire.DLQTopic(c.arg(0)), s.Range), s.accept, func(m *rocketmq.MessageView) error {
		return c.printDeadLetter(admin.DeadLetter{MessageView: m})
	})
	if s.accepted > 0 {
		c.notef("Some may have been resent. Apache's proxy does not tell.")
	} else if exitCode(err) == exitNotFound {
		return notFoundf("no dead letters of group %s were found", c.arg(0))
	}
	return err
}

func (c *call) printDeadLetter(l admin.DeadLetter) error {
	type row struct {
		messageRow
		Resent bool   `json:"resent"`
		Reason string `json:"reason,omitempty"`
	}
	reason, labels := l.DecodeFailure(), []string{"topic=" + l.Topic}
	if c.json() {
		return c.printJSON(row{newMessageRow(l.MessageView), l.Resent, reason})
	}
	if l.Resent {
		labels = append([]string{"resent"}, labels...)
	}
	if reason != "" {
		labels = append(labels, "("+reason+")")
	}
	return c.printLine(l.MessageView, labels...)
}

func resend(ctx context.Context, c *call) error {
	group, ids := c.arg(0), c.argsFrom(1)
	if c.cmd.Bool("all") == (len(ids) > 0) {
		return c.usagef("pass either ids or --all")
	}
	if c.proxied(ctx) {
		return client.NotThroughProxy("resending dead letters")
	}
	if len(ids) == 0 {
		ids = nil // an empty list is an error
	}
	shown := c.startProgress("Resent", "dead letter", 0)
	resent, err := c.admin.Resend(tally.With(ctx, &shown.done), group, ids...)
	shown.stop()
	if errors.Is(err, rocketmq.ErrTopicNotFound) && len(resent) == 0 {
		return notFoundf("group %s has no dead letters", group)
	}
	result := object{"group": group, "ids": rows(resent, func(r admin.ResendResult) string { return r.ID })}
	return c.doneUnless(partialIf(len(resent) > 0, err), result, "Resent %s to %s.", count(len(resent), "dead letter"), group)
}
