package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/tally"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func dlqCommand() command {
	return command{
		use: "dlq", summary: "List, resend and discard dead letters",
		details: "A dead letter is a message that has failed all its attempts in a group.\nIt is pending until it is resent or discarded. rmq dlq reasons shows why they failed.",
		sub: []command{{
			use: "reasons [GROUP]", summary: "Count the pending dead letters by group and reason",
			details: `The reason is the handler's last error, with <n> for numbers and for words with
digits. rmq dlq list --reason shows the errors behind it. Only consumers of this
SDK store their errors; other dead letters have the reason ` + errtext.Unknown + `.

A group shows up to 100 reasons, and the rest as ` + errtext.Other + `. Counting reads the
dead letters, and takes a request for each pending one.`,
			examples: []string{"rmq dlq reasons", "rmq dlq reasons billing -o json"}, run: listReasons,
		}, {
			use: "list GROUP", aliases: []string{"ls"}, summary: "List the dead letters of a group",
			details: `Dead letters stay until they expire. Those that were resent or discarded are
marked. With -o json, "error" is the last error, and "reason" is only set if the
message could not be decoded.

` + reasonHelp + "\n\n" + positionHelp,
			examples: []string{"rmq dlq list billing", "rmq dlq list billing --pending --from 1d -o json"},
			flags:    append(selectionFlags("earliest"), untilFlag(), reasonFlag(), boolFlag("pending", "omit those that were resent or discarded")),
			run:      listDeadLetters,
		}, {
			use: "resend GROUP [ID...]", summary: "Deliver dead letters to their group again",
			details: resendHelp + "\n\n" + settleHelp,
			examples: []string{
				"rmq dlq resend billing --all", "rmq dlq resend billing C00002027A7BE552F17054DE24190000",
				"rmq dlq resend billing --reason 'order <n>: timeout' --from 2h --dry-run",
			},
			flags: settleFlags(), run: resend,
		}, {
			use: "discard GROUP [ID...]", summary: "Mark dead letters as no longer pending",
			details:  discardHelp + "\n\n" + settleHelp,
			examples: []string{"rmq dlq discard billing --reason 'card declined' --dry-run", "rmq dlq discard billing --tag test --until 1d"},
			flags:    append(settleFlags(), yesFlag()), run: discard,
		}},
	}
}

const resendHelp = `They start again with attempt 1, and other groups do not receive them. Those of
an ordered consumer keep the order of their sharding key. After an error, repeat
the command to send the rest.

Consumers can keep running. Groups with --ordered cannot receive resent messages
through gRPC.

Letters for Simple and gRPC consumers go to %RETRY%GROUP_TOPIC, for which
Apache's brokers create or require a group GROUP_TOPIC. If a stopped group
starts with another kind of member, see rmq group move-retries.

A message that was sent straight to %DLQ%GROUP names no topic, and cannot be
resent. --all reports it once and moves on; discard it by its id.

At a broker without an index, letters resent by id or by filter stay pending.`

const discardHelp = `It shows how many letters are selected, and asks. They stay until they expire,
and can still be resent by id.

Brokers cannot delete single messages, so it stores marks in the topic
GROUP%DISCARDED. The first discard at a broker creates that topic, which needs
the permission to do so, and a group name of at most 117 characters. Deleting
the topic or the group removes the marks. Apache's tools and consumers of
%DLQ%GROUP ignore them.`

const reasonHelp = `--reason takes a whole reason or a whole error, not a part. Only <n> matches any
number, so 'order <n>: HTTP 404' leaves out the 503s.`

const settleHelp = "Filters select among the pending dead letters; the others stay pending.\n" + reasonHelp + "\n\n" + timeHelp

func reasonFlag() cli.Flag {
	f := stringFlag("reason TEXT", "", "only those with this error; <n> is any number or id")
	f.Validator = func(reason string) error {
		if reason == "" { // refused like other empty flags
			return nil
		}
		return errtext.CheckReason(reason)
	}
	return f
}

func settleFlags() []cli.Flag {
	return []cli.Flag{
		boolFlag("all,a", "all that are pending"), reasonFlag(), listFlag("tag,t TAG", "only those with this tag"),
		timeFlag("from", "omit older dead letters"), timeFlag("until", "omit newer dead letters"),
		boolFlag("dry-run", "list them, and change nothing"),
	}
}

