package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

func consumeCommand() command {
	return command{
		use: "consume TOPIC", summary: "Consume messages as a member of a group",
		details: `This moves the offsets of the group and takes queues from its other members.
It asks first if they have other subscriptions, or if a filter would skip
messages for a group that has run before. To only look at messages, use rmq tail.

--exec runs a command for each message, in sh or, on Windows, in PowerShell. It
gets the body on standard input, and RMQ_ID, RMQ_TOPIC, RMQ_TAG, RMQ_KEYS and
RMQ_ATTEMPT in the environment. Its output is passed on unchanged.

If the command fails, the message is retried and finally becomes a dead letter.
The last line of its standard error is recorded as the reason. Such failures do
not change the exit code of rmq.

` + positionHelp,
		examples: []string{
			"rmq consume orders -g billing",
			"rmq consume orders -g billing --count 10 -o json",
			"rmq consume orders -g billing --exec ./bill.sh --max-attempts 3",
		},
		flags: []cli.Flag{
			stringFlag("group,g GROUP", "", "consumer group (required)"),
			positionFlag("from", "earliest", "where a new group starts"),
			intFlag("count,c N", 0, 1, "stop after N messages"),
			stringFlag("exec COMMAND", "", "run this for each message instead of printing it"),
			intFlag("max-attempts N", 0, 1, "a message that fails N times becomes a dead letter"),
			listFlag("tag,t TAG", "subscribe only to this tag"),
			stringFlag("sql EXPRESSION", "", "subscribe with this SQL92 filter, if the brokers support that"),
			rawFlag(), noTraceFlag(), yesFlag(),
		},
		required: []string{"group"},
		run:      consume,
	}
}

