package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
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

// commitState is what the broker has been told of a cursor's offset. queue.mu guards what is not atomic.
type commitState struct {
	highest atomic.Int64 // in any frame that was encoded, see raiseSent
	late    atomic.Bool  // the last commit is repeated, and another member may have the queue by now

	began     int64          // the stored offset when the queue was acquired, -1 for none
	sent      int64          // to the broker last, -1 for nothing
	confirmed int64          // by the broker last, -1 for nothing
	addr      string         // of the broker that has it
	at        time.Time      // when it was sent
	conn      *remoting.Conn // of the last commit, else of the first pull
	sought    bool           // the application has chosen where the cursor starts
	pulled    int64          // that the last pull with an offset had
	pulledAt  time.Time      // when that pull was prepared
}

// mayBeUndone reports whether the last commit followed a pull with a lower offset so closely that
// the broker may have handled the pull afterwards.
func (s *commitState) mayBeUndone() bool {
	return s.pulled < s.sent && s.at.Sub(s.pulledAt) < time.Second
}

// noteStoredLocked notes that an offset is the group's, as the broker has it.
func (cur *cursor) noteStoredLocked(offset int64) {
	s := &cur.commit
	s.began, s.sent, s.confirmed, s.at, s.addr = offset, offset, offset, time.Now(), cur.q.topic.commitAddr(cur.q.host())
}

// raiseSent notes that an offset goes into a frame. It returns false if a higher one was
// sent before: the broker keeps what comes last, so the offset must not be sent then.
//
// Frames with offsets of one queue are all encoded under the lock of one connection's
// output, in the order in which they are sent, and they call this meanwhile. When an offset
// moves backwards a new cursor takes the place of the old one.
func (s *commitState) raiseSent(off int64) bool {
	for {
		sent := s.highest.Load()
		if off < sent {
			return false
		}
		if off == sent || s.highest.CompareAndSwap(sent, off) {
			return true
		}
	}
}

// mayBeLost reports whether the connection has ended since the broker got the offset.
// Brokers save offsets every few seconds, so one that was killed may not have it any more.
func (s *commitState) mayBeLost() bool { return s.conn != nil && s.conn.Err() != nil }

// offsetForPullLocked returns the offset that may be committed where the queue is pulled.
func (cur *cursor) offsetForPullLocked() (offset int64, ok bool) {
	switch s := &cur.status; {
	case !cur.q.c.offsets.withPulls():
	case s.replica || cur.commit.addr != "" && cur.commit.addr != s.connAddr: // a commit compares the offsets first, see follow
	case cur.q.topic.proxied(): // commits use another connection, so the pull could bring an older offset after one of them
	case s.deleted: // see uncommitted
	default:
		// Apache's brokers may handle this pull after a later commit, and then go back to its offset. So while
		// messages are in progress, do not repeat an offset that the broker has confirmed.
		offset = cur.commitOffsetLocked()
		if ok = offset > 0 && (offset != cur.commit.confirmed || offset == cur.Next()); ok {
			cur.commit.pulled, cur.commit.pulledAt = offset, time.Now()
		}
		return offset, ok
	}
	return 0, false
}

// offsetRequest is one queue's offset on its way to the broker.
type offsetRequest struct {
	cur    *cursor
	addr   string
	conn   *remoting.Conn
	offset int64
	h      wire.UpdateOffsetRequest
	flag   int32
	result chan<- error // has room; nil: one-way
}

// AppendFrame implements [remoting.Appender].
func (x *offsetRequest) AppendFrame(dst []byte, opaque int32) []byte {
	if x.cur.replaced.Load() && x.flag&wire.FlagOneway != 0 {
		return dst // the offset that took its place may be on the wire
	}
	if !x.cur.commit.raiseSent(x.h.Offset) {
		x.h.Offset = x.cur.commit.highest.Load() // more was done since the request was prepared
	}
	h := x.cur.q.c.cfg.Runtime.Head()
	h.Code, h.Opaque, h.Flag = wire.ReqUpdateConsumerOffset, opaque, x.flag
	e := wire.Begin(dst, h)
	x.h.EncodeExt(&e)
	return e.Finish(nil)
}

// Broker implements [remoting.Forwarded].
func (x *offsetRequest) Broker() string { return x.h.BrokerName }

// Done implements [remoting.Exchange].
func (x *offsetRequest) Done(f *wire.Frame, err error) {
	q := x.cur.q
	if err == nil && f.Code != wire.RespSuccess {
		err = q.c.cfg.Runtime.RefusedAbout(x.h.Topic, wire.ReqUpdateConsumerOffset, x.addr, f)
	}
	if err != nil {
		err = fmt.Errorf("commit of queue %s: %w", q.key, err)
	} else {
		x.sent(true)
	}
	x.result <- err
}

// uncommitted returns a request with the offset to commit, or nil if the broker has it. With all set,
// only an offset that was stored when the queue was acquired counts as known: a one-way request may have
// been lost.
func (o brokerOffsets) uncommitted(q *queue, now time.Time, all bool) *offsetRequest {
	addr := q.offsetAddress()
	q.mu.Lock()
	defer q.mu.Unlock()
	cur, s := q.cursor, &q.cursor.commit
	off := cur.commitOffsetLocked()
	switch {
	case off < 0, cur.replaced.Load(), cur.pending:
		return nil // the offset is not this consumer's to commit
	case cur.status.deleted:
		return nil // a new topic with the same name must not get it
	case addr != s.addr:
	case all && off == s.began && off == s.sent:
		return nil
	case !all && off == s.sent && now.Sub(s.at) < o.again && !s.mayBeLost() && !s.mayBeUndone():
		return nil
	}
	return cur.newOffsetRequest(addr, off)
}

