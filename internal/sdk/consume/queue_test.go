package consume

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A queue that is not assigned any more delivers no messages: the next owner may be reading it.
func TestRevokedQueueKeepsItsPlaceUntilItIsReleased(t *testing.T) {
	c, tp, q := newTestConsumer(t)
	cur := q.cursor
	require.True(t, cur.BeginUse(), "a handler runs, so releasing the queue takes time")
	require.Empty(t, c.apply(tp, nil))
	c.group.Go(q.run)
	require.Empty(t, c.queues())
	require.True(t, cur.Stopped())
	require.True(t, cur.Revoked())
	require.Same(t, q, c.table.find(testQueue, releasing))
	require.False(t, c.revoke(q))
	require.Empty(t, c.apply(tp, []rocketmq.Queue{testQueue}), "it can be acquired when that is over")
	cur.EndUse()
	c.group.Wait()
	require.Equal(t, []rocketmq.Queue{testQueue}, c.apply(tp, []rocketmq.Queue{testQueue}))
}

// An operator resets the offsets of a queue that is being released. Running handlers
// must not undo that.
func TestResetOfAQueueThatIsBeingRevoked(t *testing.T) {
	for name, ordered := range map[string]bool{"concurrent": false, "in order": true} {
		t.Run(name, func(t *testing.T) {
			c, tp, q := newTestConsumer(t)
			if ordered {
				c.leases = heldLocks{c.leases}
			}
			cur, ps := q.cursor, fill(q, 3)
			finishAll(cur, ps[0])
			other := addQueue(c, tp, rocketmq.Queue{Topic: "T", Broker: testQueue.Broker, ID: 9}, 7)
			require.Empty(t, c.apply(tp, nil))
			c.ResetOffsets(t.Context(), "other", map[wire.MessageQueue]int64{tp.wireQueue(testQueue): 0})
			require.NotNil(t, uncommitted(q, false))
			c.ResetOffsets(t.Context(), "T", map[wire.MessageQueue]int64{tp.wireQueue(testQueue): 0})
			finishAll(cur, ps[1:]...)
			require.True(t, cur.commits.Voided())
			require.True(t, q.cursor.Stopped())
			if x := uncommitted(q, true); ordered {
				require.EqualValues(t, 0, offsetIn(t, x), "the next owner reads this")
			} else {
				require.Nil(t, x, "the next owner commits it")
			}
			require.EqualValues(t, 7, other.resumeOffset())
		})
	}
}

// Several requests of one cursor can bring the same reset. The next cursor may be further by then.
func TestResetIsObeyedOnce(t *testing.T) {
	_, _, q := newTestConsumer(t)
	first := q.cursor
	q.resetAnnounced(first, 1)
	finishAll(q.cursor, fill(q, 1)...)
	q.resetAnnounced(first, 1)
	require.EqualValues(t, 2, q.resumeOffset())
	q.resetAnnounced(first, 0)
	require.EqualValues(t, 0, q.resumeOffset())
}

func outsideAnswer(next int64) *answer {
	return &answer{From: 5, Header: wire.PullResponse{NextOffset: next, MinOffset: next, MaxOffset: 9}, code: wire.RespPullOffsetMoved}
}

// Which responses move the offset.
func TestMovedByWhom(t *testing.T) {
	for name, test := range map[string]struct {
		source  int64
		next    int64
		cached  int
		again   bool // the same answer as before
		anew    bool
		fails   bool
		replica bool
	}{
		"forwards":                       {next: 9},
		"back":                           {next: 1, anew: true},
		"forwards, something is cached":  {next: 9, cached: 1, anew: true},
		"to where we are, cached":        {next: 5, cached: 1, anew: true},
		"to where we are":                {next: 5},
		"to where we are, a second time": {next: 5, again: true, fails: true},
		"by a replica":                   {next: 1, source: 1, fails: true, replica: true},
		"by an unknown id, the master's": {next: 1, source: 7, anew: true},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, q := newTestConsumer(t)
			fill(q, test.cached)
			p := newTestPuller(q, test.source)
			p.SetNext(5)
			require.True(t, p.commits.Raise(3))
			p.unmoved = test.again
			err := p.handle(outsideAnswer(test.next))
			require.Equal(t, test.anew, q.cursor != p.cursor)
			require.Equal(t, test.anew, p.commits.Voided())
			require.Equal(t, test.replica, p.status.replica)
			if test.fails {
				require.ErrorContains(t, err, "5")
				require.EqualValues(t, 5, q.cursor.Next())
				return
			}
			require.Equal(t, test.anew, err == errInterrupted, err)
			require.EqualValues(t, test.next, q.cursor.Next())
			require.EqualValues(t, test.next, offsetIn(t, uncommitted(q, false)), "committed at once, also backwards")
		})
	}
}

// Without a master, a replica may move the offset forward if messages have expired, but
// never back.
func TestMovedByAReplicaAlone(t *testing.T) {
	for next, follows := range map[int64]bool{9: true, 1: false} {
		_, tp, q := newTestConsumer(t)
		tp.route.Store(&client.Route{Brokers: map[string]client.Broker{testQueue.Broker: {Addrs: map[int64]string{1: "replica:1"}}}})
		q.cursor.SetNext(5)
		err := newTestPuller(q, 0).handle(outsideAnswer(next))
		require.Equal(t, follows, q.cursor.Next() == next)
		require.Equal(t, follows, err == nil)
	}
}

func TestReplicaThatFailsIsLeftAtOnce(t *testing.T) {
	_, _, q := newTestConsumer(t)
	p := newTestPuller(q, 1)
	require.True(t, p.resume())
	p.backOff(errReplicaDown)
	require.Zero(t, p.status.failures)
	p.accept(nil, 0, &wire.PullResponse{SuggestBrokerID: 1}, 3)
	addr, _ := p.server()
	require.Equal(t, "master:1", addr, "whatever the master suggests")
}

// A queue that waits for its lock has no offset yet, so it is not where a reset to 0 wants it.
func TestResetToZeroAfterALostLock(t *testing.T) {
	c, _, q := newTestConsumer(t)
	c.leases = heldLocks{c.leases}
	first := q.begin(q.attempt)
	q.leaseLost("test")
	require.Nil(t, q.cursor)
	require.True(t, q.continues)
	q.resetAnnounced(first, 0)
	require.False(t, q.continues, "it would skip what the first has done")
}
