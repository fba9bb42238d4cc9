package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

func recall(ctx context.Context, c *call) error {
	h, err := wire.ParseRecallHandle(c.arg(0))
	if err != nil {
		if h, err = findRecallHandle(ctx, c); err != nil {
			return err
		}
	}
	topic := bridge.Of(c.client).Runtime.Unwrap(h.Topic)
	if c.cmd.IsSet("topic") {
		topic = c.cmd.String("topic") // Recall compares it with the handle
	}
	if err := c.ask(ctx, "keep message %s of topic %s from being delivered", escape(h.MessageID), escape(topic)); err != nil {
		return err
	}
	p, err := producer.New(c.client, producer.WithTimeout(c.cmd.Duration("timeout")))
	if err != nil {
		return err
	}
	id, err := p.Recall(ctx, topic, string(h.Append(nil)))
	if err == nil {
		err = c.done(object{"id": id, "topic": topic}, "Recalled %s.", id)
	}
	return errors.Join(err, p.Close(context.WithoutCancel(ctx)))
}

// findRecallHandle returns the handle that the broker gave to the producer of a message.
func findRecallHandle(ctx context.Context, c *call) (h wire.RecallHandle, err error) {
	m, err := c.admin.MessageByID(ctx, c.cmd.String("topic"), c.arg(0))
	if m == nil {
		return h, c.withSearchHint(err)
	}
	due, err := strconv.ParseInt(m.Properties.Get(wire.PropTimerOutMs), 10, 64)
	switch {
	case err != nil:
		return h, fmt.Errorf("message %s cannot be recalled, because it was not delayed by a time or duration", m.ID)
	case m.Queue.Topic == m.Topic:
		return h, fmt.Errorf("message %s cannot be recalled, because it has been delivered to its topic", m.ID)
	}
	// Brokers round the time of a recall down to the previous step of their timer, so they add 1 ms.
	return wire.RecallHandle{Topic: m.Properties.Get(wire.PropRealTopic), Broker: m.Queue.Broker, DeliverTime: due + 1, MessageID: m.ID}, nil
}
