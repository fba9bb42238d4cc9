package main

import (
	"context"
	"errors"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
	"github.com/gorocketmq/rocketmq/internal/broker/store/inspect"
)

func storeCommand() command {
	conf := func() cli.Flag {
		return stringFlag("conf FILE", "", "broker.conf with the sizes of the files, if they cannot be derived")
	}
	return command{
		use: "store", summary: "Inspect the data directory of a broker",
		details: "These commands never write, and work while the broker runs. They print only\ntext, and exit with 1 if they find damage.",
		sub: []command{{
			use: "check DIR", summary: "Check that all files are valid and consistent",
			details:  "A note is something that the next start of a broker repairs.",
			examples: []string{"rmq store check /var/lib/rmq"},
			flags:    []cli.Flag{conf()}, local: inspectStore(shared.StoreCheck),
		}, {
			use: "stats DIR", summary: "Count files, topics, queues and messages",
			examples: []string{"rmq store stats /var/lib/rmq"},
			flags:    []cli.Flag{conf()}, local: inspectStore(shared.StoreStats),
		}, {
			use: "dump DIR", summary: "Print the stored records of a topic",
			examples: []string{"rmq store dump /var/lib/rmq --topic orders --count 10"},
			flags: []cli.Flag{
				stringFlag("topic NAME", "", "topic (required)"),
				intFlag("queue N", -1, -1, "only this queue; -1 means all"),
				describe(&cli.Int64Flag{}, "from OFFSET", "start at this queue offset"),
				intFlag("count,c N", 0, 1, "stop after N messages"),
				intFlag("body BYTES", 100, -1, "how much of each body to print; -1 means all"),
				conf(),
			},
			required: []string{"topic"}, local: dumpStore,
		}},
	}
}

func dumpStore(ctx context.Context, c *call) error {
	sel := inspect.Selection{
		Topic: c.cmd.String("topic"), Queue: int32(c.cmd.Int("queue")), From: c.cmd.Int64("from"), Max: int64(c.cmd.Int("count")),
	}
	if sel.From < 0 {
		return c.usagef("--from must not be negative")
	}
	if sel.From >= 1e12 { // milliseconds since 2001
		c.notef("--from is a queue offset here, not a time.")
	}
	return inspectStore(shared.StoreDump(sel, c.cmd.Int("body")))(ctx, c)
}

func inspectStore(do shared.StoreCommand) action {
	return func(ctx context.Context, c *call) error {
		if c.json() {
			return c.usagef("rmq store has no JSON output")
		}
		sizes, err := shared.ReadSizes(c.cmd.String("conf"))
		if err != nil {
			return c.usagef("%v", err)
		}
		dir, err := inspect.Open(c.arg(0), sizes)
		if err != nil {
			return c.usagef("%v", err)
		}
		shown := c.startProgressBesideOutput("Reading the store", "")
		damaged, err := do(ctx, dir, c.stdout, c.stderr)
		shown.stop()
		if damaged && err == nil {
			return errors.New("the store is damaged")
		}
		return err
	}
}
