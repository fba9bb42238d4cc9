package pop

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A target is started before messages are taken from it, by the rules of package offset. All later POPs ask for the
// beginning of queues without an offset, so queues that are added lose nothing. A new group lets the brokers set
// its offsets where they can, because members that committed them could move each other back.
const (
	// lookAgain is the pause between two looks at offsets that others may be changing.
	lookAgain = 100 * time.Millisecond
	// startRounds limits the requests for a queue that a broker skips because others are reading it.
	startRounds = 10
)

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
	if c.cfg.FromEarliest && c.traits.ReportsOffsets { // Otherwise the proxy decides.
		return
	}
	for _, x := range c.targetsWhere(func(x *target) bool { return (!x.started || x.needsPolls) && !fatal(x.err) }) {
		c.log.Warn("closed before a broker has answered; if the group is new, it may skip messages that arrive there until its next start",
			"topic", x.topic.name, "broker", x.broker)
	}
}

func (c *receiver) start(ctx context.Context, at broker) error {
	starting, queues := c.brokers.state(at.broker).starting, int64(min(len(at.queues), startingQueues))
	if err := starting.Acquire(ctx, queues); err != nil {
		return context.Cause(ctx)
	}
	defer starting.Release(queues)
	// The pulls of a search that failed have to be rewound, even if the queue has an offset by now.
	if id := at.searching; id != nil && slices.Contains(at.queues, *id) {
		if err := c.startSinceByPulls(ctx, at, *id); err != nil {
			return err
		}
	}
	return c.transport.start(ctx, at)
}

// startAtEarliest returns the queues in which a group that starts at the earliest message has no offset at a broker.
func (c *receiver) startAtEarliest(ctx context.Context, at broker) (missing []int32, err error) {
	missing, err = c.withoutOffset(ctx, at, at.queues)
	if len(missing) == 0 || err != nil {
		return nil, err
	}
	queues := make([]rocketmq.Queue, len(missing))
	for i, id := range missing {
		queues[i] = rocketmq.Queue{Topic: at.topic.name, Broker: at.broker, ID: int(id)}
	}
	c.watches.Go(func(ctx context.Context) { at.topic.start.LogBacklog(ctx, queues) })
	return missing, nil
}