type reasonRow struct {
	Count   int       `json:"count" text:"Count"`
	Group   string    `json:"group" text:"Group"`
	First   time.Time `json:"firstAt"`
	Last    time.Time `json:"lastAt" text:"Last"`
	Reason  string    `json:"reason" text:"Reason"`
	Example string    `json:"example"`
}

func listReasons(ctx context.Context, c *call) error {
	var groups []string
	if c.arg(0) != "" {
		groups = c.argsFrom(0)
	}
	all, err := c.admin.DeadLetterReasons(ctx, groups...)
	if len(all) == 0 && err == nil && groups != nil {
		if _, typo := c.admin.Group(ctx, c.arg(0)); exitCode(typo) == exitNotFound {
			return typo
		}
	}
	mixed := func(r admin.DeadLetterReason) bool { return r.Count > 1 && strings.Contains(r.Reason, errtext.Any) }
	if i := slices.IndexFunc(all, mixed); i >= 0 && !c.json() {
		defer c.notef("%s is any number or id. With a number in its place, --reason selects only that one. To see the numbers, run:\n  %s",
			errtext.Any, c.commandLine("dlq list", []string{all[i].Group}, "pending", true, "reason", all[i].Reason))
	}
	return c.printResult(rows(all, func(r admin.DeadLetterReason) reasonRow {
		return reasonRow{r.Count, r.Group, r.First, r.Last, r.Reason, r.Example}
	}), partialIf(len(all) > 0, err))
}

