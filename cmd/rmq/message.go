package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// messageRow is a message with all details.
type messageRow struct {
	ID               string    `json:"id" text:"ID"`
	OffsetID         string    `json:"offsetId" text:"Offset ID"`
	Topic            string    `json:"topic" text:"Topic"`
	Broker           string    `json:"broker" text:"Broker"`
	StoredIn         string    `json:"storedIn,omitempty" text:"Stored in"` // the topic of the queue, if that is not Topic
	Queue            int       `json:"queue" text:"Queue"`
	Offset           int64     `json:"offset" text:"Offset"`
	Tag              string    `json:"tag" text:"Tag"`
	Keys             words     `json:"keys" text:"Keys"`
	ShardingKey      string    `json:"shardingKey" text:"Sharding key"`
	LiteTopic        string    `json:"liteTopic,omitempty" text:"Lite topic"`
	Properties       pairs     `json:"properties" text:"Properties"`
	SystemProperties pairs     `json:"systemProperties"`
	BornAt           time.Time `json:"bornAt" text:"Sent"`
	BornHost         string    `json:"bornHost" text:"Sender"`
	StoredAt         time.Time `json:"storedAt" text:"Stored"`
	DueAt            time.Time `json:"dueAt,omitzero" text:"Due"`
	Attempt          int       `json:"attempt" text:"Attempt"`
	bodyFields
}

// bodyFields has Body for UTF-8, and BodyBase64 for other data.
type bodyFields struct {
	Body       *string `json:"body,omitempty"`
	BodyBase64 []byte  `json:"bodyBase64,omitempty"`
	BodyText   string  `json:"-" text:"Body"`
}

func newMessageRow(m *rocketmq.MessageView) messageRow {
	r := messageRow{
		ID: m.ID, OffsetID: m.OffsetID, Topic: m.Topic, Broker: m.Queue.Broker, Queue: m.Queue.ID, Offset: m.Offset,
		Tag: m.Tag, Keys: m.Keys, ShardingKey: m.ShardingKey, LiteTopic: m.LiteTopic, Properties: m.Properties.User(), SystemProperties: m.Properties.System(),
		BornAt: printable(m.BornAt), BornHost: m.BornHost.String(), StoredAt: m.StoredAt, Attempt: m.Attempt, bodyFields: newBodyFields(m.Body),
	}
	if m.Queue.Topic != m.Topic {
		r.StoredIn = m.Queue.Topic
	}
	if ms, err := strconv.ParseInt(m.Properties.Get(wire.PropTimerOutMs), 10, 64); err == nil {
		r.DueAt = printable(time.UnixMilli(ms))
	}
	return r
}

// printable limits a time that a sender has chosen to the years that JSON can have.
func printable(t time.Time) time.Time {
	const startOf9999 = 253370764800000
	return time.UnixMilli(min(max(t.UnixMilli(), 0), startOf9999))
}

func newBodyFields(body []byte) bodyFields {
	text := string(body)
	if utf8.Valid(body) {
		return bodyFields{Body: &text, BodyText: text}
	}
	return bodyFields{BodyBase64: body, BodyText: text}
}

func rawFlag() cli.Flag { return boolFlag("raw", "print only bodies; unchanged, except on a terminal") }

// printMessage prints a message as one line.
func (c *call) printMessage(m *rocketmq.MessageView) error {
	switch {
	case c.cmd.Bool("raw"):
		return c.printBody(m.Body, "\n")
	case c.json():
		return c.printJSON(newMessageRow(m))
	}
	return c.printLine(m)
}

func (c *call) printLine(m *rocketmq.MessageView, labels ...string) error {
	parts := append([]string{m.StoredAt.Local().Format(timeLayout), m.ID}, labels...)
	if m.LiteTopic != "" {
		parts = append(parts, "lite-topic="+m.LiteTopic)
	}
	if m.Tag != "" {
		parts = append(parts, "tag="+m.Tag)
	}
	if len(m.Keys) > 0 {
		parts = append(parts, "key="+words(m.Keys).String())
	}
	_, err := fmt.Fprintln(c.stdout, escape(strings.Join(append(parts, string(m.Body)), "  ")))
	return err
}

func (c *call) printBody(body []byte, end string) error {
	text := string(body)
	if c.terminal {
		text, end = escapeLines(text), "\n"
	}
	_, err := fmt.Fprint(c.stdout, text+end)
	return err
}

func noTraceFlag() cli.Flag {
	return boolFlag("no-trace", "record no traces, even if the cluster has the trace topic")
}

// traceIfPossible lets later producers and consumers record traces for "rmq msg history", if the cluster has their topic.
func (c *call) traceIfPossible(ctx context.Context) error {
	if c.cmd.Bool("no-trace") {
		return nil
	}
	_, err := c.admin.Route(ctx, wire.TopicTrace)
	if errors.Is(err, rocketmq.ErrNameServer) && exitCode(err) != exitDenied {
		return err // the command would only wait for them again
	}
	if err == nil {
		bridge.Of(c.client).Trace = wire.TopicTrace
	}
	return nil
}
