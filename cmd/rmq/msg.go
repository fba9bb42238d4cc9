package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/sdk/timeline"
)

const historyHelp = `Deliveries are only known for consumers that record traces. rmq send and
rmq consume record them if brokers have traceTopicEnable=true. Java's traces say
that an attempt failed, but not why. Of four or more attempts that went the same
way, only the first and the last are shown; -o json has all.

Once a group's offset is beyond the message, its state is one of these:

  consumed  a trace says that a handler has succeeded
  skipped   the traces end with repeated failures or a call that never ended,
            or all members subscribe to the same other tags
  passed    nothing says which; with POP or gRPC it may still be unacknowledged

Traces take up to 5 s, so a message may look skipped for that long after a late
success. The state is unknown with broadcasting or lite topics, and if you may
not search the group's retries and dead letters.

The history also says if a transaction was rolled back or given up. No group
gets such a message.`

func msgCommand() command {
	const ids = "ID is the id of the message, or its offset id."
	topic := func() cli.Flag { return stringFlag("topic TOPIC", "", "search only this topic, which is faster") }
	return command{
		use: "msg", aliases: []string{"message"}, summary: "Find messages and see what happened to them",
		sub: []command{{
			use: "find TOPIC KEY", summary: "Find messages by key",
			details:  "Delayed messages are found if no other one has the key. Until a transaction is\ncommitted, only rmq msg get finds its message.\n\n" + timeHelp,
			examples: []string{"rmq msg find orders order-1001", "rmq msg find orders order-1001 --from 2d -o json"},
			flags:    []cli.Flag{timeFlag("from", "omit older messages"), untilFlag(), rawFlag()}, run: findMessages,
		}, {
			use: "list TOPIC", aliases: []string{"ls"}, summary: "List messages by time or offset",
			details: "It joins no group and moves no offsets.\n\n" + filterHelp + "\n\n" + positionHelp,
			examples: []string{
				"rmq msg list orders --from 14:00 --until 14:05",
				"rmq msg list orders --last 10",
				"rmq msg list orders --queue 2 --from 1500 --count 1",
			},
			flags: append(selectionFlags("earliest"), untilFlag(), liteTopicFlag(), rawFlag()), run: listMessages,
		}, {
			use: "get ID", summary: "Show a message with all details", details: ids,
			examples: []string{
				"rmq msg get C00002027A7BE552F17054DE24190000",
				"rmq msg get C00002027A7BE552F17054DE24190000 --topic images --raw > photo.jpg",
			},
			flags: []cli.Flag{topic(), rawFlag()}, run: getMessage,
		}, {
			use: "history ID", aliases: []string{"trace"}, summary: "Show when a message was sent, delivered, failed and retried",
			details:  ids + "\n\n" + historyHelp,
			examples: []string{"rmq msg history C00002027A7BE552F17054DE24190000"},
			flags:    []cli.Flag{topic(), listFlag("trace-topic TOPIC", "where traces go instead of RMQ_SYS_TRACE_TOPIC")}, run: showHistory,
		}, {
			use: "recall ID", summary: "Cancel a delayed message before it is delivered",
			details: ids + `
It may also be the recall handle that its producer got. The message must have
been sent with a time or duration, not a delay level. Brokers need version 5.3.2
and recallMessageEnable=true.`,
			examples: []string{"rmq msg recall C00002027A7BE552F17054DE24190000"},
			flags:    []cli.Flag{topic(), yesFlag()}, run: recall,
		}, skipMessageCommand(), recheckCommand()},
	}
}

func untilFlag() cli.Flag { return timeFlag("until", "omit newer messages") }

func findMessages(ctx context.Context, c *call) error {
	found, err := c.admin.MessagesByKey(ctx, c.arg(0), c.arg(1), admin.Period{From: c.time("from"), Until: c.time("until")})
	c.missing = err
	for _, m := range found {
		if err := c.printMessage(m); err != nil {
			return err
		}
	}
	return partialIf(len(found) > 0, err)
}

func listMessages(ctx context.Context, c *call) error {
	s, err := newSelection(c)
	if err != nil {
		return err
	}
	err = printSelected(c, s, c.admin.Read(ctx, c.arg(0), s.Range), s.accept, c.printMessage)
	if err == nil && s.full() {
		return s.missedBrokers(ctx, c)
	}
	return err
}

