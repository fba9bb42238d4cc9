package grpcmq_test

import (
	"context"
	"crypto/rand"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// These tests check the limits of bytes with large bodies, which reach them long before the limits of messages.

const mib = 1 << 20

// randomBody returns a body that compression does not shrink.
func randomBody(size int) []byte {
	body := make([]byte, size)
	_, _ = rand.Read(body)
	return body
}

// transport is a cluster in virtual time, with one way to reach it.
type transport struct {
	*testbroker.Cluster
	grpc bool
}

func overBothTransports(t *testing.T, f func(t *testing.T, tr transport)) {
	slow.Test(t)
	for name, grpc := range map[string]bool{"remoting": false, "gRPC": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := []testbroker.Option{
					testbroker.Virtual(), testbroker.TypedTopic("chats", 2, testbroker.TypeLite),
					testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "gateways", LiteParent: "chats", Exclusive: true}}}),
				}
				if grpc {
					f(t, transport{newProxy(t, opts...), true})
					return
				}
				opts = append(opts, testbroker.Topic("plain", 4), testbroker.Topic("keyed", 4))
				f(t, transport{testbroker.New(t, opts...), false})
			})
		})
	}
}

func (tr transport) client(t *testing.T, opts ...rocketmq.Option) *rocketmq.Client {
	if !tr.grpc {
		return tr.Client(t, opts...)
	}
	return connect(t, tr.Endpoints(), append(opts, rocketmq.WithDialer(tr.Dial))...)
}

// server returns the name of the server that gets the client's messages.
func (tr transport) server() string {
	if tr.grpc {
		return "proxy"
	}
	return "broker-a"
}

// acceptedWhileFrozen makes n sends, and returns how many of them have returned before the server thaws.
func (tr transport) acceptedWhileFrozen(n int, send func()) int {
	tr.Freeze(tr.server())
	var returned atomic.Int32
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		for range n {
			send()
			returned.Add(1)
		}
	})
	time.Sleep(500 * time.Millisecond)
	accepted := int(returned.Load())
	tr.Thaw(tr.server())
	return accepted
}

func TestAsyncSendsKeepTheirLimitOfBytes(t *testing.T) {
	passOn := func(next producer.SendFunc) producer.SendFunc { return next }
	for name, c := range map[string]struct {
		topic, key string
		option     producer.Option
	}{
		"plain":      {topic: "plain"},
		"keyed":      {topic: "keyed", key: "k"},
		"linger":     {topic: "plain", option: producer.WithLinger(time.Millisecond, 3*mib)},
		"middleware": {topic: "plain", option: producer.WithMiddleware(passOn)},
	} {
		t.Run(name, func(t *testing.T) {
			overBothTransports(t, func(t *testing.T, tr transport) {
				const n = 12
				p := newProducer(t, tr.client(t), producer.WithMaxInFlightBytes(4*mib), c.option)
				send(t, p, c.topic, c.key, "first")
				m := rocketmq.Message{Topic: c.topic, ShardingKey: c.key, Body: randomBody(mib)}
				accepted := tr.acceptedWhileFrozen(n, func() {
					p.SendAsync(t.Context(), new(m), func(_ rocketmq.SendResult, err error) { assert.NoError(t, err) })
				})
				require.Positive(t, accepted)
				require.Less(t, accepted, 4, "each counts with 512 bytes more")
				require.NoError(t, p.Flush(t.Context()))
				require.Equal(t, 1+n, len(tr.Messages(c.topic)))
			})
		})
	}
}

func TestLargeOnewaySendsDoNotPileUp(t *testing.T) {
	overBothTransports(t, func(t *testing.T, tr transport) {
		p := newProducer(t, tr.client(t))
		send(t, p, "plain", "", "first")
		m := &rocketmq.Message{Topic: "plain", Body: randomBody(mib)}
		accepted := tr.acceptedWhileFrozen(24, func() { assert.NoError(t, p.SendOneway(t.Context(), m)) })
		require.Positive(t, accepted)
		require.LessOrEqual(t, accepted, 8)
		require.NoError(t, p.Flush(t.Context()))
	})
}

