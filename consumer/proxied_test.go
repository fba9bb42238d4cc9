package consumer_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The proxy accepts every heartbeat, so only the brokers' answers show that a consumer cannot work.
func TestRunFailsBehindTheProxy(t *testing.T) {
	for name, c := range map[string]struct {
		code   rocketmq.Code
		remark string
		want   error
		says   string
	}{
		"group is not created": {rocketmq.CodeGroupNotExist, "subscription group [G] does not exist", rocketmq.ErrNotFound, "does not create groups"},
		"static topic":         {rocketmq.CodeNotLeader, "T-1 does not exit in request process of current broker", rocketmq.ErrUnsupported, "static"},
	} {
		t.Run(name, func(t *testing.T) {
			eachKind(t, func(t *testing.T, newConsumer constructor) {
				synctest.Test(t, func(t *testing.T) {
					cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 2))
					cluster.On(testbroker.QueryOffset, testbroker.PullMessage).Reply(c.code, c.remark)
					err := newConsumer(t, cluster.Client(t), subscribeT(ignore)).Run(t.Context())
					require.ErrorIs(t, err, c.want)
					require.ErrorContains(t, err, c.says)
				})
			})
		})
	}
}

func TestRunFailsIfTheNamespaceMakesTheGroupTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("staging%T", 2))
		c, err := consumer.NewPush(cluster.Client(t, rocketmq.WithNamespace("staging")), strings.Repeat("g", 113), subscribeT(ignore))
		require.NoError(t, err)
		require.ErrorContains(t, c.Run(t.Context()), "has 121 characters, at most 120")
	})
}

func TestFilterIsCheckedBehindTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 2))
		cluster.On(testbroker.PullMessage).Reply(rocketmq.CodeSystemError, "The broker does not support consumer to filter message by SQL92")
		p := newPush(t, cluster.Client(t), consumer.Subscribe("T", selector.SQL("a > 1"), consumer.Each(ignore)))
		err := p.Run(t.Context())
		require.ErrorContains(t, err, "enablePropertyFilter")
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	})
}

// These answers of the proxy are about a broker that is away, although their codes say otherwise.
func TestConsumerOutlastsFailuresOfTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 2))
		cluster.On(testbroker.QueryOffset).Times(4).Reply(rocketmq.CodeNotSupported, " request type 14 not supported")
		p := start(t, newPush(t, cluster.Client(t), subscribeT(ignore)))
		time.Sleep(time.Minute)
		before := len(p.Health().Queues)
		cluster.On(testbroker.ListConsumers).Reply(rocketmq.CodeSystemError, "connect to 10.0.0.3:10911 failed")
		for range 60 {
			time.Sleep(time.Second)
			require.Len(t, p.Health().Queues, before)
		}
		require.NoError(t, p.stop())
	})
}

func TestPullWhoseAnswerTheProxyDropsIsRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 1))
		sendMany(t, cluster.Client(t), "T", 0, 100)
		cluster.On(testbroker.PullMessage).Server("proxy").Topic("T").Skip(2).Times(1).Drop()
		var got received
		p := start(t, newPush(t, cluster.Client(t), earliest, subscribeT(got.handle)))
		time.Sleep(6 * time.Second)
		require.Len(t, got.bodies(), 100)
		require.NoError(t, p.stop())
	})
}

func TestWarnsOfADroppedAnswerIfQueuesShareConnections(t *testing.T) {
	const warning = "the proxy has not answered a pull, so a reset of the queue may be lost; it can drop answers to a client with this many queues"
	for queues, warnings := range map[int]int{8: 0, 70: 1} {
		virtual(t, queues, func(t *testing.T, cluster *testbroker.Cluster) {
			var logs logRecords
			cluster.On(testbroker.PullMessage).Server("proxy").Topic("T").Skip(queues).Times(1).Drop()
			p := start(t, newPush(t, cluster.Client(t, logs.option()), earliest, subscribeT(ignore)))
			time.Sleep(time.Minute)
			require.Equal(t, warnings, logs.times(warning))
			require.NoError(t, p.stop())
		}, testbroker.Proxy())
	}
}

// meter counts what each connection of a client has received.
type meter struct {
	mu      sync.Mutex
	conns   []*meteredConn
	refuses atomic.Pointer[func(addr string) bool]
}

// cut closes all connections, and refuses some new ones.
func (m *meter) cut(refuses func(addr string) bool) {
	m.refuses.Store(&refuses)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		_ = c.Close() // the client may have done so
	}
}

type meteredConn struct {
	net.Conn
	received atomic.Int64
	dead     atomic.Bool // the network loses all that is sent
}

func (c *meteredConn) Write(p []byte) (int, error) {
	if c.dead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for err == nil && c.dead.Load() {
		n, err = c.Conn.Read(p)
	}
	c.received.Add(int64(n))
	return n, err
}

func (m *meter) dialer(cluster *testbroker.Cluster) rocketmq.Option {
	return rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if refuses := m.refuses.Load(); refuses != nil && (*refuses)(addr) {
			return nil, errors.New("the network is down")
		}
		conn, err := cluster.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.conns = append(m.conns, &meteredConn{Conn: conn})
		return m.conns[len(m.conns)-1], nil
	})
}

