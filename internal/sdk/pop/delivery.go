package pop

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Delivery is a received message with its handle.
type Delivery struct {
	*rocketmq.MessageView
	c         *receiver
	topic     *topic
	logOffset int64
	sysFlag   int32
	flag      int32
	item      *item     // nil unless it is from a packed batch, which has the handle
	response  *response // nil for a message of a packed batch that is delivered again

	mu          sync.Mutex // guards all below
	handle      wire.PopHandle
	proxyHandle string // replaces it in requests over gRPC
	deadline    time.Time
	confirmed   time.Time // when the handle arrived
	acked       bool
	busy        bool          // a request with the handle is running
	idle        chan struct{} // closed when the request has ended; nil if nobody waits
}

// Deadline returns when the message becomes visible to others, by the local clock.
func (d *Delivery) Deadline() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.deadline
}

// acquire waits until no other request uses the handle. If the message has been
// acknowledged, it returns done and nothing is acquired.
func (d *Delivery) acquire(ctx context.Context) (done bool, err error) {
	for {
		d.mu.Lock()
		if d.acked {
			d.mu.Unlock()
			return true, nil
		}
		if !d.busy {
			d.busy = true
			d.mu.Unlock()
			return false, nil
		}
		if d.idle == nil {
			d.idle = make(chan struct{})
		}
		idle := d.idle
		d.mu.Unlock()
		select {
		case <-idle:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// tryAcquire is like acquire, but does not wait.
func (d *Delivery) tryAcquire() (ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.acked || d.busy {
		return false
	}
	d.busy = true
	return true
}

// release lets others use the handle.
func (d *Delivery) release(acked bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.busy, d.acked = false, acked
	if d.idle != nil {
		close(d.idle)
		d.idle = nil
	}
}

// Ack acknowledges the message. If it is acknowledged already, Ack does nothing.
func (d *Delivery) Ack(ctx context.Context) error {
	done, err := d.acquire(ctx)
	if done || err != nil {
		return err
	}
	err = d.ack(ctx)
	d.release(err == nil)
	return err
}

// ack sends the acknowledgement. The caller has acquired the handle.
func (d *Delivery) ack(ctx context.Context) error {
	if d.item != nil {
		return d.ackItem(ctx)
	}
	if err := d.checkDeadline(); err != nil {
		return err
	}
	return d.c.transport.ack(ctx, []*Delivery{d})[0]
}

// Stored returns where the broker has the message, and its flags.
func (d *Delivery) Stored() (logOffset int64, sysFlag, flag int32) {
	return d.logOffset, d.sysFlag, d.flag
}

// request is [Delivery.atMaster] for a request that needs a handle which has not expired.
func (d *Delivery) request(ctx context.Context, attempt func() error) error {
	return d.atMaster(ctx, func() error {
		if err := d.checkDeadline(); err != nil {
			return err
		}
		return attempt()
	})
}

// atMaster calls attempt. If there is no master, or it cannot be reached, it does so again
// within the request timeout, until the handle expires.
func (d *Delivery) atMaster(ctx context.Context, attempt func() error) error {
	rt := d.c.cfg.Runtime
	w := client.MasterWait{Again: client.MasterGone, Until: time.Now().Add(rt.RequestTimeout()), Topic: d.topic.wireName}
	if by := d.Deadline(); by.Before(w.Until) {
		w.Until = by
	}
	return rt.AtMaster(ctx, w, attempt)
}

// explain turns the refusal of a handle into a [rocketmq.HandleError].
func (d *Delivery) explain(err error) error {
	if be, ok := errors.AsType[*rocketmq.BrokerError](err); ok && (be.Code == rocketmq.Code(wire.RespNoMessage) || be.Code == rocketmq.CodeMessageIllegal) {
		return d.expired(be)
	}
	return err
}

// checkDeadline returns an error if the handle has expired. Brokers accept such a
// handle without an effect.
func (d *Delivery) checkDeadline() error {
	if !time.Now().Before(d.Deadline()) {
		return d.expired(nil)
	}
	return nil
}

func (d *Delivery) expired(cause error) error {
	return &rocketmq.HandleError{ID: d.ID, Queue: d.Queue, Offset: d.Offset, Deadline: d.Deadline(), Cause: cause}
}

// master returns the address of a broker's master, which takes acknowledgements.
func (c *receiver) master(t *topic, broker string) (string, error) {
	if route, ok := c.cfg.Runtime.CachedRoute(t.wireName); ok {
		if addr := route.MasterOf(broker); addr != "" {
			return addr, nil
		}
	}
	c.cfg.Runtime.RefreshRoute(t.wireName)
	return "", &noMaster{broker}
}

// noMaster is the error for a broker without a known master.
type noMaster struct{ broker string }

// Error implements error.
func (e *noMaster) Error() string { return "broker " + e.broker + " has no known master" }

// Is matches [rocketmq.ErrUnavailable].
func (e *noMaster) Is(target error) bool { return target == rocketmq.ErrUnavailable }