// missedBrokers is for a selection that is full, because Read names the brokers that failed only at its end.
func (s *selection) missedBrokers(ctx context.Context, c *call) error {
	if s.Broker == "" {
		// This asks the same brokers, also through Apache's proxy, and reads nothing.
		for _, err := range c.admin.Read(ctx, c.arg(0), admin.Range{From: rocketmq.StrictLatest(), Queues: s.Queues, LiteTopic: s.LiteTopic}) {
			if exitCode(err) == exitPartial {
				return err
			}
		}
	}
	return nil
}

// printSelected prints the accepted items until the selection is full.
func printSelected[T any](c *call, s *selection, items iter.Seq2[T, error], accept func(T) bool, show func(T) error) error {
	shown := c.startProgressBesideOutput("Read", "message")
	defer shown.stop()
	for item, err := range items {
		if err != nil {
			return partialIf(s.accepted > 0, err)
		}
		if shown.done.Add(1); accept(item) {
			if err := show(item); err != nil || s.full() {
				return err
			}
		}
	}
	if s.accepted == 0 {
		return notFoundf("no message matches")
	}
	return nil
}

func getMessage(ctx context.Context, c *call) error {
	m, err := c.admin.MessageByID(ctx, c.cmd.String("topic"), c.arg(0))
	switch {
	case m == nil:
		return c.withSearchHint(err)
	case c.cmd.Bool("raw"):
		return c.printBody(m.Body, "")
	}
	return c.print(newMessageRow(m))
}

// withSearchHint adds what else to try to the error of a search by id.
func (c *call) withSearchHint(err error) error {
	switch denied, ok := errors.AsType[*rocketmq.AccessError](err); {
	case ok && denied.Authenticated && !c.cmd.IsSet("topic"):
		return fmt.Errorf("%w\nWith --topic, you only need a permission for that topic", err)
	case errors.Is(err, rocketmq.ErrNotFound) && !errors.Is(err, rocketmq.ErrTopicNotFound):
		return fmt.Errorf("%w; to search by key, use rmq msg find", err)
	}
	return err
}

type eventRow struct {
	Time    time.Time       `json:"time" text:"Time"`
	Event   admin.EventKind `json:"event" text:"Event"`
	Group   string          `json:"group" text:"Group"`
	Attempt *int            `json:"attempt" text:"Attempt"`
	By      string          `json:"by" text:"By"`
	Took    millis          `json:"tookMs"`
	Detail  string          `json:"detail" text:"Detail"`
}

func newEventRow(e admin.Event) eventRow {
	r := eventRow{Time: printable(e.Time), Event: e.Kind, Group: e.Group, By: e.By, Took: millis(e.Took), Detail: e.Detail}
	if e.Attempt > 0 {
		r.Attempt = &e.Attempt
	}
	return r
}

func showHistory(ctx context.Context, c *call) error {
	type state struct {
		Group string      `json:"group" text:"Group"`
		State admin.State `json:"state" text:"State"`
	}
	type history struct {
		Message messageRow `json:"message"`
		Traced  bool       `json:"traced"`
		Events  []eventRow `json:"events" text:"Events"`
		Groups  []state    `json:"groups" text:"Groups"`
	}
	h, err := c.admin.History(ctx, c.cmd.String("topic"), c.arg(0), c.cmd.StringSlice("trace-topic")...)
	if h.Message == nil {
		return c.withSearchHint(err)
	}
	switch last := len(h.Events) - 1; {
	case c.json():
	case last >= 0 && h.Events[last].Kind == admin.EventGivenUp && len(h.Groups) == 0:
		defer c.notef("The broker has given up this transaction. To ask its producers again, run: %s", c.commandLine("msg recheck", []string{h.Message.Topic, h.Message.ID}))
	case !h.Traced:
		defer c.notef("No consumer has traced a delivery, or you may not read the traces. They need rocketmq.WithTrace or Java's enableMsgTrace, and take up to 5 s.")
	}
	if !c.json() {
		h.Events = timeline.Fold(h.Events)
	}
	states := rows(h.Groups, func(g admin.GroupState) state { return state{g.Group, g.State} })
	return c.printResult(history{newMessageRow(h.Message), h.Traced, rows(h.Events, newEventRow), states}, partial(err))
}
