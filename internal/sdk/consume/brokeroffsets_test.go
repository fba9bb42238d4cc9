package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// offsetIn returns the offset that a frame commits, or -1.
func offsetIn(t *testing.T, x remoting.Appender) int64 {
	t.Helper()
	b := x.AppendFrame(nil, 1)
	if len(b) == 0 {
		return -1
	}
	var f wire.Frame
	require.NoError(t, f.Decode(b))
	if f.Code == wire.ReqUpdateConsumerOffset {
		var h wire.UpdateOffsetRequest
		require.NoError(t, h.DecodeExt(&f))
		return h.Offset
	}
	var h wire.PullRequest
	require.NoError(t, h.DecodeExt(&f))
	if h.SysFlag&wire.PullCommitOffset == 0 {
		return -1
	}
	return h.CommitOffset
}

// uncommitted returns the request that would commit the offset of a queue.
func uncommitted(q *queue, now time.Time, all bool) *offsetRequest {
	return brokerOffsets{q.c, commitAgain}.uncommitted(q, now, all)
}

// A pull that was prepared before more messages were handled must not lower the
// committed offset.
func TestPullDoesNotTakeTheOffsetBack(t *testing.T) {
	_, _, q := newTestConsumer(t)
	ps, p := fill(q, 3), newTestPuller(q, 0)
	finishAll(q.cursor, ps[0])
	p.prepare(6)
	finishAll(q.cursor, ps[1])
	require.EqualValues(t, 5, offsetIn(t, uncommitted(q, time.Now(), false)))
	require.EqualValues(t, -1, offsetIn(t, &p.request), "no offset")
	p.prepare(6)
	require.EqualValues(t, 5, offsetIn(t, &p.request))
	finishAll(q.cursor, ps[2])
	p.prepare(6)
	require.EqualValues(t, 6, offsetIn(t, &p.request))
	q.stop(closed, 0)
	require.EqualValues(t, -1, offsetIn(t, &p.request), "stopped")
}

// Commits that are sent in another order than they were prepared send the latest offset.
func TestCommitsAreSentInOrder(t *testing.T) {
	_, _, q := newTestConsumer(t)
	ps := fill(q, 2)
	finishAll(q.cursor, ps[0])
	early := uncommitted(q, time.Now(), false)
	finishAll(q.cursor, ps[1])
	late := uncommitted(q, time.Now(), false)
	require.EqualValues(t, 5, offsetIn(t, late))
	require.EqualValues(t, 5, offsetIn(t, early))
}

// After a reset, the old cursor commits nothing, unless a caller waits for the response.
func TestReplacedCursorCommitsNothing(t *testing.T) {
	_, _, q := newTestConsumer(t)
	finishAll(q.cursor, fill(q, 1)...)
	x := uncommitted(q, time.Now(), false)
	require.True(t, q.move(nil, 0, nil))
	require.EqualValues(t, 4, offsetIn(t, x))
	x.flag = wire.FlagOneway
	require.EqualValues(t, -1, offsetIn(t, x))
}

func TestDue(t *testing.T) {
	_, _, q := newTestConsumer(t)
	now := time.Now()
	require.Nil(t, uncommitted(q, now, false))
	require.Nil(t, uncommitted(q, now, true), "the broker had it before")
	require.NotNil(t, uncommitted(q, now.Add(commitAgain), false))
	q.cursor.SetNext(7)
	require.EqualValues(t, 7, uncommitted(q, now, false).offset)
	uncommitted(q, now, false).sent(false)
	require.Nil(t, uncommitted(q, now, false))
	require.EqualValues(t, 7, uncommitted(q, now, true).offset, "the request may have been lost")
	q.cursor.pending = true
	require.Nil(t, uncommitted(q, now.Add(time.Hour), false), "the previous owner commits")
	require.Nil(t, uncommitted(q, now, true))
}

// A broker that shuts down leaves the route before it stops. Until then it accepts
// commits.
func TestCommitToABrokerThatHasLeftTheRoute(t *testing.T) {
	_, tp, q := newTestConsumer(t)
	q.cursor.status.connAddr = "before:1"
	require.Equal(t, "master:1", q.offsetAddress())
	tp.route.Store(&client.Route{})
	require.Empty(t, q.offsetAddress(), "without the connection, another broker may have the address")
	q.cursor.status.conn = new(remoting.Conn)
	require.Equal(t, "before:1", q.offsetAddress())
	q.cursor.status.replica = true
	require.Empty(t, q.offsetAddress(), "a replica does not keep offsets")
}
