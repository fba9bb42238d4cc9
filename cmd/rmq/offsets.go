package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

const moveHelp = `It prints the old offsets, so that you can undo the change. --dry-run prints the
new ones, too, but a broker may still refuse the real command.`

// offsetCommands returns the commands of "rmq group" that move offsets.
func offsetCommands() []command {
	return []command{{
		use: "reset GROUP TOPIC", aliases: []string{"seek"}, summary: "Move the offsets of a group backwards or forwards",
		details: `The group must exist, and may be online. A time must not be in the future.

At brokers before 5.2, stop Java members first: they may commit offsets past
messages that they have not handled. These brokers also need the group to be
offline for --queue, and for an offset in --to.

` + moveHelp + "\n\n" + positionHelp,
		examples: []string{
			"rmq group reset billing orders --to 2h",
			"rmq group reset billing orders --to earliest --yes",
			"rmq group reset billing orders --queue 1 --to 7",
		},
		flags: []cli.Flag{
			positionFlag("to", "", "where to continue (required)"), intFlag("queue N", 0, 0, "only this queue"),
			stringFlag("broker BROKER", "", "the broker of --queue, if the topic has several"), dryRunFlag(), yesFlag(),
		},
		required: []string{"to"}, run: resetOffsets,
	}, {
		use: "skip GROUP TOPIC", summary: "Skip all messages that a group has yet to consume",
		details:  "To skip only the message that holds up a queue, use rmq msg skip.\n\n" + moveHelp,
		examples: []string{"rmq group skip billing orders"}, flags: []cli.Flag{dryRunFlag(), yesFlag()}, run: skipBacklog,
	}, {
		use: "clone GROUP TOPIC", summary: "Copy the offsets of a group to another one",
		details:  moveHelp,
		examples: []string{"rmq group clone billing orders --to billing-v2"},
		flags:    []cli.Flag{stringFlag("to GROUP", "", "the group that gets the offsets (required)"), dryRunFlag(), yesFlag()},
		required: []string{"to"}, run: cloneOffsets,
	}}
}

func resetOffsets(ctx context.Context, c *call) error {
	group, topic, to := c.arg(0), c.arg(1), c.position("to")
	if to.Kind() == rocketmq.PositionTime && time.Until(to.Time()) > time.Minute {
		return c.usagef("%s is in the future; add the date, or use --to latest", to.Time().Format(time.DateTime))
	}
	queues, err := c.chosenQueue(ctx, topic)
	if err != nil {
		return err
	}
	if _, err := c.admin.Group(ctx, group); exitCode(err) == exitNotFound { // a typo would create a group
		return err
	}
	where := "all queues of " + topic
	if len(queues) > 0 {
		where = fmt.Sprintf("queue %d of %s", queues[0].ID, topic)
	}
	if len(queues) == 0 && to.Kind() != rocketmq.PositionOffset {
		c.warnOfJava(ctx, group, topic)
	}
	if err := c.confirmMove(ctx, "move %s to %v in %s", group, to, where); err != nil {
		return err
	}
	return c.moveOffsets(ctx, group, func(ctx context.Context) ([]admin.QueueOffset, error) {
		return c.mover().ResetOffset(ctx, group, topic, to, queues...)
	})
}

// warnOfJava warns if brokers leave a reset to Java members. Those are the brokers that cannot set an offset.
func (c *call) warnOfJava(ctx context.Context, group, topic string) {
	conns, _ := c.admin.Connections(ctx, group) // the reset reports problems
	if !slices.ContainsFunc(conns, func(m admin.Connection) bool { return m.Language == "JAVA" }) {
		return
	}
	if _, err := c.admin.DryRun().ResetOffset(ctx, group, topic, rocketmq.AtOffset(0)); errors.Is(err, rocketmq.ErrUnsupported) {
		c.notef("At these brokers, Java members that run during a reset can lose messages. Stop them first.")
	}
}

// mover returns the methods that follow --dry-run.
func (c *call) mover() admin.Mover {
	if c.cmd.Bool("dry-run") {
		return c.admin.DryRun()
	}
	return c.admin
}

// confirmMove is confirm, except in a dry run.
func (c *call) confirmMove(ctx context.Context, format string, args ...any) error {
	if c.cmd.Bool("dry-run") {
		return nil
	}
	return c.confirm(ctx, format, args...)
}

// chosenQueue returns the queue of --queue and --broker, if there is one.
func (c *call) chosenQueue(ctx context.Context, topic string) ([]rocketmq.Queue, error) {
	broker := c.cmd.String("broker")
	switch {
	case !c.cmd.IsSet("queue") && broker != "":
		return nil, c.usagef("--broker needs --queue")
	case !c.cmd.IsSet("queue"):
		return nil, nil
	case broker == "":
		route, err := c.admin.Route(ctx, topic)
		if err != nil {
			return nil, err
		}
		if len(route.Brokers) > 1 {
			return nil, c.usagef("topic %s is on several brokers; name one with --broker", topic)
		}
		if len(route.Missing) > 0 {
			return nil, c.usagef("topic %s may also be on %s, which is missing; name a broker with --broker", topic, words(route.Missing))
		}
	}
	return []rocketmq.Queue{{Broker: broker, ID: c.cmd.Int("queue")}}, nil
}

func skipBacklog(ctx context.Context, c *call) error {
	if err := c.confirmMove(ctx, "skip the messages in %s that %s has not consumed", c.arg(1), c.arg(0)); err != nil {
		return err
	}
	return c.moveOffsets(ctx, c.arg(0), func(ctx context.Context) ([]admin.QueueOffset, error) {
		return c.mover().SkipBacklog(ctx, c.arg(0), c.arg(1))
	})
}

func cloneOffsets(ctx context.Context, c *call) error {
	from, to, topic := c.arg(0), c.cmd.String("to"), c.arg(1)
	if err := c.confirmMove(ctx, "replace the offsets of %s in %s with those of %s", to, topic, from); err != nil {
		return err
	}
	return c.moveOffsets(ctx, to, func(ctx context.Context) ([]admin.QueueOffset, error) {
		return c.mover().CloneOffset(ctx, from, to, topic)
	})
}

type queueRow struct {
	Topic  string `json:"topic" text:"Topic"`
	Broker string `json:"broker" text:"Broker"`
	Queue  int    `json:"queue" text:"Queue"`
}

func newQueueRow(q rocketmq.Queue) queueRow { return queueRow{q.Topic, q.Broker, q.ID} }

// moveOffsets calls move. It prints the old offsets, too, so that the user can undo a mistake.
func (c *call) moveOffsets(ctx context.Context, group string, move func(context.Context) ([]admin.QueueOffset, error)) error {
	type row struct {
		queueRow
		Old    *int64 `json:"oldOffset" text:"Old offset"`
		Offset int64  `json:"offset" text:"New offset"`
		DryRun bool   `json:"dryRun,omitempty"`
	}
	old := map[rocketmq.Queue]*int64{}
	before, _ := c.admin.Lag(ctx, group) // a new group has no offsets, and move reports other problems
	for _, q := range before.Queues {
		old[q.Queue] = &q.Offset
	}
	dry := c.cmd.Bool("dry-run")
	offsets, err := move(ctx)
	if dry && !noResult(err) {
		defer c.notef("This was a dry run. Nothing was changed.")
	}
	return c.printResult(rows(offsets, func(o admin.QueueOffset) row { return row{newQueueRow(o.Queue), old[o.Queue], o.Offset, dry} }), partialIf(len(offsets) > 0, err))
}
