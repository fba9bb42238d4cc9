package main

import (
	"context"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// offsetCommands returns the commands of "rmq group" that move offsets.
func offsetCommands() []command {
	return []command{{
		use: "reset GROUP TOPIC", aliases: []string{"seek"}, summary: "Move the offsets of a group backwards or forwards",
		details:  "The group must exist. It may be online.\n\n" + positionHelp,
		examples: []string{"rmq group reset billing orders --to 2h", "rmq group reset billing orders --to earliest --yes"},
		flags:    []cli.Flag{positionFlag("to", "", "where to continue (required)"), yesFlag()},
		required: []string{"to"}, run: resetOffsets,
	}, {
		use: "skip GROUP TOPIC", summary: "Skip all messages that a group has yet to consume",
		examples: []string{"rmq group skip billing orders"}, flags: []cli.Flag{yesFlag()}, run: skipBacklog,
	}, {
		use: "clone GROUP TOPIC", summary: "Copy the offsets of a group to another one",
		examples: []string{"rmq group clone billing orders --to billing-v2"},
		flags:    []cli.Flag{stringFlag("to GROUP", "", "the group that gets the offsets (required)"), yesFlag()},
		required: []string{"to"}, run: cloneOffsets,
	}}
}

func resetOffsets(ctx context.Context, c *call) error {
	group, topic, to := c.arg(0), c.arg(1), c.position("to")
	if to.Kind() == rocketmq.PositionTime && time.Until(to.Time()) > time.Minute {
		return c.usagef("%s is in the future; add the date, or use --to latest", to.Time().Format(time.DateTime))
	}
	if _, err := c.admin.Group(ctx, group); exitCode(err) == exitNotFound { // a typo would create a group
		return err
	}
	if err := c.confirm(ctx, "move the offsets of %s in %s to %v", group, topic, to); err != nil {
		return err
	}
	return c.printOffsets(c.admin.ResetOffset(ctx, group, topic, to))
}

func skipBacklog(ctx context.Context, c *call) error {
	if err := c.confirm(ctx, "skip the messages in %s that %s has not consumed", c.arg(1), c.arg(0)); err != nil {
		return err
	}
	return c.printOffsets(c.admin.SkipBacklog(ctx, c.arg(0), c.arg(1)))
}

func cloneOffsets(ctx context.Context, c *call) error {
	from, to, topic := c.arg(0), c.cmd.String("to"), c.arg(1)
	if err := c.confirm(ctx, "replace the offsets of %s in %s with those of %s", to, topic, from); err != nil {
		return err
	}
	return c.printOffsets(c.admin.CloneOffset(ctx, from, to, topic))
}

type queueRow struct {
	Topic  string `json:"topic" text:"Topic"`
	Broker string `json:"broker" text:"Broker"`
	Queue  int    `json:"queue" text:"Queue"`
}

func newQueueRow(q rocketmq.Queue) queueRow { return queueRow{q.Topic, q.Broker, q.ID} }

func (c *call) printOffsets(offsets []admin.QueueOffset, err error) error {
	type row struct {
		queueRow
		Offset int64 `json:"offset" text:"New offset"`
	}
	return c.printResult(rows(offsets, func(o admin.QueueOffset) row { return row{newQueueRow(o.Queue), o.Offset} }), partialIf(len(offsets) > 0, err))
}
