package consume

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// askPosition asks a broker for the offset of a position.
func askPosition(ctx context.Context, rt *client.Runtime, p client.Place, at rocketmq.Position) (int64, error) {
	queue := &wire.QueueRequest{Topic: p.Topic, QueueID: p.ID, BrokerName: p.Broker}
	cmd := &wire.Command{Code: wire.ReqGetMaxOffset, Ext: queue}
	switch at.Kind() {
	case rocketmq.PositionEarliest:
		cmd.Code = wire.ReqGetMinOffset
	case rocketmq.PositionOffset:
		return at.Offset(), nil
	case rocketmq.PositionTime:
		cmd.Code = wire.ReqSearchOffsetByTimestamp
		cmd.Ext = &wire.SearchOffsetRequest{Topic: p.Topic, QueueID: p.ID, BrokerName: p.Broker, Timestamp: at.Time().UnixMilli()}
	}
	off, server, err := askOffset(ctx, rt, p, cmd)
	if err == nil && at.Kind() == rocketmq.PositionTime && !server.Has(release.ExactTimeSearch) {
		return peekPosition(ctx, rt, p, at)
	}
	if denied, ok := errors.AsType[*rocketmq.AccessError](err); ok && denied.Authenticated {
		return peekPosition(ctx, rt, p, at)
	}
	if err != nil || off <= 0 || !server.Has(release.Compaction) {
		return max(off, 0), err
	}
	switch at.Kind() {
	case rocketmq.PositionEarliest:
		return rt.PeekFirst(ctx, p, off)
	case rocketmq.PositionTime:
		lowest, _, err := askOffset(ctx, rt, p, &wire.Command{Code: wire.ReqGetMinOffset, Ext: queue})
		if err != nil {
			return 0, err
		}
		return rt.PeekTimeBefore(ctx, p, at.Time().UnixMilli(), off, lowest)
	}
	return off, nil
}

// peekPosition finds a position with pulls. Apache's ACL 2.0 demands the permission Get for the
// requests of askPosition, which a consumer need not have.
func peekPosition(ctx context.Context, rt *client.Runtime, p client.Place, at rocketmq.Position) (int64, error) {
	if at.Kind() == rocketmq.PositionTime {
		return rt.PeekTime(ctx, p, at.Time().UnixMilli())
	}
	first, end, err := rt.PeekBounds(ctx, p)
	if at.Kind() == rocketmq.PositionEarliest {
		return first, err
	}
	return end, err
}

// askCommitted asks a broker for the group's offset, see [core.queryOffset].
func askCommitted(ctx context.Context, rt *client.Runtime, p client.Place, exact bool) (off int64, server release.Release, err error) {
	return askOffset(ctx, rt, p, &wire.Command{Code: wire.ReqQueryConsumerOffset, Ext: &wire.QueryOffsetRequest{
		Group: p.Group, Topic: p.Topic, QueueID: p.ID, BrokerName: p.Broker, HasSetZero: exact,
	}})
}

// askOffset makes a request that is answered with an offset.
func askOffset(ctx context.Context, rt *client.Runtime, p client.Place, cmd *wire.Command) (off int64, server release.Release, err error) {
	if p.Addr == "" {
		return 0, 0, errNoAddress
	}
	f, err := rt.Exchange(ctx, p.Addr, cmd)
	if err != nil {
		return 0, 0, err
	}
	if f.Code != wire.RespSuccess {
		return 0, 0, rt.RefusedAbout(p.Topic, cmd.Code, p.Addr, f)
	}
	var h wire.OffsetResponse
	err = h.DecodeExt(f)
	return h.Offset, release.Of(f), err
}

