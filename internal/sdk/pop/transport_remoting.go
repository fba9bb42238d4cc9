package pop

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// remotingTransport is the [transport] at a broker. Its messages come by [receiver.receiveWatched].
type remotingTransport struct{ c *receiver }

func (t remotingTransport) start(ctx context.Context, at broker) error {
	c := t.c
	var err error
	if c.cfg.FromEarliest {
		_, err = c.startAtEarliest(ctx, at)
	} else {
		_, err = c.startAtLatest(ctx, at, true)
	}
	if err != nil {
		return err
	}
	kv, err := c.hasKVStore(ctx, at)
	if err == nil && c.ordered && c.cfg.Runtime.Lacks(at.addr, release.OrderedExtension) {
		c.log.Warn("this broker gives a queue to another member when the first invisible time ends, so slow calls lose their order; use consumer.Ordered",
			"broker", at.broker, "fixed_in", release.OrderedExtension.Since())
	}
	if kv {
		err = c.takeOverFromPulls(ctx, at, true)
	}
	if err == nil && c.cfg.FromEarliest {
		if err := c.warnCompacted(ctx, at); err != nil {
			c.log.Debug("cannot look for messages that only a compaction log has", "topic", at.topic.name, "broker", at.broker, "err", err)
		}
	}
	if err == nil && len(c.topics) > 1 {
		// Receive asks one target after the other, so it must not try each empty topic first. Watches run
		// together, and end at once if a message has come since the probe.
		c.mu.Lock()
		defer c.mu.Unlock()
		at.empty = at.rest == 0
	}
	return err
}

func (t remotingTransport) groupAttempts(ctx context.Context, x *target) int {
	c := t.c
	c.mu.Lock()
	addr := x.addr
	c.mu.Unlock()
	return c.brokers.attempts(ctx, c.cfg.Runtime, c.group, x.broker, addr)
}

func (t remotingTransport) ack(ctx context.Context, all []*Delivery) []error {
	if len(all) > 1 && t.takesBatches(all[0]) {
		if err := t.ackBatch(ctx, all); !errors.Is(err, errNoBatches) {
			return slices.Repeat([]error{err}, len(all))
		}
	}
	errs := make([]error, len(all))
	for i, d := range all {
		errs[i] = d.request(ctx, func() error {
			_, err := d.send(ctx, wire.ReqAckMessage, wire.AckRequest{})
			return err
		})
	}
	return errs
}

// takesBatches reports false if the broker of a message is known to be too old for batches of acknowledgements.
func (t remotingTransport) takesBatches(d *Delivery) bool {
	needed := release.BatchAcks
	if t.c.ordered {
		needed = release.OrderedBatchAcks
	}
	addr, err := t.c.master(d.topic, d.Queue.Broker)
	return err != nil || !t.c.cfg.Runtime.Lacks(addr, needed)
}

// errNoBatches means that messages must be acknowledged one by one.
var errNoBatches = errors.New("the broker does not know batches of acknowledgements")

func (t remotingTransport) ackBatch(ctx context.Context, all []*Delivery) error {
	first := firstToExpire(all)
	body := wire.BatchAck{Broker: first.Queue.Broker}
	// Handlers finish in any order, and Apache's brokers store a record for each entry.
	for _, d := range slices.SortedStableFunc(slices.Values(all), byCheckpoint) {
		h := &d.handle
		if n := len(body.Acks); n > 0 && sameCheckpoint(&body.Acks[n-1], h) && body.Acks[n-1].Add(h.Offset) {
			continue
		}
		acks := wire.PopAcks{
			Group: t.c.group, Topic: d.topic.wireName, Retry: h.Retry, QueueID: h.QueueID, ReviveQueue: h.ReviveQueue,
			Start: h.Start, PopTime: h.PopTime, InvisibleMillis: h.InvisibleMillis,
		}
		if !acks.Add(h.Offset) {
			return errNoBatches // too far from the start of its checkpoint
		}
		body.Acks = append(body.Acks, acks)
	}
	err := first.atMaster(ctx, func() error {
		_, err := first.call(ctx, &wire.Command{Code: wire.ReqBatchAckMessage, Body: body.AppendJSON(nil)})
		return err
	})
	if refused, ok := errors.AsType[*rocketmq.BrokerError](err); ok && refused.Code == rocketmq.CodeNotSupported {
		return errNoBatches
	}
	if err == nil && !t.takesBatches(first) { // this was the first response of a new connection
		return errNoBatches
	}
	return err
}