// shares returns how often each connection has received size bytes, in the order of dialing.
func (m *meter) shares(size int64) (each []int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		each = append(each, c.received.Load()/size)
	}
	return each
}

// largeSize is more than Apache's proxy writes to a connection before it drops further answers.
const largeSize = 512 << 10

func sendLargeToEachQueue(t *testing.T, cluster *testbroker.Cluster) {
	p, err := producer.New(cluster.Client(t))
	require.NoError(t, err)
	queues, err := p.Queues(t.Context(), "T")
	require.NoError(t, err)
	for _, q := range queues {
		body := make([]byte, largeSize)
		_, _ = rand.Read(body) // so that it is not compressed
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: body}, producer.To(q))
		require.NoError(t, err)
	}
}

func TestEachQueueHasItsOwnConnectionToTheProxy(t *testing.T) {
	for name, c := range map[string]struct {
		queues, formerRuns int
		pause              time.Duration // after a former run
		most, conns        int64
	}{
		"few queues":                 {queues: 8, most: 1, conns: 10},
		"many queues":                {queues: 40, most: 2, conns: 33},
		"former pulls are held":      {queues: 8, formerRuns: 1, most: 1, conns: 19},
		"former pulls have returned": {queues: 8, formerRuns: 5, pause: 30 * time.Second, most: 1, conns: 10},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, c.queues, func(t *testing.T, cluster *testbroker.Cluster) {
				var m meter
				cl := cluster.Client(t, m.dialer(cluster))
				for range c.formerRuns {
					p := start(t, newPush(t, cl, earliest, subscribeT(ignore)))
					time.Sleep(time.Second)
					require.NoError(t, p.stop())
					time.Sleep(c.pause)
				}
				var got received
				p := start(t, newPush(t, cl, earliest, subscribeT(got.handle)))
				time.Sleep(time.Second)
				sendLargeToEachQueue(t, cluster)
				time.Sleep(time.Second)
				require.Len(t, got.bodies(), c.queues)
				require.NoError(t, p.stop())
				shares := m.shares(largeSize)
				require.Zero(t, shares[0], "the connection of all other requests")
				require.Equal(t, c.most, slices.Max(shares))
				require.LessOrEqual(t, int64(len(shares)), c.conns)
			}, testbroker.Proxy())
		})
	}
}

func TestSinglePullsLeaseAConnectionToTheProxy(t *testing.T) {
	virtual(t, 8, func(t *testing.T, cluster *testbroker.Cluster) {
		sendLargeToEachQueue(t, cluster)
		var m meter
		p, err := consumer.NewPull(cluster.Client(t, m.dialer(cluster)), "G")
		require.NoError(t, err)
		for id := range 8 {
			_, err := p.Pull(t.Context(), consumer.Request{Queue: rocketmq.Queue{Topic: "T", Broker: "broker-a", ID: id}})
			require.NoError(t, err)
		}
		require.Equal(t, []int64{0, 8}, m.shares(largeSize))
	}, testbroker.Proxy())
}

func TestHeldPullsLeaveADeadNetworkWithTheOtherRequests(t *testing.T) {
	virtual(t, 4, func(t *testing.T, cluster *testbroker.Cluster) {
		var m meter
		var got received
		p := start(t, newPush(t, cluster.Client(t, m.dialer(cluster)), earliest, subscribeT(got.handle)))
		time.Sleep(2 * time.Second)
		m.mu.Lock()
		for _, c := range m.conns {
			c.dead.Store(true)
		}
		m.mu.Unlock()
		sendLargeToEachQueue(t, cluster)
		time.Sleep(8 * time.Second)
		require.Len(t, got.bodies(), 4)
		require.NoError(t, p.stop())
	}, testbroker.Proxy())
}

// Apache's proxy also drops small answers if hundreds pile up.
func TestRequestsTakeTurnsAtTheProxy(t *testing.T) {
	const n = 1000
	for _, begin := range map[string]func(t *testing.T, cluster *testbroker.Cluster){
		"sends": func(t *testing.T, cluster *testbroker.Cluster) {
			p, err := producer.New(cluster.Client(t), producer.WithAutoBatch(false))
			require.NoError(t, err)
			var sends sync.WaitGroup
			t.Cleanup(sends.Wait)
			for range n {
				sends.Go(func() {
					_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "U", Body: []byte("x")})
					assert.NoError(t, err)
				})
			}
		},
		"retries": func(t *testing.T, cluster *testbroker.Cluster) {
			start(t, newPush(t, cluster.Client(t), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error {
				return errors.New("it fails")
			})))
		},
	} {
		virtual(t, 4, func(t *testing.T, cluster *testbroker.Cluster) {
			sendMany(t, cluster.Client(t), "T", 0, n)
			held := cluster.On(testbroker.SendMessage).Hold()
			begin(t, cluster)
			require.NoError(t, held.Wait(t.Context(), 1))
			time.Sleep(100 * time.Millisecond)
			require.Equal(t, 128, held.Hits())
			all := cluster.On(testbroker.SendMessage).Observe(func(*testbroker.Call) {})
			held.Release()
			time.Sleep(5 * time.Second)
			require.Equal(t, n, held.Hits()+all.Hits())
		}, testbroker.Proxy(), testbroker.Topic("U", 4))
	}
}