func (cur *cursor) newOffsetRequest(addr string, off int64) *offsetRequest {
	q := cur.q
	return &offsetRequest{cur: cur, addr: addr, offset: off, h: wire.UpdateOffsetRequest{
		Group: string(q.c.groupWire), Topic: q.topic.wireName, QueueID: int32(q.key.ID), Offset: off, BrokerName: q.host(),
		OnlyForward: cur.commit.late.Load(),
	}}
}

// sent notes that the offset was sent to the broker, and whether it has confirmed it.
func (x *offsetRequest) sent(confirmed bool) {
	x.cur.q.mu.Lock()
	defer x.cur.q.mu.Unlock()
	s := &x.cur.commit
	if s.mayBeLost() {
		s.confirmed = -1
	}
	s.sent, s.at, s.addr, s.conn = x.offset, time.Now(), x.addr, x.conn
	if confirmed {
		s.confirmed = x.offset
	}
}

// follow prepares the first commit at another address. The offset there may be higher: the
// queue was taken over when its master was down, from a replica that was behind. Then it must
// not be moved back.
//
// It also prepares a commit that is repeated after the connection was lost. Another member may
// have had the queue meanwhile, so it is only needed if the broker's offset is lower.
func (o brokerOffsets) follow(ctx context.Context, x *offsetRequest) (needed bool, err error) {
	q, s := x.cur.q, &x.cur.commit
	q.mu.Lock()
	moved := s.addr != "" && s.addr != x.addr
	repeated := x.offset == s.sent && s.mayBeLost() && !s.sought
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
		s.raiseSent(off)
	}
	return moved || off < x.offset || off == 0, nil // 0 may mean that there is none
}

// offsetAddress returns where the offset is committed. A broker that shuts down leaves the route
// first, and still takes the offsets of the queues that it is losing. That holds only as long as
// the connection does: afterwards another broker may have the address.
func (q *queue) offsetAddress() string {
	if addr := q.topic.commitAddr(q.host()); addr != "" {
		return addr
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if s := &q.cursor.status; !s.replica && s.conn != nil && s.conn.Err() == nil {
		return s.connAddr
	}
	return ""
}

// send calls start for each offset that the broker lacks. It returns the first error of each broker, whose
// other queues are left out.
func (o brokerOffsets) send(ctx context.Context, qs []*queue, all bool, start func(x *offsetRequest) error) (errs []error) {
	down, now := map[string]bool{}, time.Now()
	for _, q := range qs {
		x := o.uncommitted(q, now, all)
		if x == nil || down[x.addr] {
			continue
		}
		var needed bool
		var err error
		x.conn, err = o.c.dial(ctx, client.ConnID{Addr: x.addr})
		if err == nil {
			needed, err = o.follow(ctx, x)
		}
		if needed {
			err = start(x)
		} else if err == nil {
			x.sent(true)
		}
		if err != nil {
			down[x.addr], errs = true, append(errs, fmt.Errorf("commit of queue %s: %w", q.key, err))
		}
	}
	return errs
}

func (o brokerOffsets) commit(ctx context.Context, qs []*queue) {
	for _, err := range o.send(ctx, qs, false, func(x *offsetRequest) error {
		x.flag = wire.FlagOneway
		err := x.conn.OnewayContext(ctx, x, time.Time{}, remoting.Later)
		if err == nil {
			x.sent(false)
		}
		return err
	}) {
		o.c.log.Debug("offsets not committed, trying again", "err", err)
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
	return q.cursor.commitOffsetLocked() < 0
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
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(o.c.requestTimeout())
	}
	results, started := make(chan error, len(qs)), 0
	errs := o.send(ctx, qs, all, func(x *offsetRequest) error {
		x.result = results
		_, err := x.conn.StartContext(ctx, x, deadline, remoting.Later)
		if err == nil {
			started++
		}
		return err
	})
	for range started {
		select {
		case err := <-results:
			errs = append(errs, err)
		case <-ctx.Done():
			return errors.Join(append(errs, fmt.Errorf("commit of offsets: %w", context.Cause(ctx)))...)
		}
	}
	return errors.Join(errs...)
}

// commitLast commits what was done since the last commit, unless the next owner is further.
func (o brokerOffsets) commitLast(ctx context.Context, q *queue) error {
	q.mu.Lock()
	s := &q.cursor.commit
	inFlight := s.sent != s.confirmed && time.Since(s.at) < o.c.requestTimeout() // the end of the claim must not overtake it
	q.mu.Unlock()
	x := o.uncommitted(q, time.Now(), inFlight)
	if x == nil {
		return nil
	}
	if off, stored, err := o.c.storedOffset(ctx, q.topic, q.key); err == nil && stored && off >= x.offset {
		return nil
	}
	return o.commitNow(ctx, []*queue{q}, inFlight)
}

func (o brokerOffsets) withPulls() bool { return true }

func (o brokerOffsets) cacheEmpty() { o.c.commitSoon() }
