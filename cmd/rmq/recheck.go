package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
)

func recheckCommand() command {
	return command{
		use: "recheck TOPIC [ID...]", summary: "Ask producers again about transactions that a broker has given up",
		details: `A broker gives up after transactionCheckMax checks, and does not deliver the
message. Start a producer of the group that can answer the checks first. Leave out
messages that you have sent again yourself, or they are delivered twice.
Apache's brokers do not ask about a transaction older than fileReservedTime.

` + timeHelp,
		examples: []string{"rmq msg recheck orders --dry-run", "rmq msg recheck orders --producer-group checkout --from 1d"},
		flags: []cli.Flag{
			stringFlag("producer-group GROUP", "", "only the transactions of this group"),
			timeFlag("from", "omit those that were given up earlier"), dryRunFlag(), yesFlag(),
		},
		run: recheck,
	}
}

type transactionRow struct {
	ID      string    `json:"id" text:"ID"`
	Topic   string    `json:"topic"`
	Group   string    `json:"producerGroup" text:"Producer group"`
	Broker  string    `json:"broker" text:"Broker"`
	Sent    time.Time `json:"sentAt" text:"Sent"`
	GivenUp time.Time `json:"givenUpAt" text:"Given up"`
}

func recheck(ctx context.Context, c *call) error {
	all, listErr := c.admin.GivenUpTransactions(ctx, c.arg(0), admin.Period{From: c.time("from")}, 0)
	if noResult(listErr) {
		return listErr
	}
	topic, ids, group := c.arg(0), c.argsFrom(1), c.cmd.String("producer-group")
	all = slices.DeleteFunc(all, func(t admin.GivenUpTransaction) bool {
		return c.cmd.IsSet("producer-group") && t.ProducerGroup != group || len(ids) > 0 && !slices.Contains(ids, t.ID)
	})
	for _, id := range ids {
		if listErr == nil && !slices.ContainsFunc(all, func(t admin.GivenUpTransaction) bool { return t.ID == id }) {
			return notFoundf("message %s is not among the transactions that are given up; see rmq msg history", id)
		}
	}
	switch {
	case len(all) == 0 && listErr != nil:
		return listErr
	case len(all) == 0:
		return notFoundf("no such transaction of topic %s is given up", topic)
	case c.cmd.Bool("dry-run"):
		return c.printResult(rows(all, func(t admin.GivenUpTransaction) transactionRow {
			return transactionRow{t.ID, t.Topic, t.ProducerGroup, t.Broker, printable(t.SentAt), printable(t.GivenUpAt)}
		}), listErr)
	}
	if err := c.confirm(ctx, "ask the producers again about %s of topic %s, and deliver those that they commit", count(len(all), "transaction"), escape(topic)); err != nil {
		return err
	}
	for i, t := range all {
		if err := c.admin.RecheckTransaction(ctx, t); err != nil {
			return partialIf(i > 0, fmt.Errorf("after %d of %s: %w", i, count(len(all), "transaction"), err))
		}
	}
	return c.doneUnless(listErr, object{"topic": topic, "rechecked": len(all)},
		"The producers will be asked again about %s. rmq msg history shows the outcome.", count(len(all), "transaction"))
}
