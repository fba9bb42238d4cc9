package pop

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// decode decodes the messages in the answer to a POP. They refer to body. Records that
// cannot be decoded are left out, and the error joins their errors. Deadlines count from when the
// request was sent, so that they are never later than the broker's.
func (c *receiver) decode(x *target, h *wire.PopResponse, body []byte, sent time.Time) ([]*Delivery, error) {
	d := c.newDecoder(x, view.Count(body))
	d.h, d.sent = h, sent
	err := d.addAll(body)
	return d.finish(len(body)), err
}

// addAll adds the messages of some records.
func (d *decoder) addAll(body []byte) error {
	var r wire.Record
	var errs []error
	records := view.Read(body, 0)
	for i := 0; records.More(); i++ {
		switch ok, err := records.Next(&r); {
		case err != nil:
			errs = append(errs, fmt.Errorf("message %d of a POP: %w", i, err))
		case ok && view.Unpacked(r.SysFlag):
			d.addUnpacked(&r, records.Batch())
		case ok:
			d.addRecord(&r)
		}
	}
	return errors.Join(errs...)
}

// newDecoder returns one with room for n messages.
func (c *receiver) newDecoder(x *target, n int) decoder {
	return decoder{
		c: c, x: x, arrived: time.Now(), response: &response{account: c.memory},
		views: make([]rocketmq.MessageView, 0, n), all: make([]Delivery, 0, n), ids: make([]byte, 0, n*view.OffsetIDLen),
	}
}

// finish returns the messages of an answer of some size.
func (d *decoder) finish(size int) []*Delivery {
	d.response.all, d.response.charge = d.all, int64(size)+int64(len(d.all))*chargePerMessage
	d.response.users.Store(int32(len(d.all)))
	got := make([]*Delivery, len(d.all))
	for i := range d.all {
		got[i] = &d.all[i]
	}
	return got
}

type decoder struct {
	c             *receiver
	x             *target
	h             *wire.PopResponse
	receipt       *client.Receipt // of the next record; over gRPC it takes the place of h
	invisible     time.Duration   // with receipt
	sent, arrived time.Time
	response      *response
	views         []rocketmq.MessageView
	all           []Delivery
	ids           []byte   // arena of offset ids
	keys          []string // arena of keys
	batch         *batch   // the last one

	// The queue of the previous message.
	retry byte
	queue int32
	start int64
	same  bool

	liteTopic, liteQueue string // of the previous message
}

// add appends a message that has only an empty view.
func (d *decoder) add() *Delivery {
	d.views = append(d.views, rocketmq.MessageView{})
	d.all = append(d.all, Delivery{MessageView: &d.views[len(d.views)-1]})
	return &d.all[len(d.all)-1]
}

func (d *decoder) addRecord(r *wire.Record) {
	m := d.add()
	d.fill(m, m.MessageView, r)
}

// addUnpacked adds a message of the packed batch stored.
func (d *decoder) addUnpacked(r, stored *wire.Record) {
	if r.QueueOffset == stored.QueueOffset {
		d.batch = &batch{x: d.x, done: make(chan struct{})}
		d.fill(&d.batch.whole, new(rocketmq.MessageView), stored)
	}
	d.addRecord(r)
	m := &d.all[len(d.all)-1]
	m.Queue, m.Offset, m.item = d.batch.whole.Queue, r.QueueOffset, &item{batch: d.batch, record: *r}
}

// fill sets m and v.
func (d *decoder) fill(m *Delivery, v *rocketmq.MessageView, r *wire.Record) {
	t := d.x.topic
	history := view.Message(v, r, &d.ids, &d.keys)
	var handle wire.PopHandle
	switch {
	case d.receipt == nil:
		handle = d.handle(r, history.PopHandle)
	case d.receipt.Transparent:
		handle = d.receipt.Pop
	default: // nothing is known of checkpoints, as with ordered messages
		handle = wire.PopHandle{ReviveQueue: wire.PopOrderQueue, Retry: wire.PopNormal, QueueID: r.QueueID, Offset: r.QueueOffset}
		v.OffsetID = ""
	}
	v.Topic = t.name
	if history.MovedFrom != "" && !wire.IsDLQTopic(t.name) {
		v.Topic = d.c.cfg.Runtime.Unwrap(history.MovedFrom)
	}
	v.Queue = rocketmq.Queue{Topic: t.name, Broker: d.x.broker, ID: int(handle.QueueID)}
	if d.receipt != nil { // Apache's proxy asks any broker instead of one that it does not know
		v.Queue.Broker = cmp.Or(handle.Broker, v.Queue.Broker)
	}
	if handle.Retry != wire.PopNormal {
		v.Queue.Topic = wire.PopTopic(handle.Retry, d.c.cfg.Group, t.name)
	}
	if v.Offset = handle.Offset; d.c.cfg.Lite {
		d.placeInLiteTopic(v, &handle)
	}
	d.response.largest = max(d.response.largest, int64(r.Size))
	*m = Delivery{
		MessageView: v, c: d.c, topic: t, handle: handle, logOffset: r.PhyOffset, sysFlag: r.SysFlag, flag: r.Flag,
		response: d.response, deadline: d.sent.Add(millis(handle.InvisibleMillis)), confirmed: d.arrived,
	}
	if d.receipt != nil {
		m.proxyHandle, m.deadline = d.receipt.Handle, d.sent.Add(d.invisible)
	}
}

// handle returns the handle of a message. For messages from the retry topic the broker
// creates it, as a property. For all others it is derived from the header of the
// answer, even if the sender has set that property.
func (d *decoder) handle(r *wire.Record, made string) wire.PopHandle {
	if made != "" {
		if h, err := wire.ParsePopHandle(made); err == nil {
			return h
		}
	}
	retry := d.retryOf(string(r.Topic))
	if !d.same || d.retry != retry || d.queue != r.QueueID {
		start, ok := wire.PopStart(d.h.StartOffsets, retry, r.QueueID)
		if !ok {
			start = r.QueueOffset // of the queue's first one
		}
		d.retry, d.queue, d.start, d.same = retry, r.QueueID, start, true
	}
	return wire.PopHandle{
		Start: d.start, PopTime: d.h.PopTime, InvisibleMillis: d.h.InvisibleMillis, ReviveQueue: d.h.ReviveQueue,
		Retry: retry, Broker: d.x.broker, QueueID: r.QueueID, Offset: r.QueueOffset,
	}
}

// retryOf returns which retry topic a message is from, if any. Brokers may deliver such
// messages under the name of the retry topic.
func (d *decoder) retryOf(topic string) byte {
	t := d.x.topic
	switch topic {
	case t.wireName:
	case wire.PopRetryTopic(d.c.group, t.wireName):
		return wire.PopRetryV1
	case wire.PopRetryTopicV2(d.c.group, t.wireName):
		return wire.PopRetryV2
	}
	return wire.PopNormal
}
