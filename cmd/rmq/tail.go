package main

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

func tailCommand() command {
	return command{
		use: "tail TOPIC", summary: "Print the messages of a topic as they arrive",
		details: `It joins no group and moves no offsets. To stop at the end of the topic, use
rmq msg list.

` + filterHelp + "\n\n" + positionHelp,
		examples: []string{
			"rmq tail orders",
			"rmq tail orders --from 10m --tag paid",
			"rmq tail orders --last 5 -o json",
			"rmq tail orders --grep 'timeout|refused' --count 1",
			"rmq tail chats --lite-topic chat-17 --from earliest",
		},
		flags: append(selectionFlags("latest"), liteTopicFlag(), rawFlag()),
		run:   tail,
	}
}

func tail(ctx context.Context, c *call) error {
	s, err := newSelection(c)
	if err != nil {
		return err
	}
	if c.terminal && !c.cmd.IsSet("from") && !c.cmd.IsSet("last") {
		c.notef("Waiting for new messages. For older ones, use --from 10m or --last 10.")
	}
	code := exitOK
	for m, err := range c.admin.Tail(ctx, c.arg(0), s.Range) {
		if err != nil { // it is fatal only if nothing follows
			code = c.report(c.withSuggestion(ctx, err))
		} else if s.accept(m) {
			if err := c.printMessage(m); err != nil || s.full() {
				return err
			}
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return codedError{code, errReported}
}

const filterHelp = `Filters run in rmq, so it reads the whole range. To look up a key in the
brokers' index instead, use rmq msg find.`

func selectionFlags(from string) []cli.Flag {
	return []cli.Flag{
		positionFlag("from", "", "where to start (default "+from+")"),
		intFlag("last N", 0, 1, "start with the newest N messages, before filtering"),
		intFlag("count,c N", 0, 1, "stop after N messages that match"),
		intFlag("queue N", 0, 0, "only this queue"),
		stringFlag("broker BROKER", "", "only messages on this broker"),
		listFlag("tag,t TAG", "only messages with this tag"),
		stringFlag("key,k KEY", "", "only messages with this key"),
		pairsFlag("property,p", "only messages with this property"),
		stringFlag("grep REGEXP", "", "only messages whose body matches"),
	}
}

func liteTopicFlag() cli.Flag {
	return stringFlag("lite-topic NAME", "", "read only this lite topic of TOPIC; offsets then count its messages")
}

// selection holds the selectionFlags, and counts the messages that match.
type selection struct {
	admin.Range
	key             string
	tags            []string
	properties      map[string]string
	body            *regexp.Regexp
	limit, accepted int
}

func newSelection(c *call) (s *selection, err error) {
	s = &selection{
		From: c.position("from"), Until: c.time("until"), Last: c.cmd.Int("last"), Broker: c.cmd.String("broker"),
		key: c.cmd.String("key"), tags: c.tags(),
		properties: c.cmd.StringMap("property"), limit: c.cmd.Int("count"),
	}
	s.LiteTopic = c.cmd.String("lite-topic")
	if c.cmd.IsSet("queue") {
		s.Queues = []rocketmq.Queue{{Broker: s.Broker, ID: c.cmd.Int("queue")}}
	}
	if slices.ContainsFunc(c.cmd.StringSlice("tag"), func(value string) bool { return value != "" && slices.Contains(splitTags(value), "") }) {
		return nil, c.usagef("--tag has an empty part") // probably an unset variable, which would add messages without a tag
	}
	if s.body, err = regexp.Compile(c.cmd.String("grep")); err != nil {
		return nil, c.usagef("--grep: %v", err)
	}
	return s, nil
}

// tags returns the tags to select, or nil for all. As in a subscription, --tag may be "a || b" or "*".
func (c *call) tags() (tags []string) {
	for _, value := range c.cmd.StringSlice("tag") {
		tags = append(tags, splitTags(value)...)
	}
	if slices.Contains(tags, "*") {
		return nil
	}
	return tags
}

// splitTags leaves a single tag as it is: "paid " from a Java producer is not "paid".
func splitTags(value string) []string {
	if !strings.Contains(value, "||") {
		return []string{value}
	}
	return rows(strings.Split(value, "||"), strings.TrimSpace)
}

func (s *selection) accept(m *rocketmq.MessageView) bool {
	for name, value := range s.properties {
		if m.Properties.Get(name) != value {
			return false
		}
	}
	switch {
	case s.key != "" && !slices.Contains(m.Keys, s.key),
		len(s.tags) > 0 && !slices.Contains(s.tags, m.Tag),
		!s.body.Match(m.Body):
		return false
	}
	s.accepted++
	return true
}

func (s *selection) full() bool { return s.accepted == s.limit }
