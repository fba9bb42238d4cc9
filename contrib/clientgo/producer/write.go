package producer

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/producer"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
)

// writeWait is how long a call waits for its requests to be written. The official client has the same limit.
const writeWait = 3 * time.Second

// A write tells when the requests of one call have left the process.
type write struct {
	left atomic.Int64  // messages that are not written
	over chan struct{} // has two slots: for the last write, and for the end of the send

	// outages.mu guards these.
	ended  bool
	outage *outage // during which the call has returned
}

func newWrite(messages int) *write {
	w := &write{over: make(chan struct{}, 2)}
	w.left.Store(int64(messages))
	return w
}

// options returns the options with which to send a part of the call.
func (w *write) options(part *parcel) []sdk.SendOption {
	return append(slices.Clip(part.opts), sdk.OnWritten(w.noteWritten))
}

func (w *write) noteWritten() {
	if w.left.Add(-1) == 0 {
		w.over <- struct{}{}
	}
}

// wait reports whether all messages were written in time, or the send has ended.
func (w *write) wait(ctx context.Context, limit time.Time) bool {
	select {
	case <-w.over:
		return true
	case <-ctx.Done():
	case <-time.After(time.Until(limit)):
	}
	return false
}

// A destination has no broker if the engine chooses one.
type destination struct {
	client        *rocketmq.Client
	topic, broker string
}

func (p *defaultProducer) destinationOf(part *parcel) destination {
	return destination{p.user.Client, part.msgs[0].Topic, part.to.Broker}
}

// mayBeDown reports whether the client cannot connect to some broker.
func (d destination) mayBeDown() bool {
	return slices.ContainsFunc(d.client.Health().Brokers, func(b rocketmq.ServerHealth) bool {
		return !b.Connected && b.LastError != nil && !b.OK()
	})
}

// An outage begins when a request is not written in time. Further asynchronous calls for its destination then return
// at once, and the engine retries them. It lasts until one of them succeeds, or all have failed.
type outage struct {
	to    destination
	sends int // that have not ended
}

// outages is global, because some programs make a producer for each message.
var outages outageTable

type outageTable struct {
	mu      sync.Mutex // guards current and its values
	current map[destination]*outage
}

func (o *outageTable) has(to destination) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.current[to] != nil
}

// await waits for a write unless its destination has an outage.
func (o *outageTable) await(ctx context.Context, to destination, w *write) {
	if !o.has(to) {
		limit := time.Now().Add(writeWait)
		if w.wait(ctx, limit) {
			return
		}
		// A broker that is only slow is worth a longer wait than the caller's deadline.
		if !to.mayBeDown() && w.wait(engine.Detached(ctx), limit) {
			return
		}
	}
	if o.join(to, w) {
		engine.Log.Error("asynchronous sends return before they are written, because no broker takes them; they are lost if the process ends now", "topic", to.topic)
	}
}

// join adds a send to the outage of its destination, and reports whether that begins with it.
func (o *outageTable) join(to destination, w *write) (begins bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w.ended {
		return false
	}
	if o.current == nil {
		o.current = map[destination]*outage{}
	}
	begins = o.current[to] == nil
	if begins {
		o.current[to] = &outage{to: to}
	}
	w.outage = o.current[to]
	w.outage.sends++
	return begins
}

// end is called once, with the outcome of a send.
func (o *outageTable) end(w *write, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.ended = true
	w.over <- struct{}{}
	if w.outage == nil || o.current[w.outage.to] != w.outage {
		return
	}
	w.outage.sends--
	if err == nil || w.outage.sends == 0 {
		delete(o.current, w.outage.to)
	}
}
