package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// commitAgain is the usual brokerOffsets.again: a one-way request may be lost, and a
	// broker may have lost what it knew.
	commitAgain = 30 * time.Second
)

// brokerOffsets is the [offsets] of groups that keep them at the brokers.
type brokerOffsets struct {
	c     *core
	again time.Duration // when an offset that has not moved is sent once more
}

// storedOffset returns the group's offset at the broker. stored is false if it has none.
func (c *core) storedOffset(ctx context.Context, t *topic, q rocketmq.Queue) (offset int64, stored bool, err error) {
	kind := c.cfg.Start.Kind()
	exact := !t.retry && (kind == rocketmq.PositionStrictLatest || kind == rocketmq.PositionTime || kind == rocketmq.PositionOffset)
	offset, version, err := c.queryOffset(ctx, t, q, exact)
	if err == nil && offset == 0 && exact && version < wire.Version5 {
		stored, unknown := t.askStored(ctx, c.cfg.Runtime, q)
		if unknown == nil {
			return 0, stored, nil
		}
		if !t.warnedZero.Swap(true) {
			c.log.Warn("the broker answers offset 0, which before version 5.0 can also mean that none is stored; the topic is then read from its beginning",
				"queue", q, "start", c.cfg.Start.String(), "err", unknown)
		}
	}
	return max(offset, 0), offset >= 0, err
}

// queryOffset asks the broker for the group's offset, -1 if there is none. Unless exact is
// set, a broker answers 0 for a young queue as if that were stored; 4.9 always does.
// version is the broker's.
func (c *core) queryOffset(ctx context.Context, t *topic, q rocketmq.Queue, exact bool) (offset int64, version int32, err error) {
	offset, version, err = askCommitted(ctx, c.cfg.Runtime, t.place(q), exact)
	switch {
	case notFound(err):
		return -1, 0, nil
	case err != nil:
		return 0, 0, fmt.Errorf("stored offset of queue %s: %w", q, err)
	}
	return max(offset, -1), version, nil
}

func notFound(err error) bool {
	var be *rocketmq.BrokerError
	return errors.As(err, &be) && be.Code == rocketmq.CodeQueryNotFound
}

// position asks the broker for the offset of a position. An offset beyond the end means the end as it is
// now: if the first pull had to correct it, that would skip what has been sent until then.
func (c *core) position(ctx context.Context, t *topic, q rocketmq.Queue, at rocketmq.Position) (int64, error) {
	if at.Kind() != rocketmq.PositionOffset {
		return askPosition(ctx, c.cfg.Runtime, t.place(q), at)
	}
	end, err := askPosition(ctx, c.cfg.Runtime, t.place(q), rocketmq.StrictLatest())
	return min(at.Offset(), end), err
}

// offsetRequest is one queue's offset on its way to the broker.
type offsetRequest struct {
	q      *queue
	addr   string
	conn   *remoting.Conn
	offset int64
	h      wire.UpdateOffsetRequest
	flag   int32
	done   func(x *offsetRequest, err error) // nil: one-way
}

// AppendFrame implements [remoting.Appender].
func (x *offsetRequest) AppendFrame(dst []byte, opaque int32) []byte {
	if x.q.offsetMoved.Load() && x.flag&wire.FlagOneway != 0 {
		return dst // the offset that took its place may be on the wire
	}
	if !x.q.raiseSent(x.h.Offset) {
		x.h.Offset = x.q.sentOffset.Load() // more was done since the request was prepared
	}
	h := x.q.c.head
	h.Code, h.Opaque, h.Flag = wire.ReqUpdateConsumerOffset, opaque, x.flag
	e := wire.Begin(dst, h)
	x.h.EncodeExt(&e)
	return e.Finish(nil)
}

// raiseSent notes that an offset goes into a frame. It returns false if a higher one was
// sent before: the broker keeps what comes last, so the offset must not be sent then.
//
// Frames with offsets of one queue are all encoded under the lock of one connection's
// output, in the order in which they are sent, and they call this meanwhile. When an offset
// moves backwards a new queue takes the place of the old one.
func (q *queue) raiseSent(off int64) bool {
	for {
		sent := q.sentOffset.Load()
		if off < sent {
			return false
		}
		if off == sent || q.sentOffset.CompareAndSwap(sent, off) {
			return true
		}
	}
}

