package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// cursor reads one queue, without changing the offsets of any group.
type cursor struct {
	rt        *client.Runtime
	addr      string
	host      string // the name of the broker at addr
	queue     wire.MessageQueue
	lite      string    // the lite topic of queue.Topic that it reads, or ""
	next, end int64     // the offsets that remain to be pulled
	page      []*record // pulled, but not yet taken
	damaged   []int64   // the offsets of damaged messages that were skipped, until damage is called
	failure   error     // of a pull that was not needed yet; it counts when the page is used up

	ahead   *cursorWindow // nil unless more than a page remains after the first
	sharers int           // cursors that are read at the same time; 0: only this one
	proxied bool          // Apache's proxy drops answers when several come at once
}

// errDamaged means that a stored message cannot be read. It affects no other message.
var errDamaged = errors.New("damaged in the broker's store")

// damage returns an error if the cursors have skipped damaged messages since the last call.
func damage(cursors ...*cursor) (err error) {
	const named = 10
	for _, c := range cursors {
		if n := len(c.damaged); n > 0 {
			err = errors.Join(err, fmt.Errorf("skipped %d of the messages in queue %s, at offsets %v: %w", n, queueOf(c.rt, c.queue), c.damaged[:min(n, named)], errDamaged))
		}
		c.damaged = nil
	}
	return err
}

// damagePassed is [damage] for a reader that stops. It leaves out what was only pulled ahead.
func damagePassed(cursors []*cursor) error {
	for _, c := range cursors {
		c.damaged = slices.DeleteFunc(c.damaged, func(offset int64) bool { return offset >= c.head() })
	}
	return damage(cursors...)
}

// openCursors returns cursors for all messages in the readable queues of one broker.
func openCursors(ctx context.Context, rt *client.Runtime, r *client.Route, broker, addr string) ([]*cursor, error) {
	queues := slices.DeleteFunc(slices.Clone(r.Readable), func(q client.Queue) bool { return r.Host(q.Broker, q.ID) != broker })
	return collect(ctx, queues, func(ctx context.Context, q client.Queue) ([]*cursor, error) {
		c := &cursor{rt: rt, addr: addr, host: broker, queue: wire.MessageQueue{Topic: r.Topic, Broker: q.Broker, QueueID: q.ID}, proxied: r.Proxied}
		var h wire.OffsetResponse
		if err := call(ctx, rt, addr, wire.ReqGetMaxOffset, &wire.QueueRequest{Topic: r.Topic, QueueID: q.ID, BrokerName: broker}, &h); err != nil {
			return nil, err
		}
		c.end = h.Offset
		return []*cursor{c}, nil // the first pull skips what has expired
	})
}

// seek moves to a position.
func (c *cursor) seek(ctx context.Context, to rocketmq.Position) (err error) {
	switch to.Kind() {
	case rocketmq.PositionUnset, rocketmq.PositionEarliest:
	case rocketmq.PositionOffset:
		c.next = min(max(to.Offset(), 0), c.end)
	case rocketmq.PositionTime:
		at := toolsAt(c.addr, c.queue.Topic, c.queue.QueueID)
		at.Broker = c.host
		c.next, err = queueAt(c.rt, at).Search(ctx, to.Time())
	default:
		c.next = c.end
	}
	return err
}

// fill pulls the next page if the last one is used up. The page stays empty at the end.
func (c *cursor) fill(ctx context.Context) error {
	for c.needsPull() {
		if c.failure != nil {
			return c.failure
		}
		if err := c.extend(ctx); err != nil {
			return err
		}
	}
	return nil
}

// needsPull reports whether the page is used up before the end of the queue.
func (c *cursor) needsPull() bool { return len(c.page) == 0 && c.next < c.end }

// head returns the offset of the record that is taken next, or the end.
func (c *cursor) head() int64 {
	if len(c.page) > 0 {
		return c.page[0].QueueOffset
	}
	return c.next
}

// extend appends the records of the next pull to the page.
func (c *cursor) extend(ctx context.Context) error {
	from := c.next
	page, err := c.nextPage(ctx)
	if err != nil {
		return fmt.Errorf("reading queue %s at offset %d: %w", queueOf(c.rt, c.queue), from, err)
	}
	if c.next <= from {
		return fmt.Errorf("queue %s does not continue after offset %d", queueOf(c.rt, c.queue), from)
	}
	c.page = append(c.page, slices.DeleteFunc(page, func(r *record) bool { return r.QueueOffset >= c.end })...)
	c.next = min(c.next, c.end)
	return nil
}

