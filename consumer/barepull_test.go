package consumer_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func newPull(t testing.TB, cl *rocketmq.Client) *consumer.Pull {
	t.Helper()
	p, err := consumer.NewPull(cl, "G")
	require.NoError(t, err)
	return p
}

func TestClusterPull(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	b := testbroker.New(t, testbroker.Topic("T", 1))
	cl := b.Client(t)
	p := newPull(t, cl)
	q := rocketmq.Queue{Topic: "T", Broker: b.Brokers()[0]}
	page, err := p.Pull(ctx, consumer.Request{Queue: q})
	require.NoError(t, err)
	require.Equal(t, consumer.Page{Status: consumer.PullNoNew}, page)
	sendMany(t, cl, "T", 0, 50)
	page, err = p.Pull(ctx, consumer.Request{Queue: q})
	require.NoError(t, err)
	require.Len(t, page.Messages, 32)
	require.Equal(t, consumer.Page{Messages: page.Messages, Next: 32, Max: 50}, page)
	for i, m := range page.Messages {
		require.EqualValues(t, i, m.Offset)
		require.Equal(t, fmt.Sprint(i), string(m.Body))
		require.Equal(t, []string{"k"}, m.Keys)
		require.Equal(t, q, m.Queue)
	}
	page, err = p.Pull(ctx, consumer.Request{Queue: q, Offset: page.Next, Max: 5, Expr: selector.Tags("t1")})
	require.NoError(t, err)
	for _, m := range page.Messages {
		require.Equal(t, "t1", m.Tag)
	}
	require.Equal(t, []string{"33", "35", "37", "39", "41"}, bodiesOf(page.Messages))
	page, err = p.Pull(ctx, consumer.Request{Queue: q, Expr: selector.Tags("none")})
	require.NoError(t, err)
	require.Equal(t, consumer.PullNoMatch, page.Status)
	require.EqualValues(t, 50, page.Next)

	low, high, err := p.Range(ctx, q)
	require.NoError(t, err)
	require.Equal(t, []int64{0, 50}, []int64{low, high})
	seventh := b.Messages("T")[7]
	off, err := p.SearchOffset(ctx, q, seventh.StoredAt)
	require.NoError(t, err)
	require.LessOrEqual(t, off, int64(7))
	require.False(t, b.Messages("T")[off].StoredAt.Before(seventh.StoredAt))

	_, found, err := p.Committed(ctx, q)
	require.NoError(t, err)
	require.False(t, found, "no offset is not the same as 0")
	for _, off := range []int64{40, 12} {
		require.NoError(t, p.Commit(ctx, q, off))
		at, found, err := p.Committed(ctx, q)
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, off, at)
	}

	page, err = p.Pull(ctx, consumer.Request{Queue: q, Offset: 51})
	var oe *rocketmq.OffsetError
	require.ErrorAs(t, err, &oe)
	require.ErrorIs(t, err, rocketmq.ErrOffset)
	require.Equal(t, rocketmq.OffsetError{Queue: q, Asked: 51, Max: 50}, *oe)
	require.Equal(t, consumer.Page{Status: consumer.PullOffsetMoved, Next: 50, Max: 50}, page)

	_, err = p.Pull(ctx, consumer.Request{Queue: rocketmq.Queue{Topic: "absent", Broker: q.Broker}})
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	_, err = p.Pull(ctx, consumer.Request{Queue: rocketmq.Queue{Topic: "T", Broker: "elsewhere"}})
	require.ErrorIs(t, err, rocketmq.ErrNoQueue)
	var be *rocketmq.BrokerError
	_, err = p.Pull(ctx, consumer.Request{Queue: rocketmq.Queue{Topic: "T", Broker: q.Broker, ID: 9}})
	require.ErrorAs(t, err, &be)
	require.Empty(t, b.Members("G"), "a Pull consumer does not join the group")
}

// With Wait, the broker holds the pull until a message arrives or the time has passed.
func TestPullWaits(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		p := newPull(t, b.client())
		ctx := context.Background()
		began := time.Now()
		page, err := p.Pull(ctx, consumer.Request{Queue: queueT(0), Wait: 20 * time.Second})
		require.NoError(t, err)
		require.Equal(t, consumer.PullNoNew, page.Status)
		require.Equal(t, 20*time.Second, time.Since(began))
		time.AfterFunc(5*time.Second, func() { b.put("T", 0, "m") })
		began = time.Now()
		page, err = p.Pull(ctx, consumer.Request{Queue: queueT(0), Wait: 20 * time.Second})
		require.NoError(t, err)
		require.Equal(t, []string{"m"}, bodiesOf(page.Messages))
		require.Equal(t, 5*time.Second, time.Since(began))
		_, err = p.Pull(within(t, time.Second), consumer.Request{Queue: queueT(0), Offset: 1, Wait: 20 * time.Second})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		ended, cancel := context.WithCancel(ctx)
		time.AfterFunc(time.Second, cancel)
		_, err = p.Pull(ended, consumer.Request{Queue: queueT(0), Offset: 1, Wait: 20 * time.Second})
		require.ErrorIs(t, err, context.Canceled)
		synctest.Wait()
		require.Empty(t, b.beats)
	})
}