// Broker implements [remoting.Forwarded].
func (x *offsetRequest) Broker() string { return x.h.BrokerName }

// Done implements [remoting.Exchange].
func (x *offsetRequest) Done(f *wire.Frame, err error) {
	if err == nil && f.Code != wire.RespSuccess {
		err = x.q.c.cfg.Runtime.RefusedAbout(x.h.Topic, wire.ReqUpdateConsumerOffset, x.addr, f)
	}
	x.done(x, err)
}

// uncommitted returns a request with the offset to commit at addr, or nil if the broker has
// it. With all set, only an offset that was stored when the queue was acquired counts as known:
// a one-way request may have been lost.
func (o brokerOffsets) uncommitted(q *queue, addr string, now time.Time, all bool) *offsetRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	off := q.state.commitOffsetLocked(q)
	switch {
	case off < 0, q.offsetMoved.Load(), q.offsetPending:
		return nil // the offset is not this consumer's to commit
	case q.deleted:
		return nil // a new topic with the same name must not get it
	case addr != q.keeper:
	case all && off == q.began && off == q.committed:
		return nil
	case !all && off == q.committed && now.Sub(q.commitTime) < o.again && !q.mayBeLostLocked():
		return nil
	}
	return q.newOffsetRequest(addr, off)
}

func (q *queue) newOffsetRequest(addr string, off int64) *offsetRequest {
	return &offsetRequest{q: q, addr: addr, offset: off, h: wire.UpdateOffsetRequest{
		Group: string(q.c.groupWire), Topic: q.topic.wireName, QueueID: int32(q.key.ID), Offset: off, BrokerName: q.host(),
		OnlyForward: q.late.Load(),
	}}
}

// mayBeLostLocked reports whether the connection has ended since the broker got the offset.
// Brokers save offsets every few seconds, so one that was killed may not have it any more.
func (q *queue) mayBeLostLocked() bool { return q.keeperConn != nil && q.keeperConn.Err() != nil }

// sent notes that the offset was sent to the broker, and whether it has confirmed it.
func (x *offsetRequest) sent(confirmed bool) {
	q := x.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mayBeLostLocked() {
		q.confirmed = -1
	}
	q.committed, q.commitTime, q.keeper, q.keeperConn = x.offset, time.Now(), x.addr, x.conn
	if confirmed {
		q.confirmed = x.offset
	}
}

// follow prepares the first commit at another address. The offset there may be higher: the
// queue was taken over when its master was down, from a replica that was behind. Then it must
// not be moved back.
//
// It also prepares a commit that is repeated after the connection was lost. Another member may
// have had the queue meanwhile, so it is only needed if the broker's offset is lower.
func (o brokerOffsets) follow(ctx context.Context, x *offsetRequest) (needed bool, err error) {
	q := x.q
	q.mu.Lock()
	moved := q.keeper != "" && q.keeper != x.addr
	repeated := x.offset == q.committed && q.mayBeLostLocked() && !q.sought
	q.mu.Unlock()
	if !moved && !repeated {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, o.c.requestTimeout())
	defer cancel()
	off, _, err := o.c.queryOffset(ctx, q.topic, q.key, true)
	if err != nil {
		return false, err
	}
	if moved {
		q.raiseSent(off)
	}
	return moved || off < x.offset || off == 0, nil // 0 may mean that there is none
}