func consume(ctx context.Context, c *call) error {
	filter, err := c.filter()
	if err != nil {
		return err
	}
	if err := c.confirmJoining(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := &handler{call: c, running: ctx, stop: cancel}
	opts := []consumer.PushOption{
		consumer.Subscribe(c.arg(0), filter, h, consumer.Concurrency(1)), consumer.StartFrom(c.position("from")),
	}
	if n := c.cmd.Int("max-attempts"); n > 0 {
		opts = append(opts, consumer.WithMaxAttempts(n))
	}
	if err := c.traceIfPossible(ctx); err != nil {
		return err
	}
	if h.member, err = consumer.NewPush(c.client, c.cmd.String("group"), opts...); err != nil {
		return err
	}
	c.showWarnings()
	if err := h.member.Run(ctx); err != nil {
		return err
	}
	return h.outputErr
}

// confirmJoining asks before joining a group that may have other subscriptions.
func (c *call) confirmJoining(ctx context.Context) error {
	tags := strings.Join(slices.Compact(slices.Sorted(slices.Values(c.tags()))), " || ")
	mine := admin.Subscription{Topic: c.arg(0), Filter: cmp.Or(c.cmd.String("sql"), tags, "*"), SQL: c.cmd.IsSet("sql")}
	group := c.cmd.String("group")
	members, err := c.admin.Members(ctx, group) // the consumer reports problems with the cluster
	if errors.Is(err, rocketmq.ErrUnsupported) {
		if g, _ := c.admin.Group(ctx, group); g.LiteParent != "" { // brokers would let it read the parent's queues
			return fmt.Errorf("%w: group %s follows lite topics, which takes a consumer.Streams; to read one, run: rmq tail %s --lite-topic NAME",
				rocketmq.ErrUnsupported, group, g.LiteParent)
		}
	}
	for _, m := range members {
		if errors.Is(m.Err, rocketmq.ErrUnsupported) && c.proxied(ctx) {
			return c.ask(ctx, "hold up group %s or make it miss messages if its member %s has other subscriptions, which Apache's proxy does not tell", group, m.ClientID)
		}
		if len(m.Subscriptions) > 0 && !slices.Equal(m.Subscriptions, []admin.Subscription{mine}) {
			return c.ask(ctx, "hold up group %s or make it miss messages, because its member %s has other subscriptions", group, m.ClientID)
		}
	}
	if len(members) == 0 && mine.Filter != "*" && c.hasRead(ctx, group, mine.Topic) {
		return c.ask(ctx, "make group %s skip the messages that this filter leaves out; it has no member that could tell its own filter", group)
	}
	return nil
}

// hasRead reports whether a group has an offset in a topic. The consumer reports problems with the cluster.
func (c *call) hasRead(ctx context.Context, group, topic string) bool {
	route, err := c.admin.Route(ctx, topic)
	if err != nil {
		return false
	}
	pull, err := consumer.NewPull(c.client, group)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(route.Readable, func(q rocketmq.Queue) bool {
		offset, _, err := pull.Committed(ctx, q)
		return err == nil && offset > 0
	})
}

// filter returns the filter of the subscription.
func (c *call) filter() (selector.Expr, error) {
	e := selector.All()
	switch tags := c.tags(); {
	case len(tags) > 0 && c.cmd.IsSet("sql"):
		return e, c.usagef("use either --tag or --sql; in SQL the tag is TAGS")
	case len(tags) > 0:
		e = selector.Tags(tags...)
	case c.cmd.IsSet("sql"):
		e = selector.SQL(c.cmd.String("sql"))
	}
	if err := e.Validate(); err != nil {
		return e, c.usagef("%v", err)
	}
	return e, nil
}

// handler handles one message at a time.
type handler struct {
	*call
	member    *consumer.Push
	running   context.Context
	stop      context.CancelFunc
	handled   int
	outputErr error
}

func (h *handler) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	m, notAttempted := msgs[0], consumer.Acked(0, nil)
	if h.running.Err() != nil {
		return notAttempted
	}
	if h.handled++; h.handled == h.cmd.Int("count") {
		defer h.finish()
	}
	if command := h.cmd.String("exec"); command != "" {
		err := h.exec(ctx, command, m)
		if err != nil && h.running.Err() != nil { // Ctrl-C also ends the command
			return notAttempted
		}
		if err != nil {
			h.notef("Attempt %d of %s failed: %v", m.Attempt, m.ID, err)
		}
		return err
	}
	if h.outputErr = h.printMessage(m); h.outputErr != nil {
		h.finish()
		return notAttempted
	}
	return nil
}

// finish ends the consumer. The pause keeps further deliveries out of the traces.
func (h *handler) finish() {
	_ = h.member.Pause(h.arg(0)) // the topic is subscribed
	h.stop()
}

func (h *handler) exec(ctx context.Context, command string, m *rocketmq.MessageView) error {
	shell, option := "sh", "-c"
	if runtime.GOOS == "windows" { // cmd.exe would run commands that it finds in the variables
		shell, option = "powershell", "-Command"
	}
	var reason lastLine
	cmd := exec.CommandContext(ctx, shell, option, command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(m.Body), h.stdout, io.MultiWriter(&reason, h.stderr)
	cmd.Env = append(os.Environ(), "RMQ_ID="+m.ID, "RMQ_TOPIC="+m.Topic, "RMQ_TAG="+m.Tag,
		"RMQ_KEYS="+strings.Join(m.Keys, " "), "RMQ_ATTEMPT="+strconv.Itoa(m.Attempt))
	cmd.WaitDelay = time.Second // its background processes may keep the pipes open
	switch err := cmd.Run(); {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case reason.String() == "":
		return err
	default:
		return fmt.Errorf("%s (%w)", &reason, err)
	}
}

// lastLine is a writer that keeps the end of the last line.
type lastLine struct{ end []byte }

func (l *lastLine) Write(b []byte) (int, error) {
	const keep = 256
	l.end = append(l.end, b...)
	l.end = l.end[max(0, len(l.end)-keep):]
	return len(b), nil
}

func (l *lastLine) String() string {
	text := bytes.TrimSpace(l.end)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}
