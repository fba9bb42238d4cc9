package consumer_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// spareConns is how many connections a client opens to a proxy for reading ahead.
const spareConns = 32

// farProxy is a cluster with a backlog in topic T, whose proxy is a round trip away.
type farProxy struct {
	*testbroker.Cluster
	total   int
	delayed *testbroker.Handle

	mu      sync.Mutex
	pulled  map[string]time.Time // by connection, when its last pull has arrived
	shared  int                  // pulls that have met another on their connection
	next    map[int]int64        // by queue, the offset that the handler expects
	handled int
	open    int // connections of the client
	limit   int // of those; 0: none
	refused int // dials
}

// behindFarProxy runs a test in virtual time, and checks that no two pulls have shared a connection.
func behindFarProxy(t *testing.T, queues, each int, test func(t *testing.T, f *farProxy)) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		f := &farProxy{total: queues * each, pulled: map[string]time.Time{}, next: map[int]int64{}}
		f.Cluster = fillQueues(t, queues, each, smallMessage, testbroker.Proxy())
		f.pulls("T").Observe(func(c *testbroker.Call) {
			time.Sleep(time.Microsecond) // see TestBacklogIsReadAhead
			f.mu.Lock()
			defer f.mu.Unlock()
			if time.Since(f.pulled[c.Client]) < farTrip {
				f.shared++
			}
			f.pulled[c.Client] = time.Now()
		})
		f.delay()
		test(t, f)
		require.Zero(t, f.get(&f.shared), "pulls that shared a connection")
	})
}

// delay makes the rule for the round trip the last one, so that it hides no other.
func (f *farProxy) delay() {
	before := f.delayed
	f.delayed = f.On(testbroker.PullMessage).Server("proxy").AfterApply().Delay(farTrip)
	if before != nil {
		before.Remove()
	}
}

// pulls selects the pulls of a topic at the proxy, without the probes for resets.
func (f *farProxy) pulls(topic string) *testbroker.Rule {
	return f.On(testbroker.PullMessage).Server("proxy").Topic(topic).Where(func(c *testbroker.Call) bool {
		filter, _ := c.Field("subscription")
		return filter == "*"
	})
}

func (f *farProxy) get(field *int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *field
}

// until waits until a number of messages are handled.
func (f *farProxy) until(t *testing.T, n int) {
	require.Eventually(t, func() bool { return f.get(&f.handled) >= n }, time.Minute, time.Millisecond)
}

// inOrder starts a consumer of T that wants each message once, and in order.
func (f *farProxy) inOrder(t *testing.T) *running {
	return start(t, orderedConsumer(t, f.Client(t, rocketmq.WithDialer(f.dial)), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		assert.Equal(t, f.next[m.Queue.ID], m.Offset)
		f.next[m.Queue.ID] = m.Offset + 1
		f.handled++
		return nil
	})))
}

func (f *farProxy) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	f.mu.Lock()
	full := f.limit > 0 && f.open >= f.limit
	if full {
		f.refused++
	} else {
		f.open++
	}
	f.mu.Unlock()
	if full {
		return nil, errors.New("too many connections")
	}
	closed := sync.OnceFunc(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.open--
	})
	conn, err := f.Dial(ctx, network, addr)
	if err != nil {
		closed()
		return nil, err
	}
	return countedConn{conn, closed}, nil
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// Queues read ahead over further connections, which are limited and end when the backlog has.
func TestBacklogIsReadAheadBehindTheProxy(t *testing.T) {
	const queues, usual = 4, 4 + 2 // the retry queue has a connection, and so have the other requests
	behindFarProxy(t, queues, 10_000, func(t *testing.T, f *farProxy) {
		p := f.inOrder(t)
		f.until(t, f.total)
		require.Greater(t, f.get(&f.open), usual+spareConns/2)
		require.LessOrEqual(t, f.get(&f.open), usual+spareConns)
		time.Sleep(31 * time.Second)
		require.Equal(t, usual, f.get(&f.open))
		require.NoError(t, p.stop())
	})
}