// withReason narrows a selection to the letters that --reason names.
func withReason(c *call, s *selection) func(*rocketmq.MessageView) bool {
	reason := c.cmd.String("reason")
	return func(m *rocketmq.MessageView) bool {
		return (reason == "" || errtext.Matches(reason, m.DeadLetterReason())) && s.accept(m)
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
	all, matches := !c.cmd.Bool("pending"), withReason(c, s)
	unsure, listed := false, map[string]bool{}
	accept := func(l admin.DeadLetter) bool {
		unsure = unsure || l.ResentUnknown
		if all {
			return matches(l.MessageView)
		}
		// A letter that is stored twice at one broker is resent once.
		ids := l.Queue.Broker + " " + l.ID + " " + cmp.Or(l.Properties.Get(wire.PropOriginMessageID), l.OffsetID)
		if l.Resent || l.Discarded || listed[ids] || !matches(l.MessageView) {
			return false
		}
		listed[ids] = true
		return true
	}
	err = printSelected(c, s, c.admin.DeadLetters(ctx, c.arg(0), s.Range), accept, c.printDeadLetter)
	if unsure && err == nil {
		if !all {
			return partial(errors.New("some of these may have been resent; you may not read the group's retries"))
		}
		c.notef("Some may have been resent. You may not read the group's retries.")
	}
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
	err := printSelected(c, s, c.admin.Read(ctx, wire.DLQTopic(c.arg(0)), s.Range), withReason(c, s), func(m *rocketmq.MessageView) error {
		return c.printDeadLetter(admin.DeadLetter{MessageView: m})
	})
	if s.accepted > 0 {
		c.notef("Some may have been resent or discarded. Apache's proxy does not tell.")
	} else if exitCode(err) == exitNotFound {
		return notFoundf("no dead letters of group %s were found", c.arg(0))
	}
	return err
}

func (c *call) printDeadLetter(l admin.DeadLetter) error {
	type row struct {
		messageRow
		Resent        bool   `json:"resent"`
		Discarded     bool   `json:"discarded"`
		DecodeFailure string `json:"reason,omitempty"`
		Error         string `json:"error,omitempty"`
	}
	reason, labels := l.DeadLetterReason(), []string{"topic=" + l.Topic}
	if c.json() {
		return c.printJSON(row{newMessageRow(l.MessageView), l.Resent, l.Discarded, l.DecodeFailure(), reason})
	}
	if l.Resent {
		labels = append([]string{"resent"}, labels...)
	} else if l.Discarded {
		labels = append([]string{"discarded"}, labels...)
	}
	if reason != "" {
		labels = append(labels, "("+reason+")")
	}
	return c.printLine(l.MessageView, labels...)
}

// deadLetterSelection returns what the arguments and the settleFlags select.
func deadLetterSelection(c *call) (admin.DeadLetterSelection, error) {
	sel := admin.DeadLetterSelection{
		Reason: c.cmd.String("reason"), Tags: c.tags(), Period: admin.Period{From: c.time("from"), Until: c.time("until")},
	}
	if ids := c.argsFrom(1); len(ids) > 0 {
		sel.IDs = ids
	}
	if slices.Contains(sel.Tags, "") {
		return sel, c.usagef("--tag is empty")
	}
	if (c.cmd.Bool("all") || slices.ContainsFunc([]string{"reason", "tag", "from", "until"}, c.cmd.IsSet)) == (sel.IDs != nil) {
		return sel, c.usagef("pass either ids or --all; --reason, --tag, --from and --until select a part of all")
	}
	return sel, nil
}

func resend(ctx context.Context, c *call) error {
	sel, err := deadLetterSelection(c)
	if err != nil {
		return err
	}
	if c.proxied(ctx) {
		return client.NotThroughProxy("resending dead letters")
	}
	return settle(ctx, c, sel, c.mover().ResendSelected, "resend", "Resent", "to")
}

func discard(ctx context.Context, c *call) error {
	sel, err := deadLetterSelection(c)
	if err == nil && !c.cmd.Bool("dry-run") && !c.cmd.Bool("yes") {
		err = confirmDiscard(ctx, c, sel)
	}
	if err != nil {
		return err
	}
	return settle(ctx, c, sel, c.mover().Discard, "discard", "Discarded", "of")
}

// confirmDiscard shows what a selection takes.
func confirmDiscard(ctx context.Context, c *call, sel admin.DeadLetterSelection) error {
	if c.proxied(ctx) {
		return client.NotThroughProxy(c.cmd.FullName())
	}
	shown := c.startProgress("Counted", "dead letter", 0)
	letters, err := c.admin.DryRun().Discard(tally.With(ctx, &shown.done), c.arg(0), sel)
	shown.stop()
	if noDeadLetters(err) {
		return notFoundf("group %s has no dead letters", c.arg(0))
	}
	if err != nil && (len(letters) == 0 || ctx.Err() != nil) {
		return err
	}
	what := count(len(letters), "dead letter") + " of " + c.arg(0)
	if err != nil {
		c.notef("The count may be incomplete: %s", explain(err))
		what = "at least " + what
	}
	if sel.Reason != "" {
		what += fmt.Sprintf(" with the reason %q", sel.Reason)
	}
	return c.ask(ctx, "discard %s", what)
}

// noDeadLetters tells a group without dead letters from a broker that lacks another of its topics.
func noDeadLetters(err error) bool {
	return errors.Is(err, rocketmq.ErrNotFound) && errors.Is(err, rocketmq.ErrTopicNotFound)
}

type settleFunc func(context.Context, string, admin.DeadLetterSelection) ([]admin.ResendResult, error)

// settle resends or discards dead letters, and reports that with the given words.
func settle(ctx context.Context, c *call, sel admin.DeadLetterSelection, f settleFunc, verb, past, preposition string) error {
	group, dryRun := c.arg(0), c.cmd.Bool("dry-run")
	if dryRun {
		past = "Would " + verb
	}
	shown := c.startProgress(past, "dead letter", 0)
	letters, err := f(tally.With(ctx, &shown.done), group, sel)
	shown.stop()
	if noDeadLetters(err) && len(letters) == 0 {
		return notFoundf("group %s has no dead letters", group)
	}
	if len(letters) == 0 && err == nil && sel.Reason != "" && !c.json() {
		defer c.notef("No pending dead letter matches. To see their reasons, run: %s", c.commandLine("dlq reasons", []string{group}))
	}
	ids := rows(letters, func(r admin.ResendResult) string { return r.ID })
	result := object{"group": group, "ids": ids}
	if dryRun {
		result["dryRun"] = true
		if len(ids) > 0 && !c.json() {
			if _, err := fmt.Fprintln(c.stdout, strings.Join(rows(ids, escape), "\n")); err != nil {
				return err
			}
		}
	}
	return c.doneUnless(partialIf(len(letters) > 0, err), result, "%s %s %s %s.", past, count(len(letters), "dead letter"), preposition, group)
}
