package main

import (
	"context"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// followEvery is how often rmq group change-protocol looks for retries that have become due.
const followEvery = 10 * time.Second

func protocolCommands() []command {
	return []command{{
		use: "change-protocol GROUP", summary: "Prepare a stopped group for members with another protocol",
		details: `Stop the old members, run this, and start the new ones when it says so. It keeps
Apache's KV store from skipping messages that were pulled but not handled, which
takes up to 20 s, and moves the retries that are due. Later retries need
--follow, or rmq group move-retries. By default, the last is due after two
hours.`,
		examples: []string{"rmq group change-protocol billing --to grpc --follow 2h", "rmq group change-protocol billing --to remoting"},
		flags: []cli.Flag{
			choiceFlag("to grpc|remoting", "", "the protocol of the new members"),
			boolFlag("ordered", "the new members keep the order"),
			durationFlag("follow", 0, "keep moving retries for this long"),
		},
		run: changeProtocol,
	}, {
		use: "move-retries GROUP", summary: "Deliver the retries that a change to or from gRPC has left behind",
		details: `Members that pull and members that use gRPC or POP have different retry topics.
This moves the retries that are due to the topics that the running members
read, where they start again with attempt 1. Repeat it for retries that become
due later; rmq doctor reports them. Two runs at once may deliver a retry twice.`,
		examples: []string{"rmq group move-retries billing"}, run: moveRetries,
	}}
}

func changeProtocol(ctx context.Context, c *call) error {
	group, to := c.arg(0), admin.Protocol(c.cmd.String("to"))
	if to == "" {
		return c.usagef("--to is missing")
	}
	moved, err := c.admin.ChangeProtocol(ctx, group, admin.ProtocolChange{To: to, Ordered: c.cmd.Bool("ordered")})
	if err != nil {
		return err
	}
	if follow := c.cmd.Duration("follow"); follow > 0 {
		c.notef("Start the new members now. Moving retries until %s.", time.Now().Add(follow).Format(time.TimeOnly))
		var later []admin.ResendResult
		later, err = followRetries(ctx, c, group, follow)
		moved = append(moved, later...)
	} else if !c.json() {
		defer c.notef("Start the new members now. For retries that become due later: %s", c.commandLine("group move-retries", []string{group}))
	}
	if err != nil {
		return err
	}
	result := object{"group": group, "protocol": to, "ids": idsOf(moved)}
	return c.done(result, "Prepared group %s for %s, and moved %s.", group, to, count(len(moved), "message"))
}

// followRetries moves retries for some time. Only the error of the last round counts, because each repeats what has failed.
func followRetries(ctx context.Context, c *call, group string, duration time.Duration) (moved []admin.ResendResult, err error) {
	for until := time.Now().Add(duration); time.Now().Before(until); {
		if !clock.Sleep(ctx, clock.Real(), min(followEvery, time.Until(until))) {
			c.notef("For the remaining retries: %s", c.commandLine("group move-retries", []string{group}))
			return moved, context.Cause(ctx)
		}
		var some []admin.ResendResult
		some, err = c.admin.MoveRetries(ctx, group)
		moved = append(moved, some...)
		if err != nil && time.Now().Before(until) {
			c.notef("Retries not moved, trying again: %v", err)
		}
	}
	return moved, err
}

func moveRetries(ctx context.Context, c *call) error {
	group := c.arg(0)
	moved, err := c.admin.MoveRetries(ctx, group)
	if len(moved) == 0 && err == nil && !c.json() {
		defer c.notef("Retries are only moved once they are due, and while a member of the group runs. Apache's brokers list a new retry topic up to 30 s late.")
	}
	result := object{"group": group, "ids": idsOf(moved)}
	return c.doneUnless(partialIf(len(moved) > 0, err), result, "Moved %s of %s.", count(len(moved), "message"), group)
}

func idsOf(moved []admin.ResendResult) []string {
	return rows(moved, func(r admin.ResendResult) string { return r.ID })
}