// byCheckpoint is an order in which the messages of a checkpoint are together. The caller has acquired their handles.
func byCheckpoint(a, b *Delivery) int {
	x, y := &a.handle, &b.handle
	return cmp.Or(cmp.Compare(x.PopTime, y.PopTime), cmp.Compare(x.QueueID, y.QueueID), cmp.Compare(x.Start, y.Start))
}

// sameCheckpoint reports whether a handle belongs to the same checkpoint as an entry.
func sameCheckpoint(a *wire.PopAcks, h *wire.PopHandle) bool {
	return a.Retry == h.Retry && a.QueueID == h.QueueID && a.ReviveQueue == h.ReviveQueue &&
		a.Start == h.Start && a.PopTime == h.PopTime && a.InvisibleMillis == h.InvisibleMillis
}

func (remotingTransport) changeInvisible(ctx context.Context, d *Delivery, req wire.AckRequest) (client.Receipt, error) {
	f, err := d.send(ctx, wire.ReqChangeMessageInvisibletime, req)
	if err != nil {
		return client.Receipt{}, err
	}
	var h wire.ChangeInvisibleResponse
	err = h.DecodeExt(f)
	handle := d.handle
	handle.Start = handle.Offset // the new checkpoint has only this message
	handle.PopTime = h.PopTime
	handle.InvisibleMillis = h.InvisibleMillis
	handle.ReviveQueue = h.ReviveQueue
	return client.Receipt{Pop: handle}, err
}

func (t remotingTransport) deadLetter(ctx context.Context, d *Delivery) error {
	if d.item != nil || !view.BrokerCanCopy(d.MessageView) || d.dropsSendBack(ctx) {
		return d.sendDeadLetter(ctx)
	}
	_, err := d.call(ctx, &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: d.logOffset, Group: t.c.group, DelayLevel: -1, OriginMsgID: d.ID,
		OriginTopic: wire.PopTopic(d.handle.Retry, t.c.group, d.topic.wireName),
	}})
	if err != nil {
		return err
	}
	return d.Ack(ctx)
}

// dropsSendBack reports whether the message's broker may confirm a request for its dead letter without storing one.
func (d *Delivery) dropsSendBack(ctx context.Context) bool {
	c := d.c
	addr, err := c.master(d.topic, d.Queue.Broker)
	return err != nil || c.brokers.limits.DropsSendBacks(ctx, c.cfg.Runtime, c.group, d.Queue.Broker, addr)
}

// sendDeadLetter is [Delivery.DeadLetter] with the member's own copy, over remoting.
func (d *Delivery) sendDeadLetter(ctx context.Context) error {
	letter := d.copy(d.Attempt)
	_, err := d.call(ctx, letter.DeadLetter())
	if _, refused := errors.AsType[*rocketmq.BrokerError](err); refused && d.dropsSendBack(ctx) {
		// Apache's brokers create the retry topic of such a group without queues, and then take nothing for it.
		_, err = d.call(ctx, letter.DirectDeadLetter())
	}
	if err != nil {
		return err
	}
	return d.Ack(ctx)
}

func (remotingTransport) close(context.Context) error { return nil }

// call sends a request to the master of the message's broker.
func (d *Delivery) call(ctx context.Context, req *wire.Command) (*wire.Frame, error) {
	addr, err := d.c.master(d.topic, d.Queue.Broker)
	if err != nil {
		return nil, err
	}
	return d.c.cfg.Runtime.Call(ctx, addr, req)
}

// send sends an acknowledgement, or another request with the same fields.
func (d *Delivery) send(ctx context.Context, code int32, req wire.AckRequest) (*wire.Frame, error) {
	f, err := d.call(ctx, d.command(code, req))
	return f, d.explain(err)
}

// command adds the handle to req.
func (d *Delivery) command(code int32, req wire.AckRequest) *wire.Command {
	req.Group, req.Topic, req.LiteTopic = d.c.group, wire.PopTopic(d.handle.Retry, d.c.group, d.topic.wireName), d.liteTopic()
	req.QueueID, req.Handle, req.Offset = d.handle.QueueID, d.handle.String(), d.handle.Offset
	return &wire.Command{Code: code, Ext: &req}
}
