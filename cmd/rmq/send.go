package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/producer"
)

// maxInput limits the body of --file. No request is larger.
const maxInput = 16 << 20

func sendCommand() command {
	return command{
		use: "send TOPIC [BODY...]", aliases: []string{"produce"}, summary: "Send messages",
		details: `Each BODY is one message. Without BODY and --file, each line of standard input
that is not empty is one. A line loses its line ending and byte order mark;
--file changes no byte. The command stops at the first message that fails.`,
		examples: []string{
			"rmq send orders hello",
			`rmq send orders '{"total": 42}' --key order-1001 --tag paid -p region=eu`,
			"rmq send orders < orders.jsonl",
			"rmq send images --file photo.jpg",
			"rmq send reminders 'pay order 1001' --delay 30m",
			"rmq send chats hello --lite-topic chat-17",
		},
		flags: append(contentFlags(),
			stringFlag("lite-topic NAME", "", "send to this lite topic; TOPIC is its parent"),
			durationFlag("delay", 0, "deliver after this time; needs brokers of 5.x"),
			intFlag("delay-level N", 0, 1, "deliver after the delay of this level"),
			intFlag("priority N", 0, 0, "priority, from 0; needs brokers of 5.4"),
			stringFlag("file,f FILE", "", "send this file as one message; - is standard input"),
			intFlag("count,c N", 1, 1, "send each message N times"),
			boolFlag("quiet,q", "print only errors"),
			noTraceFlag(),
		),
		run: send,
	}
}

func send(ctx context.Context, c *call) error {
	m, err := messageFromFlags(c)
	if err != nil {
		return err
	}
	if m.ShardingKey != "" || m.LiteTopic != "" {
		if err := requireAllBrokers(ctx, c.admin, m.Topic); err != nil {
			return err
		}
	}
	p, err := c.newProducer(ctx)
	if err != nil {
		return err
	}
	s := sender{call: c, producer: p, message: m}
	if s.shown = new(progressLine); !c.interactive || c.cmd.NArg() > 1 { // otherwise the user may be typing
		s.shown = c.startProgressBesideOutput("Sent", "message")
	}
	err = eachBody(ctx, c, s.send)
	switch s.shown.stop(); {
	case err != nil && s.sent > 0:
		err = partial(fmt.Errorf("stopped after %s: %w", count(s.sent, "message"), err))
	case err == nil && s.sent == 0:
		c.notef("Standard input was empty, so nothing was sent.")
	}
	return errors.Join(err, p.Close(context.WithoutCancel(ctx)))
}

// requireAllBrokers fails if keys could go to other queues than they do while all brokers run.
func requireAllBrokers(ctx context.Context, a *admin.Client, topic string) error {
	route, _ := a.Route(ctx, topic) // the send reports other problems
	if len(route.Missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s is missing from the name servers, so a message with a key could overtake earlier ones; "+
		"wait for it, or run \"rmq cluster forget\" if it is retired", rocketmq.ErrUnavailable, words(route.Missing))
}

func (c *call) newProducer(ctx context.Context) (*producer.Producer, error) {
	if err := c.traceIfPossible(ctx); err != nil {
		return nil, err
	}
	return producer.New(c.client, producer.WithTimeout(c.cmd.Duration("timeout")))
}

// contentFlags are those of messageFromFlags that every message may have.
func contentFlags() []cli.Flag {
	return []cli.Flag{
		listFlag("key,k KEY", "key by which the message can be found"),
		stringFlag("tag,t TAG", "", "tag that consumers can filter by"),
		pairsFlag("property,p", "property of the message"),
		stringFlag("sharding-key KEY", "", "messages with the same one go to the same queue"),
	}
}

