package producer_test

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const roundTrip = 20 * time.Millisecond

// poolBroker is as unkind as the thread pool of Apache's broker can be: it collects sends for
// one round trip and handles them in reverse order.
type poolBroker struct {
	*server

	mu       sync.Mutex // guards all below
	refuse   func(r *poolRequest) (code int32, remark string)
	held     []*poolRequest
	requests []*poolRequest // handled
	stored   []poolMessage
}

type poolRequest struct {
	head     wire.SendRequest
	messages []poolMessage
	replier  remoting.Replier
}

type poolMessage struct {
	id, key, tag string
	queue        int32
	body         []byte
	compressed   bool
}

func (c *cluster) poolBroker(addr string) *poolBroker {
	b := &poolBroker{server: c.broker(addr)}
	b.on(wire.ReqSendMessageV2, b.hold)
	b.on(wire.ReqSendBatchMessage, b.hold)
	return b
}

// refusing sets the function that returns the code for a request.
func (b *poolBroker) refusing(f func(r *poolRequest) (code int32, remark string)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refuse = f
}

func (b *poolBroker) hold(q *remoting.Request) {
	f, r := q.Frame().Clone(), &poolRequest{replier: q.Replier()}
	if err := r.head.DecodeExt(f); err != nil {
		panic(err)
	}
	add := func(body []byte, own wire.Properties) {
		p := append(slices.Clone(own), r.head.Properties...) // as in Apache 5.3, the header wins
		r.messages = append(r.messages, poolMessage{
			id: p.Text(wire.PropUniqKey), key: p.Text(wire.PropShardingKey), tag: p.Text(wire.PropTags),
			queue: r.head.QueueID, body: body, compressed: r.head.SysFlag&wire.SysCompressed != 0,
		})
	}
	if !r.head.Batch {
		add(f.Body, nil)
	}
	for it := wire.Batch(f.Body); r.head.Batch; {
		item, ok, _ := it.Next()
		if !ok {
			break
		}
		add(item.Body, item.Properties)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held = append(b.held, r); len(b.held) == 1 {
		time.AfterFunc(roundTrip, b.work)
	}
}

func (b *poolBroker) work() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range slices.Backward(b.held) {
		b.requests = append(b.requests, r)
		code, remark := wire.RespSuccess, ""
		if b.refuse != nil {
			code, remark = b.refuse(r)
		}
		if code != wire.RespSuccess && code != wire.RespFlushDiskTimeout {
			r.replier.Reply(code, remark, nil, nil)
			continue
		}
		answer := &wire.SendResponse{QueueID: r.head.QueueID, QueueOffset: int64(len(b.stored)), TraceOn: true}
		for i, m := range r.messages {
			if i > 0 {
				answer.OffsetMsgID = append(answer.OffsetMsgID, ',')
			}
			answer.OffsetMsgID = fmt.Append(answer.OffsetMsgID, len(b.stored))
			b.stored = append(b.stored, m)
		}
		r.replier.Reply(code, remark, answer, nil)
	}
	b.held = nil
}

func (b *poolBroker) handled() []*poolRequest {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.requests)
}

func (b *poolBroker) messages() []poolMessage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.stored)
}

// has reports whether a message of r has the tag.
func (r *poolRequest) has(tag string) bool {
	return slices.ContainsFunc(r.messages, func(m poolMessage) bool { return m.tag == tag })
}
