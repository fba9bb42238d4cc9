package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var clusterStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// next waits for the next value of a channel.
func next[T any](t testing.TB, ch <-chan T) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(20 * time.Second):
		require.FailNow(t, "timeout")
		panic("unreachable")
	}
}

// An ordered consumer retries a message itself. After the last attempt the broker
// stores it as a dead letter.
func TestClusterC45_OrderedDeadLetter(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("T", 1))
	sendMany(t, b.Client(t), "T", 0, 4)
	seen := make(chan string, 16)
	c := start(t, newOrdered(t, b.Client(t), consumer.WithMaxAttempts(3), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
		seen <- fmt.Sprintf("%s#%d", m.Body, m.Attempt)
		switch string(m.Body) {
		case "1":
			return consumer.RetryAfter(10*time.Millisecond, errors.New("no"))
		case "2":
			return consumer.DeadLetter(errors.New("no"))
		}
		return nil
	})))
	for _, want := range []string{"0#1", "1#1", "1#2", "1#3", "2#1", "3#1"} {
		require.Equal(t, want, next(t, seen))
	}
	require.NoError(t, c.stop())
	dead := b.DeadLetters("G")
	require.Len(t, dead, 2)
	for i, m := range dead {
		require.Equal(t, fmt.Sprint(i+1), string(m.Body))
		require.Equal(t, "T", m.Properties.Get("RETRY_TOPIC"))
		require.Equal(t, []string{"k"}, m.Keys)
	}
	require.Empty(t, b.Messages("%RETRY%G"))
	require.Zero(t, b.Lag("G", "T"))
}

// A message always fails. It is retried three times with increasing delays and
// then becomes a dead letter at once.
func TestRetriesAndDeadLetter(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(clusterStart))
	seen := make(chan *rocketmq.MessageView, 8)
	c := start(t, newPush(t, b.Client(t), earliest, consumer.WithMaxAttempts(4),
		subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			seen <- m
			return errors.New("never")
		})))
	sendMany(t, b.Client(t), "T", 0, 1)
	first := next(t, seen)
	require.Equal(t, 1, first.Attempt)
	for i, delay := range []time.Duration{10 * time.Second, 30 * time.Second, time.Minute} {
		waited, err := b.AdvanceToNext(t.Context())
		require.NoError(t, err)
		require.Equal(t, delay, waited)
		m := next(t, seen)
		require.Equal(t, i+2, m.Attempt)
		require.Equal(t, "T", m.Topic)
		require.Equal(t, first.ID, m.ID)
		require.Equal(t, first.OffsetID, m.Properties.Get("ORIGIN_MESSAGE_ID"))
		require.Equal(t, first.Body, m.Body)
		require.Equal(t, first.Keys, m.Keys)
	}
	require.Eventually(t, func() bool { return len(b.DeadLetters("G")) == 1 }, eventTimeout, time.Millisecond)
	require.Zero(t, b.Delayed(), "no retry is waiting")
	dead := b.DeadLetters("G")[0]
	require.Equal(t, "never", dead.DeadLetterReason())
	require.Equal(t, "T", dead.Properties.Get("RETRY_TOPIC"))
	require.Equal(t, first.OffsetID, dead.Properties.Get("ORIGIN_MESSAGE_ID"))
	require.NoError(t, c.stop())
	require.Empty(t, seen)
	require.Zero(t, b.Lag("G", "T"))
}

// A message is sent back to the broker of its queue, not to the address in the
// message (10.0.0.2 here). Brokers may move, or be behind addresses that clients do not
// see.
func TestSentBackToTheBrokerByName(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "m")
		dialed := make(chan string, 10)
		cl := b.client(rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			dialed <- addr
			return b.net.Dial(ctx, network, addr)
		}))
		c := start(t, newPush(t, cl, earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error {
			return errors.New("no")
		})))
		synctest.Wait()
		require.NoError(t, c.stop())
		require.Len(t, b.sendBacks, 1)
		require.Len(t, dialed, 2)
		require.Equal(t, fakeNameServer, <-dialed)
		require.Equal(t, fakeBroker, <-dialed)
	})
}

// The broker of a message dies while the message is handled, so it cannot be sent back.
// Another broker stores the copy, and it is retried in time.
func TestClusterFailedMessageOfDeadBroker(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("T", 1), testbroker.ManualClock(clusterStart))
	type call struct {
		m *rocketmq.MessageView
		d time.Time
	}
	calls := make(chan call, 4)
	gate := make(chan struct{})
	c := start(t, newPush(t, b.Client(t), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
		calls <- call{m, b.Now()}
		if m.Attempt == 1 {
			<-gate
			return errors.New("no")
		}
		return nil
	})))
	sendMany(t, b.Client(t), "T", 0, 1)
	first := next(t, calls)
	b.Kill(first.m.Queue.Broker)
	close(gate)
	waited, err := b.AdvanceToNext(t.Context())
	require.NoError(t, err)
	require.Equal(t, 10*time.Second, waited)
	second := next(t, calls)
	require.Equal(t, 2, second.m.Attempt)
	require.Equal(t, "T", second.m.Topic)
	require.Equal(t, first.m.ID, second.m.ID)
	require.Equal(t, first.m.Body, second.m.Body)
	require.NotEqual(t, first.m.Queue.Broker, second.m.Queue.Broker)
	require.Equal(t, first.m.OffsetID, second.m.Properties.Get("ORIGIN_MESSAGE_ID"))
	b.Restart(first.m.Queue.Broker)
	require.Eventually(t, func() bool { return b.Lag("G", "T") == 0 }, eventTimeout, time.Millisecond)
	require.NoError(t, c.stop())
}

// A member dies. Its locks expire by the clock of the broker, and the next member
// continues where it stopped.
func TestClusterOrderedLockOfDeadMember(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(clusterStart))
	sendMany(t, b.Client(t), "T", 0, 10)
	ref := newOrderChecker(t)
	reached := make(chan struct{}, 1)
	w := &checkedMember{r: ref, name: "the first"}
	network := &faultnet.Link{Over: (&net.Dialer{}).DialContext}
	cl := b.Client(t, rocketmq.WithDialer(network.Dial))
	first := start(t, newOrdered(t, cl, subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
		if !w.begin(m) {
			return errCrashed
		}
		if m.Offset == 5 {
			reached <- struct{}{}
			<-ctx.Done()
			return context.Cause(ctx)
		}
		w.end(m, nil)
		return nil
	})))
	<-reached
	w.crash()
	network.Cut()
	second := &checkedMember{r: ref, name: "the second"}
	done := make(chan int64, 16)
	c := start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
		second.begin(m)
		second.end(m, nil)
		done <- m.Offset
		return nil
	})))
	require.Eventually(t, func() bool {
		return len(c.Health().Queues) > 0 && health(t, c, 0).State == consumer.StateWaitingForLock
	}, eventTimeout, time.Millisecond)
	b.Advance(61 * time.Second)
	for next(t, done) < 9 {
	}
	require.NoError(t, c.stop())
	require.LessOrEqual(t, ref.repeated, 5, "messages that the first member had not committed")
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	_ = first.Close(ctx)               // its handler is still running
	_ = cl.Close(context.Background()) // the network is down
}