// offsetAddress returns where the offset is committed. A broker that shuts down leaves the route
// first, and still takes the offsets of the queues that it is losing. That holds only as long as
// the connection does: afterwards another broker may have the address.
func (q *queue) offsetAddress() string {
	if addr := q.topic.keeper(q.host()); addr != "" {
		return addr
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.replica || q.conn == nil || q.conn.Err() != nil {
		return ""
	}
	return q.addr
}

func (o brokerOffsets) commit(ctx context.Context, qs []*queue) {
	down, conns := map[string]bool{}, map[string]*remoting.Conn{}
	now := time.Now()
	for _, q := range qs {
		addr := q.offsetAddress()
		x := o.uncommitted(q, addr, now, false)
		if x == nil || down[addr] {
			continue
		}
		var err error
		conn := conns[addr]
		if conn == nil || conn.Err() != nil {
			dial, cancel := context.WithTimeout(ctx, o.c.requestTimeout())
			conn, err = o.c.dial(dial, addr)
			cancel()
			conns[addr] = conn
		}
		needed := false
		if err == nil {
			needed, err = o.follow(ctx, x)
		}
		x.conn, x.flag = conn, wire.FlagOneway
		if needed {
			err = conn.OnewayContext(ctx, x, time.Time{}, remoting.Later)
		}
		if err != nil {
			down[addr] = true
			o.c.log.Debug("offsets not committed, trying again", "addr", addr, "err", err)
			continue
		}
		x.sent(!needed)
	}
}

// commitNow returns one error for each broker that cannot be reached, and one for each
// queue that was refused.
func (o brokerOffsets) commitNow(ctx context.Context, qs []*queue, all bool) error {
	owned := slices.DeleteFunc(slices.Clone(qs), (*queue).cannotCommit)
	var failed error
	err := o.c.cfg.Runtime.AcrossElection(ctx, slices.ContainsFunc(qs, (*queue).replicated), func() error {
		err := o.commitOnce(ctx, qs, all)
		if unknownGroup(err) && o.createGroup(ctx, qs) {
			err = o.commitOnce(ctx, qs, all)
		}
		failed = cmp.Or(err, failed)
		return err
	})
	if err == nil && slices.ContainsFunc(owned, (*queue).cannotCommit) {
		return failed // a lock has expired meanwhile, so the last attempt had nothing to send
	}
	return err
}

func (q *queue) cannotCommit() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state.commitOffsetLocked(q) < 0
}

// unknownGroup reports whether a broker does not know the group. It creates one with the first
// heartbeat or pull, if it is configured to, but the proxy does not pass heartbeats on.
func unknownGroup(err error) bool {
	var be *rocketmq.BrokerError
	return errors.As(err, &be) && be.Code == rocketmq.CodeGroupNotExist
}

// createGroup asks the brokers of some queues to create the group, and reports whether all have.
func (o brokerOffsets) createGroup(ctx context.Context, qs []*queue) bool {
	names, by := byBroker(qs, (*queue).host)
	return forEach(ctx, names, func(ctx context.Context, name string) error {
		q := by[name][0]
		return o.c.cfg.Runtime.CreateGroup(ctx, q.topic.place(q.key))
	}) == nil
}

func (o brokerOffsets) commitOnce(ctx context.Context, qs []*queue, all bool) error {
	var (
		mu       sync.Mutex // guards the two below
		errs     []error
		left     = 1
		finished = make(chan struct{})
	)
	end := func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			errs = append(errs, err)
		}
		if left--; left == 0 {
			close(finished)
		}
	}
	now := time.Now()
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = now.Add(o.c.requestTimeout())
	}
	down := map[string]bool{}
	for _, q := range qs {
		addr := q.offsetAddress()
		x := o.uncommitted(q, addr, now, all)
		if x == nil {
			continue
		}
		mu.Lock()
		left++
		mu.Unlock()
		x.done = func(x *offsetRequest, err error) {
			if err != nil {
				end(fmt.Errorf("commit of queue %s: %w", x.q.key, err))
				return
			}
			x.sent(true)
			end(nil)
		}
		if down[addr] {
			end(nil) // the broker's first error says enough
			continue
		}
		conn, err := o.c.dial(ctx, addr)
		needed := false
		if err == nil {
			needed, err = o.follow(ctx, x)
		}
		x.conn = conn
		if needed {
			_, err = conn.StartContext(ctx, x, deadline, remoting.Later)
		}
		if err != nil || !needed {
			down[addr] = err != nil
			x.done(x, err)
		}
	}
	end(nil)
	select {
	case <-finished:
	case <-ctx.Done():
		end(fmt.Errorf("commit of offsets: %w", context.Cause(ctx)))
	}
	mu.Lock()
	defer mu.Unlock()
	return errors.Join(errs...)
}

// commitLast commits what was done since the last commit, unless the next owner is further.
func (o brokerOffsets) commitLast(ctx context.Context, q *queue) error {
	x := o.uncommitted(q, q.offsetAddress(), time.Now(), false)
	if x == nil {
		return nil
	}
	if off, stored, err := o.c.storedOffset(ctx, q.topic, q.key); err == nil && stored && off >= x.offset {
		return nil
	}
	return o.commitNow(ctx, []*queue{q}, false)
}

func (o brokerOffsets) withPullLocked(q *queue) int64 { return q.state.commitOffsetLocked(q) }

func (o brokerOffsets) cacheEmpty() { o.c.commitSoon() }