func messageFromFlags(c *call) (*rocketmq.Message, error) {
	m := &rocketmq.Message{
		Topic: c.arg(0), Tag: c.cmd.String("tag"), Keys: c.cmd.StringSlice("key"),
		ShardingKey: c.cmd.String("sharding-key"), LiteTopic: c.cmd.String("lite-topic"), Properties: c.cmd.StringMap("property"),
	}
	if c.cmd.IsSet("priority") {
		m.Priority = rocketmq.PriorityLevel(c.cmd.Int("priority"))
	}
	switch delay, level := c.cmd.Duration("delay"), c.cmd.Int("delay-level"); {
	case c.cmd.IsSet("file") && c.cmd.NArg() > 1:
		return nil, c.usagef("use either BODY or --file")
	case c.arg(1) == "-" && !slices.Contains(c.args, "--"):
		return nil, c.usagef("to send standard input, omit BODY or use --file -; to send a dash, write -- before it")
	case delay > 0 && level > 0:
		return nil, c.usagef("use either --delay or --delay-level")
	case delay > 0:
		m.Delay = rocketmq.DelayFor(delay)
	case level > 0:
		m.Delay = rocketmq.DelayLevel(level)
	}
	return m, nil
}

// sender sends one message with different bodies.
type sender struct {
	*call
	producer *producer.Producer
	message  *rocketmq.Message
	sent     int
	shown    *progressLine
}

func (s *sender) send(ctx context.Context, body []byte) error {
	s.message.Body = body
	for range s.cmd.Int("count") {
		r, err := s.producer.Send(ctx, s.message)
		if err != nil {
			return err
		}
		s.sent++
		s.shown.done.Add(1)
		if err := s.printSent(r); err != nil {
			return err
		}
	}
	return nil
}

func (s *sender) printSent(r rocketmq.SendResult) error {
	if s.cmd.Bool("quiet") {
		return nil
	}
	result := object{"id": r.MessageID, "offsetId": r.OffsetID, "topic": r.Queue.Topic, "broker": r.Queue.Broker, "queue": r.Queue.ID}
	if !s.message.Delay.IsZero() { // it gets its offset when it is due
		return s.done(result, "Sent %s to %s, to be delivered later.", r.MessageID, r.Queue.Broker)
	}
	result["offset"] = r.Offset
	if name := s.message.LiteTopic; name != "" { // the offset is the parent's, which --from of the name would not find
		result["liteTopic"] = name
		return s.done(result, "Sent %s to lite topic %s on %s.", r.MessageID, name, r.Queue.Broker)
	}
	return s.done(result, "Sent %s to %s, queue %d, offset %d.", r.MessageID, r.Queue.Broker, r.Queue.ID, r.Offset)
}

// eachBody passes the bodies from the file, the arguments or standard input to use.
func eachBody(ctx context.Context, c *call, use func(context.Context, []byte) error) error {
	if c.cmd.IsSet("file") {
		body, err := readBody(ctx, c, c.cmd.String("file"))
		if err != nil {
			return err
		}
		if len(body) == 0 { // usually the output of a command that has failed
			return fmt.Errorf("%w: the body is empty", rocketmq.ErrInvalidMessage)
		}
		return use(ctx, body)
	}
	if c.cmd.NArg() == 1 {
		return eachLine(ctx, c, use)
	}
	for _, body := range c.argsFrom(1) {
		if err := use(ctx, []byte(body)); err != nil {
			return err
		}
	}
	return nil
}

func readBody(ctx context.Context, c *call, name string) (body []byte, err error) {
	var in io.ReadCloser
	if name == "-" {
		in = c.input(ctx)
	} else if in, err = os.Open(name); err != nil {
		return nil, err
	}
	defer in.Close()
	if body, err = io.ReadAll(io.LimitReader(in, maxInput+1)); len(body) > maxInput {
		return nil, errors.New("the file is larger than the limit of 16 MiB for a message")
	}
	return body, err
}

func eachLine(ctx context.Context, c *call, use func(context.Context, []byte) error) error {
	if c.interactive {
		c.notef("Type one message per line. End with Ctrl-D.")
	}
	in := c.input(ctx)
	defer in.Close()
	noted := false
	for line, err := range textfile.Lines(in) {
		if err != nil {
			return fmt.Errorf("standard input: %w", err)
		}
		if len(line) == 0 {
			continue
		}
		if !noted && len(bytes.TrimSpace(line)) == 0 {
			c.notef("Lines that have only white space are sent, too.")
			noted = true
		}
		if err := use(ctx, line); err != nil {
			return err
		}
	}
	return nil
}
