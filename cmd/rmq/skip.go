package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
)

const skipHelp = `Take the queue and the offset from rmq doctor or rmq lag GROUP. If the group is
no longer at that message, nothing is changed, and the exit code is 4. Nothing
is lost: rmq dlq resend brings the message back, after later ones.

A member of this SDK that has handlers skips a failing message at once, and
repeats no other. If the handler hangs, all calls for the queue are cancelled
(with Pop, only that call), and their messages come again. An ordered queue
continues when the handler has returned.

A message that ends the process of each member is usually after the group's
offset. Stop the members, and skip it with --ahead. The group still handles the
messages before it. Only members of this SDK that pull and have handlers obey.

For an offline group, and for Java and LitePull members, rmq stores the dead
letter and moves the offset. Members follow at their next pull. At brokers
before 5.2, stop them first. Restart a Java member if an ordered call hangs or
its cache is full, because it then ignores the new offset.

It refuses groups that broadcast, follow lite topics or have retryQueueNums=0.
It also refuses gRPC members, and POP members without handlers of this SDK;
with those, wait until the message has used up its retries. An ordered group
or a broadcast never gives up, so go past its message with rmq group reset,
which makes no dead letter.`

func skipMessageCommand() command {
	return command{
		use: "skip GROUP TOPIC", summary: "Make the message that holds up a queue a dead letter, and go on",
		details:  skipHelp,
		examples: []string{"rmq msg skip billing orders --queue 1 --offset 6", "rmq msg skip billing orders --queue 1 --offset 9 --ahead"},
		flags: []cli.Flag{
			intFlag("queue N", 0, 0, "the queue of the message (required)"),
			describe(&cli.Int64Flag{}, "offset N", "its offset (required)"),
			stringFlag("broker BROKER", "", "its broker, if the topic has several"),
			boolFlag("ahead", "the group is stopped, and has not reached the message"), dryRunFlag(), yesFlag(),
		},
		required: []string{"queue", "offset"}, run: skipMessage,
	}
}

func skipMessage(ctx context.Context, c *call) error {
	group, topic, offset := c.arg(0), c.arg(1), c.cmd.Int64("offset")
	if offset < 0 {
		return c.usagef("--offset is negative")
	}
	queues, err := c.chosenQueue(ctx, topic)
	if err != nil {
		return err
	}
	q := queues[0]
	if q.Topic = topic; q.Broker == "" {
		route, err := c.admin.Route(ctx, topic)
		if err != nil {
			return err
		}
		for _, b := range route.Brokers {
			q.Broker = b.Name
		}
	}
	skip := admin.Mover.SkipMessage
	if c.cmd.Bool("ahead") {
		skip = admin.Mover.SkipAhead
	}
	r, err := skip(c.admin.DryRun(), ctx, group, q, offset)
	if err != nil {
		return err
	}
	text, dry := "Would make %s a dead letter of %s.", c.cmd.Bool("dry-run")
	if !dry {
		question := strings.TrimSuffix(fmt.Sprintf("make %s a dead letter of %s. %s", r.ID, group, r.Note), " ")
		if err := c.confirm(ctx, "%s", escape(strings.TrimSuffix(question, "."))); err != nil {
			return err
		}
		if r, err = skip(c.admin, ctx, group, q, offset); err != nil {
			return err
		}
		text = "Skipped %s. It is now a dead letter of %s."
	}
	type result struct {
		Group string `json:"group"`
		queueRow
		Offset int64  `json:"offset"`
		ID     string `json:"id"`
		Note   string `json:"note,omitempty"`
		DryRun bool   `json:"dryRun,omitempty"`
	}
	return c.done(result{group, newQueueRow(q), offset, r.ID, r.Note, dry}, "%s", strings.TrimSpace(fmt.Sprintf(text, escape(r.ID), group)+"\n"+r.Note))
}