// startAtLatest gives a group that does not start at the earliest message its offsets at a broker. canProbe says
// that POPs reach the broker as they are sent. It returns the queues that had no offset.
func (c *receiver) startAtLatest(ctx context.Context, at broker, canProbe bool) (missing []int32, err error) {
	missing, err = c.withoutOffset(ctx, at, at.queues)
	if len(missing) == 0 || err != nil {
		return nil, err
	}
	age, err := at.topic.start.Age(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	late := at.late
	c.mu.Unlock()
	switch {
	case age == offset.Earlier:
		err = c.awaitOffsets(ctx, at, missing)
	case late, !canProbe, c.cfg.Runtime.Lacks(at.addr, release.POPReadsYoungQueues):
		err = c.startSince(ctx, at, missing)
	default:
		err = c.startNow(ctx, at, missing)
	}
	return missing, err
}

// startNow makes the broker set the offsets, without taking messages.
func (c *receiver) startNow(ctx context.Context, at broker, missing []int32) error {
	req := c.popRequest(at.topic, 0, time.Millisecond)
	req.InitMode = wire.PopFromMax
	_, err := c.probe(ctx, at, req)
	// Apache's KV store sets only those of queues that it reads. An ordered POP reads without moving them.
	req.MaxMsgs, req.Order = 1, true
	for round := 0; err == nil; round++ {
		if missing, err = c.withoutOffset(ctx, at, missing); len(missing) == 0 || err != nil {
			break
		}
		if round == startRounds {
			return fmt.Errorf("%w: the broker sets no offset for %d queues", rocketmq.ErrUnavailable, len(missing))
		}
		err = eachQueue(ctx, missing, func(ctx context.Context, id int32) error {
			req := req
			req.QueueID = id
			_, err := c.probe(ctx, at, req)
			return err
		})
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
	needsPulls := make([]bool, len(missing))
	err := eachQueue(ctx, missing, func(ctx context.Context, id int32) error {
		committed, err := c.queue(at, id).CommittedOrYoung(ctx)
		if err != nil || committed.Offset != offset.None {
			return err // A young queue is read from its beginning.
		}
		found, err := c.queue(at, id).SearchLog(ctx, at.topic.start.Since())
		switch {
		case err != nil:
			return err
		case !found.Exact:
			needsPulls[slices.Index(missing, id)] = true
		case found.Offset > 0:
			return c.commitFirst(ctx, at, id, found.Offset)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, id := range missing { // One at a time, because a target remembers one unfinished search.
		if !needsPulls[i] {
			continue
		}
		if err := c.startSinceByPulls(ctx, at, id); err != nil {
			return err
		}
	}
	return nil
}

// startSinceByPulls finds the offset of one queue with pulls. A POP would continue after the last of them (afterpull.go).
func (c *receiver) startSinceByPulls(ctx context.Context, at broker, id int32) error {
	if at.searching == nil {
		// Another member may have started the queue meanwhile. The pulls would disturb its POPs.
		if stored, err := c.committed(ctx, at, at.topic.wireName, id); stored != offset.None || err != nil {
			return err
		}
	}
	at.searching = &id
	start, err := c.queue(at, id).SearchByPulls(ctx, at.topic.start.Since())
	if err != nil {
		return err
	}
	if err := c.commitFirst(ctx, at, id, start); err != nil {
		return err
	}
	committed, err := c.committed(ctx, at, at.topic.wireName, id)
	if err != nil {
		return err
	}
	// Another member may have chosen an earlier start. Or it has popped during the search, and so skipped messages.
	if committed != offset.None {
		start = min(start, committed)
	}
	if _, err := c.rewindPull(ctx, at, id, start); err != nil {
		return err
	}
	at.searching = nil
	return nil
}

// commitFirst commits an offset unless another member has been faster. Calls for a target take turns until one has
// succeeded, because Apache's brokers can lose one of a group's first commits in a topic if they handle several at once.
func (c *receiver) commitFirst(ctx context.Context, at broker, id int32, start int64) error {
	if err := at.firstCommit.TakeContext(ctx); err != nil {
		return err
	}
	if at.hasOffset.Load() {
		at.firstCommit.Release()
	} else {
		defer at.firstCommit.Release()
	}
	stored, err := c.committed(ctx, at, at.topic.wireName, id)
	if err == nil && stored == offset.None {
		err = c.queue(at, id).Commit(ctx, start)
	}
	if err == nil {
		at.hasOffset.Store(true)
	}
	return err
}

// awaitOffsets waits a moment for missing offsets, because another member may be starting the group.
func (c *receiver) awaitOffsets(ctx context.Context, at broker, missing []int32) (err error) {
	for began := time.Now(); time.Since(began) < offset.StartLimit; {
		if !clock.Sleep(ctx, clock.Real(), lookAgain) {
			return context.Cause(ctx)
		}
		if missing, err = c.withoutOffset(ctx, at, missing); len(missing) == 0 || err != nil {
			return err
		}
	}
	c.log.Info("queues are new to the group, the start position does not apply", "topic", at.topic.name, "broker", at.broker, "queues", missing)
	return nil
}

// withoutOffset returns the queues in which the group has no offset.
func (c *receiver) withoutOffset(ctx context.Context, at broker, queues []int32) (missing []int32, err error) {
	offsets, err := c.allCommitted(ctx, at, queues)
	for i, committed := range offsets {
		if committed == offset.None {
			missing = append(missing, queues[i])
		}
	}
	return missing, err
}

// allCommitted returns the group's offsets in queues of a target, in their order.
func (c *receiver) allCommitted(ctx context.Context, at broker, queues []int32) ([]int64, error) {
	offsets := make([]int64, len(queues))
	err := eachQueue(ctx, queues, func(ctx context.Context, id int32) error {
		committed, err := c.queue(at, id).Committed(ctx)
		offsets[slices.Index(queues, id)] = committed.Offset
		return err
	})
	if err != nil {
		return nil, err
	}
	return offsets, nil
}

// eachQueue calls f for queues of a target at the same time, and returns the first error.
func eachQueue(ctx context.Context, queues []int32, f func(ctx context.Context, id int32) error) error {
	return cmp.Or(run.EachLimited(ctx, startingQueues, queues, f)...)
}

// committed returns the group's offset in a queue of any topic, or offset.None.
func (c *receiver) committed(ctx context.Context, at broker, topic string, id int32) (int64, error) {
	place := c.place(at, id)
	place.Topic = topic
	committed, err := offset.At(c.cfg.Runtime, place).Committed(ctx)
	return committed.Offset, err
}

func (c *receiver) queue(at broker, id int32) offset.Queue {
	return offset.At(c.cfg.Runtime, c.place(at, id))
}

func (c *receiver) place(at broker, id int32) client.Place {
	return client.Place{Addr: at.addr, Broker: at.broker, Group: c.group, Topic: at.topic.wireName, ID: id}
}