// commitOffset sets a group's offset and waits for the broker. With onlyForward, our
// broker keeps a higher one.
func commitOffset(ctx context.Context, rt *client.Runtime, p client.Place, offset int64, onlyForward bool) error {
	if p.Addr == "" {
		return errNoAddress
	}
	_, err := rt.CallForGroup(ctx, p, &wire.Command{Code: wire.ReqUpdateConsumerOffset, Ext: &wire.UpdateOffsetRequest{
		Group: p.Group, Topic: p.Topic, QueueID: p.ID, BrokerName: p.Broker, Offset: offset, OnlyForward: onlyForward,
	}})
	return err
}

// askStored reports whether a broker before 5.0 has an offset of the group. Only its table of all
// offsets tells a stored 0 from none. That may be large, so the queues in it are remembered.
func (t *topic) askStored(ctx context.Context, rt *client.Runtime, q rocketmq.Queue) (bool, error) {
	if _, known := t.start.haveOffsets.Load(q); known {
		return true, nil
	}
	p := t.place(q)
	f, err := rt.Call(ctx, p.Addr, &wire.Command{Code: wire.ReqGetAllConsumerOffset})
	if err != nil {
		return false, err
	}
	all, err := wire.DecodeConsumerOffsets(f.Body)
	offsets := all.Offsets[p.Topic+"@"+p.Group]
	for id := range offsets {
		t.start.haveOffsets.Store(rocketmq.Queue{Topic: q.Topic, Broker: q.Broker, ID: int(id)}, nil)
	}
	_, stored := offsets[p.ID]
	return stored, err
}

// storedOffset returns the group's offset at the broker. stored is false if it has none.
func (c *core) storedOffset(ctx context.Context, t *topic, q rocketmq.Queue) (offset int64, stored bool, err error) {
	kind := c.cfg.Start.Kind()
	exact := !t.retry && (kind == rocketmq.PositionStrictLatest || kind == rocketmq.PositionTime || kind == rocketmq.PositionOffset)
	offset, server, err := c.queryOffset(ctx, t, q, exact)
	if err == nil && offset == 0 && exact && !server.Has(release.ExactOffsets) {
		stored, unknown := t.askStored(ctx, c.cfg.Runtime, q)
		if unknown == nil {
			return 0, stored, nil
		}
		if !t.start.warnedZero.Swap(true) {
			c.log.Warn("the broker answers offset 0, which before version 5.0 can also mean that none is stored; the topic is then read from its beginning",
				"queue", q, "start", c.cfg.Start.String(), "err", unknown)
		}
	}
	return max(offset, 0), offset >= 0, err
}

// storedOffsetOr is storedOffset, but returns the offset of a position if the group has none.
func (c *core) storedOffsetOr(ctx context.Context, t *topic, q rocketmq.Queue, from rocketmq.Position) (offset int64, stored bool, err error) {
	offset, stored, err = c.storedOffset(ctx, t, q)
	if stored || err != nil {
		return offset, stored, err
	}
	start, err := c.position(ctx, t, q, from)
	if err != nil {
		return 0, false, fmt.Errorf("start of queue %s at %s: %w", q, from, err)
	}
	if start == 0 {
		return 0, false, nil
	}
	// Apache 5.x answers 0 for a young queue only once it has a message. If the first
	// message has arrived since the query, a start at the end would skip it.
	offset, stored, err = c.storedOffset(ctx, t, q)
	if stored || err != nil {
		return offset, stored, err
	}
	return start, false, nil
}

// queryOffset asks the broker for the group's offset, -1 if there is none. Unless exact is
// set, a broker answers 0 for a young queue as if that were stored; 4.9 always does.
func (c *core) queryOffset(ctx context.Context, t *topic, q rocketmq.Queue, exact bool) (offset int64, server release.Release, err error) {
	offset, server, err = askCommitted(ctx, c.cfg.Runtime, t.place(q), exact)
	switch {
	case notFound(err):
		return -1, 0, nil
	case err != nil:
		return 0, 0, fmt.Errorf("stored offset of queue %s: %w", q, err)
	}
	return max(offset, -1), server, nil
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