func TestRequestAboveMaxFrameIsNotSent(t *testing.T) {
	overBothTransports(t, func(t *testing.T, tr transport) {
		p := newProducer(t, tr.client(t, rocketmq.WithMaxFrame(mib)))
		m := &rocketmq.Message{Topic: "plain", Body: randomBody(mib)}
		_, err := p.Send(t.Context(), m)
		require.ErrorIs(t, err, rocketmq.ErrTooLarge)
		require.ErrorIs(t, p.SendOneway(t.Context(), m), rocketmq.ErrTooLarge)
		m.Body = m.Body[:mib-4096]
		_, err = p.Send(t.Context(), m)
		require.NoError(t, err)
		require.Equal(t, 1, len(tr.Messages("plain")))
	})
}

// While its handlers hang, a consumer holds no more than its limit and one response.
func TestConsumersKeepTheirLimitsOfBytes(t *testing.T) {
	type member interface {
		testbroker.Runner
		Health() consumer.Health
		Pause(topic string) error
		Resume(topic string) error
	}
	kinds := map[string]func(c *rocketmq.Client, s consumer.HandlerOption) (member, error){
		"Push": func(c *rocketmq.Client, s consumer.HandlerOption) (member, error) {
			return consumer.NewPush(c, "g", s)
		},
		"Ordered": func(c *rocketmq.Client, s consumer.HandlerOption) (member, error) {
			return consumer.NewOrdered(c, "fifo", s)
		},
		"Pop": func(c *rocketmq.Client, s consumer.HandlerOption) (member, error) {
			return consumer.NewPop(c, "g", s)
		},
	}
	const n, queues = 48, 4
	limits := map[string]struct {
		client       rocketmq.Option
		subscription consumer.SubscribeOption
		most         int
	}{
		"WithCacheLimit": {client: rocketmq.WithCacheLimit(8 * mib), most: 9},
		"CacheBytes":     {subscription: consumer.CacheBytes(2 * mib), most: 3 * queues},
	}
	for kind, newMember := range kinds {
		for name, limit := range limits {
			t.Run(kind+"/"+name, func(t *testing.T) {
				overBothTransports(t, func(t *testing.T, tr transport) {
					release := make(chan struct{})
					var handled atomic.Int32
					handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
						<-release
						handled.Add(1)
						return nil
					})
					resume := sync.OnceFunc(func() { close(release) })
					defer resume()
					c, err := newMember(tr.client(t, limit.client), consumer.Subscribe("plain", selector.All(), handler, limit.subscription))
					require.NoError(t, err)
					tr.Run(t, c)
					require.NoError(t, c.Pause("plain")) // so that it finds a backlog
					time.Sleep(10 * time.Second)
					send(t, newProducer(t, tr.Client(t)), "plain", "", slices.Repeat([]string{string(randomBody(mib))}, n)...)
					require.NoError(t, c.Resume("plain"))
					time.Sleep(3 * time.Second)
					cached := cachedBy(c.Health())
					require.Positive(t, cached)
					require.LessOrEqual(t, cached, limit.most)
					resume()
					time.Sleep(20 * time.Second)
					require.EqualValues(t, n, handled.Load())
				})
			})
		}
	}
}

func TestStreamsKeepTheCacheLimit(t *testing.T) {
	overBothTransports(t, func(t *testing.T, tr transport) {
		const n = 24
		release := make(chan struct{})
		resume := sync.OnceFunc(func() { close(release) })
		defer resume()
		got := new(seen)
		hang := func(context.Context, *rocketmq.MessageView) error {
			<-release
			return nil
		}
		c := tr.client(t, rocketmq.WithCacheLimit(8*mib))
		s, err := consumer.NewStreams(c, "gateways", got.subscribe("chats", hang))
		require.NoError(t, err)
		tr.Run(t, s)
		p := newProducer(t, c)
		var names []string
		for i := range n {
			names = append(names, strconv.Itoa(i))
			sendLite(t, p, names[i], string(randomBody(mib)))
		}
		require.NoError(t, s.FollowFrom(limited(t), rocketmq.Earliest(), names...))
		time.Sleep(3 * time.Second)
		cached := cachedBy(s.Health())
		require.Positive(t, cached)
		require.LessOrEqual(t, cached, 9)
		resume()
		got.await(t, n)
	})
}

func cachedBy(h consumer.Health) (messages int) {
	for _, q := range h.Queues {
		messages += q.Cached
	}
	return messages
}