// Queues that start while others read ahead still get connections of their own.
func TestReadingAheadLeavesConnectionsToOtherQueues(t *testing.T) {
	behindFarProxy(t, 4, 20_000, func(t *testing.T, f *farProxy) {
		const others = 27 // with those of T and the retry queue, all that have a connection of their own
		f.CreateTopic("U", others)
		p := newPush(t, f.Client(t, rocketmq.WithDialer(f.dial)), earliest, subscribeT(ignore))
		start(t, p)
		require.Eventually(t, func() bool { return f.get(&f.open) > spareConns }, time.Minute, time.Millisecond)
		var mu sync.Mutex
		conns := map[string]bool{}
		f.pulls("U").Observe(func(c *testbroker.Call) {
			mu.Lock()
			defer mu.Unlock()
			conns[c.Client] = true
		})
		require.NoError(t, p.Subscribe("U", selector.All(), consumer.Each(ignore)))
		require.NoError(t, f.WaitConsumed(t.Context(), "G", "T", f.total))
		mu.Lock()
		defer mu.Unlock()
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Len(t, conns, others)
		for conn := range conns {
			require.NotContains(t, f.pulled, conn)
		}
	})
}

// A load balancer that refuses further connections costs speed, and is not asked again for each page.
func TestReadingAheadWithoutFurtherConnections(t *testing.T) {
	behindFarProxy(t, 1, 3000, func(t *testing.T, f *farProxy) {
		f.limit = 3
		p := f.inOrder(t)
		f.until(t, f.total)
		require.NoError(t, p.stop())
		require.Positive(t, f.get(&f.refused))
		require.Less(t, f.get(&f.refused), 10)
	})
}

func TestReadingAheadSurvivesFaultsOfTheProxy(t *testing.T) {
	for name, fault := range map[string]func(f *farProxy){
		"an answer is lost": func(f *farProxy) { f.pulls("T").Times(1).Drop() },
		"an answer is late": func(f *farProxy) { f.pulls("T").Times(1).Delay(6 * time.Second) },
		"a connection ends": func(f *farProxy) { f.pulls("T").Times(1).Disconnect() },
		"it is killed": func(f *farProxy) {
			f.Kill("proxy")
			time.Sleep(time.Second)
			f.Restart("proxy")
		},
	} {
		t.Run(name, func(t *testing.T) {
			behindFarProxy(t, 2, 30_000, func(t *testing.T, f *farProxy) {
				p := f.inOrder(t)
				f.until(t, f.total/10)
				fault(f)
				f.delay()
				f.until(t, f.total)
				require.Greater(t, f.get(&f.open), spareConns/2, "it reads ahead again")
				require.NoError(t, p.stop())
			})
		})
	}
}

// The only announcement of a reset may come with a pull that was sent ahead.
func TestResetWhileReadingAheadBehindTheProxy(t *testing.T) {
	behindFarProxy(t, 1, 30_000, func(t *testing.T, f *farProxy) {
		var firsts atomic.Int32
		ahead, last := make(chan struct{}), make(chan struct{})
		start(t, orderedConsumer(t, f.Client(t), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			switch {
			case m.Offset == 100:
				firsts.Add(1)
			case m.Offset == 5000 && firsts.Load() == 1:
				close(ahead)
			case m.Offset == 29_999:
				close(last)
			}
			return nil
		})))
		<-ahead
		direct, err := rocketmq.NewClient(rocketmq.WithNameServers(f.Addr("namesrv-0")), rocketmq.WithDialer(f.Dial))
		require.NoError(t, err)
		defer direct.Close(t.Context())
		_, err = admin.New(direct).ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(100))
		require.NoError(t, err)
		<-last
		require.EqualValues(t, 2, firsts.Load())
	})
}

// Pulls carry no offset behind the proxy, and commits must not wait for their period.
func TestOffsetFollowsWhileReadingAheadBehindTheProxy(t *testing.T) {
	behindFarProxy(t, 1, 60_000, func(t *testing.T, f *farProxy) {
		f.inOrder(t)
		f.until(t, f.total)
		offset, _ := f.Offset("G", rocketmq.Queue{Topic: "T", Broker: "broker-a"})
		require.Greater(t, offset, int64(f.total/2))
	})
}