// If a broker is too busy, the pull goes to the replica that it suggests. If the replica
// does not respond, the pull goes to the master.
func TestPullFollowsBrokerSuggestion(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		ctx := context.Background()
		b.topic("T", 1)
		ln, err := b.net.Listen("replica:10911")
		require.NoError(t, err)
		var master, other atomic.Int32
		var fail atomic.Bool
		replica := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) {
			other.Add(1)
			if fail.Load() {
				r.Drop()
				return
			}
			r.Reply(wire.RespPullNotFound, "", &wire.PullResponse{SuggestBrokerID: 1, NextOffset: 7, MaxOffset: 7}, nil)
		}})
		require.NoError(t, replica.Serve(ln))
		defer func() { _ = replica.Close(ctx) }()
		b.setRoute("T", routeTo(1, "b="+fakeBroker+",replica:10911"))
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			master.Add(1)
			r.Reply(wire.RespPullNotFound, "", &wire.PullResponse{SuggestBrokerID: 1, NextOffset: 7, MaxOffset: 7}, nil)
			return true
		})
		p := newPull(t, b.client())
		pull := func() error {
			_, err := p.Pull(ctx, consumer.Request{Queue: queueT(0), Offset: 7})
			return err
		}
		for range 3 {
			require.NoError(t, pull())
		}
		require.Equal(t, []int32{1, 2}, []int32{master.Load(), other.Load()})
		fail.Store(true)
		require.ErrorIs(t, pull(), rocketmq.ErrTimeout)
		require.NoError(t, pull())
		require.EqualValues(t, 2, master.Load())
	})
}

func TestPullUnreadableMessages(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		ctx := context.Background()
		b.topic("T", 1)
		b.put("T", 0, "good")
		b.put("T", 0, "bad", func(r *wire.Record) { r.SysFlag |= wire.SysCompressed })
		b.put("T", 0, "good")
		p := newPull(t, b.client())
		page, err := p.Pull(ctx, consumer.Request{Queue: queueT(0)})
		var be *consumer.BodyError
		require.ErrorAs(t, err, &be)
		require.Equal(t, "bad", string(be.Message.Body))
		require.Len(t, page.Messages, 1)
		require.EqualValues(t, 2, page.Next)
		page, err = p.Pull(ctx, consumer.Request{Queue: queueT(0), Offset: page.Next})
		require.NoError(t, err)
		require.Len(t, page.Messages, 1)

		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			b.mu.Lock()
			body := append([]byte(nil), b.topics["T"].queues[0][0].record...)
			b.mu.Unlock()
			r.Reply(wire.RespSuccess, "", &wire.PullResponse{NextOffset: 3, MaxOffset: 3}, append(body, "rubbish"...))
			return true
		})
		page, err = p.Pull(ctx, consumer.Request{Queue: queueT(0)})
		require.ErrorContains(t, err, "offset 1")
		require.Len(t, page.Messages, 1)
		require.EqualValues(t, 1, page.Next)
	})
}

func TestPullValidatesRequest(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		ctx := context.Background()
		cl := b.client()
		p := newPull(t, cl)
		before := goroutines(t)
		for _, r := range []consumer.Request{
			{}, {Queue: rocketmq.Queue{Topic: "T"}}, {Queue: queueT(-1)}, {Queue: queueT(0), Offset: -1}, {Queue: queueT(0), Max: -1},
			{Queue: queueT(0), Wait: -1}, {Queue: queueT(0), Expr: selector.SQL("a >")},
		} {
			_, err := p.Pull(ctx, r)
			require.ErrorIs(t, err, rocketmq.ErrInvalidOption, r)
		}
		_, _, err := p.Range(ctx, rocketmq.Queue{})
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorIs(t, p.Commit(ctx, queueT(0), -1), rocketmq.ErrInvalidOption)
		require.Equal(t, before, goroutines(t), "a Pull consumer has no goroutines")
		for status, want := range map[consumer.PullStatus]string{
			consumer.PullFound: "found", consumer.PullNoNew: "no new message", consumer.PullNoMatch: "no matching message",
			consumer.PullOffsetMoved: "offset moved", 9: "pull status 9",
		} {
			require.Equal(t, want, status.String())
		}
		require.NoError(t, cl.Close(ctx))
		_, err = p.Pull(ctx, consumer.Request{Queue: queueT(0)})
		require.ErrorIs(t, err, rocketmq.ErrClosed)
	})
}

// Commit works even if it is the first request of a group.
func TestPullCommitsForNewGroup(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("T", 2))
	cl := b.Client(t)
	sendMany(t, cl, "T", 0, 50)
	q := rocketmq.Queue{Topic: "T", Broker: b.Brokers()[0], ID: 1}
	require.NoError(t, newPull(t, cl).Commit(t.Context(), q, 7))
	off, found, err := newPull(t, cl).Committed(t.Context(), q)
	require.NoError(t, err)
	require.True(t, found)
	require.EqualValues(t, 7, off)
}

// A program that asks about many queues must be able to tell which one has failed.
func TestOffsetErrorsNameTheQueue(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		ctx, q := t.Context(), queueT(1)
		p := newPull(t, b.client())
		lite := newLite(t, b.client(), consumer.FromQueues(q))
		require.NoError(t, lite.Ready(ctx))
		for _, code := range []int32{wire.ReqQueryConsumerOffset, wire.ReqUpdateConsumerOffset, wire.ReqGetMinOffset, wire.ReqSearchOffsetByTimestamp} {
			b.on(code, reject)
			defer b.on(code, nil)
		}
		check := func(method string, err error) {
			t.Helper()
			require.ErrorContains(t, err, "queue "+q.String(), method)
			var be *rocketmq.BrokerError
			require.ErrorAs(t, err, &be, method)
		}
		check("LitePull.Seek", lite.Seek(ctx, q, rocketmq.Earliest()))
		_, _, err := lite.Committed(ctx, q)
		check("LitePull.Committed", err)
		_, _, err = p.Committed(ctx, q)
		check("Pull.Committed", err)
		_, _, err = p.Range(ctx, q)
		check("Pull.Range", err)
		_, err = p.SearchOffset(ctx, q, time.Now())
		check("Pull.SearchOffset", err)
		check("Pull.Commit", p.Commit(ctx, q, 0))
	})
}