// pull returns the next messages. If there are none, the broker waits for them.
func (c *cursor) pull(ctx context.Context, wait time.Duration) ([]*record, error) {
	req := wire.PullRequest{
		Group: []byte(wire.GroupTools), Topic: []byte(c.queue.Topic), QueueID: c.queue.QueueID, Offset: c.next, MaxMsgs: readahead.UsualPage,
		SysFlag: wire.PullSubscription, Subscription: []byte("*"), BrokerName: []byte(c.host), SuspendMillis: wait.Milliseconds(),
	}
	if c.lite != "" { // Apache's brokers would wait for the parent's queue
		req.LiteTopic, req.SuspendMillis = []byte(c.lite), 0
	} else if wait > 0 {
		req.SysFlag |= wire.PullSuspend
	} else if c.ahead != nil {
		req.MaxMsgs, req.MaxMsgBytes = c.ahead.Ask(), readahead.PageBytes
	}
	limit := 2*wait + c.rt.RequestTimeout() // Apache's brokers answer up to 5 s late
	sent := time.Now()
	f, err := c.rt.ExchangeWithin(ctx, limit, c.addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &req})
	if err == nil && f.Code == wire.RespNoPermission && wire.IsRetryTopic(c.queue.Topic) && !release.Of(f).Has(release.ToolsPullRetries) {
		req.Group = []byte(wire.GroupOfRetryTopic(c.queue.Topic))
		f, err = c.rt.ExchangeWithin(ctx, limit, c.addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &req})
		if err == nil && f.Code == wire.RespSubscriptionGroupNotExist {
			return nil, fmt.Errorf("access control lets only the group %s read topic %s; create it with rmq group create: %w",
				req.Group, c.queue.Topic, c.rt.Refused(wire.ReqPullMessage, c.addr, f))
		}
	}
	if err != nil {
		return nil, err
	}
	switch f.Code {
	case wire.RespSuccess, wire.RespPullNotFound, wire.RespPullRetryImmediately, wire.RespPullOffsetMoved:
	default:
		return nil, c.rt.RefusedAbout(c.queue.Topic, wire.ReqPullMessage, c.addr, f)
	}
	var h wire.PullResponse
	if err := h.DecodeExt(f); err != nil {
		return nil, err
	}
	page, err := c.decode(c.next, &h, f.Body)
	if err != nil {
		return nil, err
	}
	if f.Code == wire.RespPullRetryImmediately && string(f.Remark) == wire.RemarkDamaged {
		c.damaged = append(c.damaged, h.NextOffset-1)
	}
	if wait == 0 && c.lite == "" && readahead.IsPage(f, c.next, &h) {
		c.tellWindow(ctx, &req, h, f.Body, time.Since(sent))
	}
	// A slave may not have come this far. A master's queue may have become shorter.
	if h.NextOffset > c.next || (f.Code == wire.RespPullOffsetMoved || c.lite != "") && c.atMaster(ctx) {
		c.next = h.NextOffset
	}
	return page, nil
}

// decode returns the readable records of the answer to a pull, which may begin before the cursor.
func (c *cursor) decode(from int64, h *wire.PullResponse, body []byte) ([]*record, error) {
	page, err := decodeRecords(body, c.next-h.OffsetDelta, c.queue.Broker, c.addr)
	if err != nil {
		return nil, fmt.Errorf("queue %s at offset %d: %w", queueOf(c.rt, c.queue), c.next, err)
	}
	for _, r := range page { // a static topic stores the id and offset of a physical queue
		r.QueueID, r.QueueOffset = c.queue.QueueID, r.QueueOffset+h.OffsetDelta
		if c.lite != "" {
			if err := r.placeInLite(c.lite); err != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(page, func(r *record) bool {
		known := r.QueueOffset >= from && r.QueueOffset < c.next
		if r.damaged && !known { // Apache's brokers do not check
			c.damaged = append(c.damaged, r.QueueOffset)
		}
		return r.damaged || known
	}), nil
}

func (c *cursor) atMaster(ctx context.Context) bool {
	r, err := c.rt.Route(ctx, c.queue.Topic)
	return err == nil && brokersOf(r)[c.host][client.MasterID] == c.addr
}

// removed reports whether the queue's broker has the topic, but no longer the queue.
func (c *cursor) removed(ctx context.Context) bool {
	r, err := c.rt.Route(ctx, c.queue.Topic)
	if err != nil {
		return false
	}
	last := int32(-1)
	for _, q := range r.Readable {
		if q.Broker == c.queue.Broker {
			last = max(last, q.ID)
		}
	}
	return last >= 0 && last < c.queue.QueueID
}

// fillAll pulls the first pages of cursors that are read together.
func fillAll(ctx context.Context, cursors []*cursor) error {
	_, err := collect(ctx, cursors, func(ctx context.Context, c *cursor) ([]struct{}, error) {
		c.sharers = len(cursors)
		return nil, c.fill(ctx)
	})
	return err
}

// inOrder yields the records of some cursors in the order in which they were stored. It ends
// after an error.
func inOrder(ctx context.Context, cursors []*cursor) iter.Seq2[*record, error] {
	return func(yield func(*record, error) bool) {
		err := fillAll(ctx, cursors)
		for left := slices.Clone(cursors); err == nil; {
			if left = slices.DeleteFunc(left, func(c *cursor) bool { return len(c.page) == 0 }); len(left) == 0 {
				return
			}
			c := slices.MinFunc(left, func(a, b *cursor) int { return a.page[0].compare(b.page[0]) })
			r := c.page[0]
			c.page = c.page[1:]
			if !yield(r, nil) {
				return
			}
			if err = context.Cause(ctx); err == nil && c.needsPull() {
				err = refill(ctx, left)
			}
		}
		yield(nil, err)
	}
}
