package pop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A target is started before messages are taken from it. All later POPs ask for the beginning of queues
// without an offset, so queues that are added lose nothing. The rules are those of package consume:
//
//   - A group that has no offset in the topic starts now. The brokers set the offsets, because
//     members that committed them could move each other back.
//   - At a broker that is reached only later, such a group starts with what was stored since then.
//   - If the group has an offset, queues without one were added.
const (
	// groupStartLimit bounds how long brokers are asked whether the group has started, and how long
	// another member may take to start it in all queues.
	groupStartLimit = time.Second
	// lookAgain is the pause between two looks at offsets that others may be changing.
	lookAgain = 100 * time.Millisecond
	// startRounds limits the requests for a queue that a broker skips because others are reading it.
	startRounds = 10
)

// noOffset stands for the offset of a queue in which the group has none.
const noOffset = -1

// startLocked starts a target in the background, unless that is done or under way. The caller holds c.mu.
func (c *receiver) startLocked(x *target) {
	if x.started || x.starting {
		return
	}
	at := c.brokerOfLocked(x)
	x.starting = c.watches.Go(func(ctx context.Context) {
		err := c.start(ctx, at)
		if err != nil && ctx.Err() == nil {
			c.backOff(x, at.addr, err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		x.starting, x.started, x.late = false, err == nil, true
		if err == nil {
			x.err, x.failures = nil, 0
		}
		c.signalLocked()
	})
}

// awaitStarts waits until none of the targets is starting for which wanted is true. wanted is called with c.mu.
func (c *receiver) awaitStarts(ctx context.Context, all []*target, wanted func(*target) bool) error {
	for {
		c.mu.Lock()
		changed, starting := c.changed, slices.ContainsFunc(all, func(x *target) bool { return x.starting && wanted(x) })
		c.mu.Unlock()
		if !starting {
			return nil
		}
		select {
		case <-changed:
		case <-c.closing:
			return rocketmq.ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// startDueLocked starts the targets that are not resting after a failure.
func (c *receiver) startDueLocked(all []*target) {
	for _, x := range all {
		if !x.started && !time.Now().Before(x.retryAt) {
			c.startLocked(x)
		}
	}
}

// awaitFirstStarts makes sure that a new group misses nothing that is sent after a Receive has returned.
func (c *Consumer) awaitFirstStarts(ctx context.Context) {
	var buf [8]*target
	isFirst := func(x *target) bool { return x.starting && !x.late }
	c.mu.Lock()
	all := c.refreshLocked(buf[:0])
	c.startDueLocked(all)
	starting := slices.ContainsFunc(all, isFirst)
	c.mu.Unlock()
	if !starting {
		return
	}
	ctx, cancel := c.withGrace(ctx)
	defer cancel()
	if c.awaitStarts(ctx, all, isFirst) != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, x := range all {
			x.late = true
		}
	}
}

// warnOfMissingOffsets is called at Close. A consumer with handlers has Ready instead.
func (c *Consumer) warnOfMissingOffsets() {
	if c.cfg.FromEarliest {
		return
	}
	for _, x := range c.targetsWhere(func(x *target) bool { return (!x.started || x.needsPolls) && !fatal(x.err) }) {
		c.log.Warn("closed before a broker has answered; if the group is new, it may skip messages that arrive there until its next start",
			"topic", x.topic.name, "broker", x.broker)
	}
}

func (c *receiver) start(ctx context.Context, at broker) error {
	// The pulls of a search that failed have to be rewound, even if the queue has an offset by now.
	if id := at.searching; id != nil && slices.Contains(at.queues, *id) {
		if err := c.startSinceByPulls(ctx, at, *id); err != nil {
			return err
		}
	}
	return c.transport.start(ctx, at)
}

// startAtLatest gives a new group its offsets at a broker.
func (c *receiver) startAtLatest(ctx context.Context, at broker) error {
	missing, err := c.withoutOffset(ctx, at, at.queues, true)
	if len(missing) == 0 || err != nil {
		return err
	}
	isNew, err := c.isNewGroup(ctx, at.topic)
	if err != nil {
		return err
	}
	c.mu.Lock()
	late := at.late
	c.mu.Unlock()
	switch {
	case !isNew:
		return c.awaitOffsets(ctx, at, missing)
	case late, c.cfg.Runtime.Lacks(at.addr, release.POPReadsYoungQueues):
		return c.startSince(ctx, at, missing)
	}
	return c.startNow(ctx, at, missing)
}

// isNewGroup reports whether the group had no offset in a topic when this member first looked.
func (c *receiver) isNewGroup(ctx context.Context, t *topic) (bool, error) {
	select {
	case t.startTurn <- struct{}{}:
		defer func() { <-t.startTurn }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	if t.looked {
		return t.newGroup, nil
	}
	asking, cancel := context.WithTimeout(ctx, max(groupStartLimit, c.cfg.Runtime.RequestTimeout()/3))
	defer cancel()
	var found atomic.Bool
	var silent groupcheck.SilentBrokers
	run.Each(asking, c.brokersOf(t), func(ctx context.Context, at broker) error {
		// A broker that cannot be asked says nothing about the group.
		missing, err := c.withoutOffset(ctx, at, at.queues, true)
		silent.Record(at.broker, err)
		if err == nil && len(missing) < len(at.queues) {
			found.Store(true)
			cancel()
		}
		return nil
	})
	t.looked, t.newGroup = ctx.Err() == nil, !found.Load()
	if t.looked && t.newGroup {
		silent.WarnOfNewGroup(c.log, t.name)
	}
	return t.newGroup, context.Cause(ctx)
}

// startNow makes the broker set the offsets, without taking messages.
func (c *receiver) startNow(ctx context.Context, at broker, missing []int32) error {
	req := c.popRequest(at.topic, 0, time.Millisecond)
	req.InitMode = wire.PopFromMax
	_, err := c.probe(ctx, at, req)
	// Apache's KV store sets only those of queues that it reads. An ordered POP reads without moving them.
	req.MaxMsgs, req.Order = 1, true
	for round := 0; err == nil; round++ {
		if missing, err = c.withoutOffset(ctx, at, missing, true); len(missing) == 0 || err != nil {
			break
		}
		if round == startRounds {
			return fmt.Errorf("%w: the broker sets no offset for %d queues", rocketmq.ErrUnavailable, len(missing))
		}
		for i := 0; i < len(missing) && err == nil; i++ {
			req.QueueID = missing[i]
			_, err = c.probe(ctx, at, req)
		}
	}
	return err
}

// probe sends a POP whose messages are of no interest.
func (c *receiver) probe(ctx context.Context, at broker, req wire.PopRequest) (wire.PopResponse, error) {
	h, _, err := c.exchange(ctx, at.target, at.addr, &req)
	if err == nil && req.QueueID == wire.AnyQueue {
		c.mu.Lock()
		defer c.mu.Unlock()
		at.answered, at.rest = time.Now(), h.Rest
	}
	return h, err
}

// startSince commits the offsets that queues had when this member began.
func (c *receiver) startSince(ctx context.Context, at broker, missing []int32) error {
	missing, err := c.withoutOffset(ctx, at, missing, false) // young queues are read from their beginning
	if err != nil {
		return err
	}
	since := c.cfg.Since.UnixMilli()
	for _, id := range missing {
		p := c.place(at, id)
		offset, err := c.askOffset(ctx, at, &wire.Command{Code: wire.ReqSearchOffsetByTimestamp, Ext: &wire.SearchOffsetRequest{
			Topic: p.Topic, QueueID: id, BrokerName: p.Broker, Timestamp: since,
		}})
		if errors.Is(err, rocketmq.ErrNoPermission) { // Apache's ACL 2.0 demands Get
			err = c.startSinceByPulls(ctx, at, id)
		} else if err == nil && offset > 0 {
			err = c.commitFirst(ctx, at, id, offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// startSinceByPulls finds the offset of one queue with pulls. A POP would continue after the last of them (afterpull.go).
func (c *receiver) startSinceByPulls(ctx context.Context, at broker, id int32) error {
	if at.searching == nil {
		// Another member may have started the queue meanwhile. The pulls would disturb its POPs.
		if stored, err := c.committed(ctx, at, at.topic.wireName, id, true); stored != noOffset || err != nil {
			return err
		}
	}
	at.searching = &id
	offset, err := c.cfg.Runtime.PeekTime(ctx, c.place(at, id), c.cfg.Since.UnixMilli())
	if err != nil {
		return err
	}
	if err := c.commitFirst(ctx, at, id, offset); err != nil {
		return err
	}
	committed, err := c.committed(ctx, at, at.topic.wireName, id, true)
	if err != nil {
		return err
	}
	// Another member may have chosen an earlier start. Or it has popped during the search, and so skipped messages.
	if committed != noOffset {
		offset = min(offset, committed)
	}
	if _, err := c.rewindPull(ctx, at, id, offset); err != nil {
		return err
	}
	at.searching = nil
	return nil
}

// commitFirst commits an offset unless another member has been faster.
func (c *receiver) commitFirst(ctx context.Context, at broker, id int32, offset int64) error {
	if stored, err := c.committed(ctx, at, at.topic.wireName, id, true); stored != noOffset || err != nil {
		return err
	}
	// A missing group is created with a pull. In a queue that exists, the KV store would continue after that pull.
	p := c.place(at, markQueue)
	_, err := c.cfg.Runtime.CallForGroup(ctx, p, &wire.Command{Code: wire.ReqUpdateConsumerOffset, Ext: &wire.UpdateOffsetRequest{
		Group: p.Group, Topic: p.Topic, QueueID: id, BrokerName: p.Broker, Offset: offset,
	}})
	return err
}

// awaitOffsets waits a moment for missing offsets, because another member may be starting the group.
func (c *receiver) awaitOffsets(ctx context.Context, at broker, missing []int32) (err error) {
	for began := time.Now(); time.Since(began) < groupStartLimit; {
		if !clock.Sleep(ctx, clock.Real(), lookAgain) {
			return context.Cause(ctx)
		}
		if missing, err = c.withoutOffset(ctx, at, missing, true); len(missing) == 0 || err != nil {
			return err
		}
	}
	c.log.Info("queues are new to the group, the start position does not apply", "topic", at.topic.name, "broker", at.broker, "queues", missing)
	return nil
}

// withoutOffset returns the queues in which the group has no offset, see [Consumer.committed].
func (c *receiver) withoutOffset(ctx context.Context, at broker, queues []int32, exact bool) (missing []int32, err error) {
	offsets, err := c.allCommitted(ctx, at, queues, exact)
	for i, offset := range offsets {
		if offset == noOffset {
			missing = append(missing, queues[i])
		}
	}
	return missing, err
}

// allCommitted returns the group's offsets in queues of a target, in their order.
func (c *receiver) allCommitted(ctx context.Context, at broker, queues []int32, exact bool) ([]int64, error) {
	offsets := make([]int64, len(queues))
	if err := cmp.Or(run.Each(ctx, queues, func(ctx context.Context, id int32) (err error) {
		offsets[slices.Index(queues, id)], err = c.committed(ctx, at, at.topic.wireName, id, exact)
		return err
	})...); err != nil {
		return nil, err
	}
	return offsets, nil
}

// committed returns the group's offset in a queue. Unless that is to be exact, brokers answer 0 for
// a queue without one whose first message is in memory.
func (c *receiver) committed(ctx context.Context, at broker, topic string, id int32, exact bool) (int64, error) {
	return c.askOffset(ctx, at, &wire.Command{Code: wire.ReqQueryConsumerOffset, Ext: &wire.QueryOffsetRequest{
		Group: c.group, Topic: topic, QueueID: id, BrokerName: at.broker, HasSetZero: exact,
	}})
}

// askOffset makes a request that is answered with an offset.
func (c *receiver) askOffset(ctx context.Context, at broker, req *wire.Command) (int64, error) {
	f, err := c.cfg.Runtime.Exchange(ctx, at.addr, req)
	switch {
	case err != nil:
		return 0, err
	case f.Code == wire.RespQueryNotFound:
		return noOffset, nil
	case f.Code != wire.RespSuccess:
		return 0, c.cfg.Runtime.BrokerError(req.Code, at.addr, f.Code, string(f.Remark))
	}
	var h wire.OffsetResponse
	err = h.DecodeExt(f)
	return max(h.Offset, noOffset), err
}

func (c *receiver) place(at broker, id int32) client.Place {
	return client.Place{Addr: at.addr, Broker: at.broker, Group: c.group, Topic: at.topic.wireName, ID: id}
}
