package msgtrace

import (
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Outcome says how a handler call ended, numbered as in Apache's ConsumeReturnType.
type Outcome uint8

// The outcomes of a call. Java's third, RETURNNULL, does not exist here.
const (
	Succeeded Outcome = 0
	TimedOut  Outcome = 1
	Panicked  Outcome = 2
	Failed    Outcome = 4
)

// The first fields of the records of a handler call.
const (
	kindSubBefore = "SubBefore"
	kindSubAfter  = "SubAfter"
)

// Call is one call of a consumer's handler. Its records before and after the call
// share an id.
type Call struct {
	t     *Tracer
	id    string
	began time.Time
	msgs  []*rocketmq.MessageView
}

// Begin records that a handler is about to get messages, like consumeMessageBefore of
// ConsumeMessageTraceHookImpl. It keeps the messages until [Call.End].
func (t *Tracer) Begin(msgs []*rocketmq.MessageView) Call {
	now := time.Now()
	c := Call{t: t, id: string(t.newID(nil, now)), began: now, msgs: msgs}
	t.recordMessages(msgs, func(b []byte, m *rocketmq.MessageView, _ int) []byte {
		b = appendText(b, kindSubBefore)
		b = appendInt(b, now.UnixMilli())
		b = appendText(b, m.Properties.Get(wire.PropMsgRegion))
		b = appendText(b, t.group)
		b = appendText(b, c.id)
		b = appendText(b, m.ID)
		b = appendInt(b, int64(m.Attempt-1))
		return endRecord(appendKeys(b, m.Keys))
	})
	return c
}

// maxReason is how many characters of an error are recorded.
const maxReason = 500

// End records how the call ended: the outcome of the whole call, and the result for each
// message. As in Java, the cost of a message is its share of the time.
func (c Call) End(o Outcome, result func(i int) (done bool, why error)) {
	now := time.Now()
	cost := now.Sub(c.began).Milliseconds() / int64(len(c.msgs))
	c.t.recordMessages(c.msgs, func(b []byte, m *rocketmq.MessageView, i int) []byte {
		done, why := result(i)
		b = appendText(b, kindSubAfter)
		b = appendText(b, c.id)
		b = appendText(b, m.ID)
		b = appendInt(b, cost)
		b = appendBool(b, done)
		b = appendKeys(b, m.Keys)
		b = appendInt(b, int64(o))
		b = appendInt(b, now.UnixMilli())
		b = appendText(b, c.t.group)
		if why != nil { // Apache's tools ignore further fields
			b = appendText(b, fmt.Sprintf("%.*s", maxReason, errtext.Redact(fmt.Sprint(why))))
		}
		return endRecord(b)
	})
}

// recordMessages queues one record for each message that may be traced. A call can
// have many messages, so it starts another context before one gets too large to send.
func (t *Tracer) recordMessages(msgs []*rocketmq.MessageView, record func(b []byte, m *rocketmq.MessageView, i int) []byte) {
	var b, keys []byte
	flush := func() {
		if len(b) > 0 {
			t.put(entry{b: append(b, keys...), body: len(b)})
			b, keys = nil, nil
		}
	}
	for i, m := range msgs {
		if t.holdsTraces(m.Topic) || m.Properties.Get(wire.PropTraceOn) == "false" {
			continue
		}
		b = record(b, m, i)
		keys = append(append(keys, ' '), m.ID...)
		for _, k := range m.Keys {
			keys = append(append(keys, ' '), k...)
		}
		if len(b) >= maxBody/4 {
			flush()
		}
	}
	flush()
}
