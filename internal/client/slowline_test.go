package client_test

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// line is the path from a client. The path back has the same rate, buffer and delay.
type line faultnet.Path

// to returns a dialer that reaches the given servers over the line.
func (l line) to(b *testbroker.Cluster, addrs ...string) rocketmq.Option {
	return rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		server, err := b.Dial(ctx, network, addr)
		if err != nil || !slices.Contains(addrs, addr) {
			return server, err
		}
		open, cancel := context.WithCancel(context.Background())
		back := faultnet.Path{Rate: l.Rate, Buffer: l.Buffer, Delay: l.Delay}
		return lineConn{faultnet.Connect(open, server, faultnet.Path(l), back), server, cancel}, nil
	})
}

// lineConn loses what is in flight when it is closed.
type lineConn struct {
	net.Conn
	server net.Conn
	cancel func()
}

func (c lineConn) Close() error {
	c.cancel()
	_ = c.server.Close()
	return c.Conn.Close()
}

var fromEarliest = consumer.StartFrom(rocketmq.Earliest())

var handleT = consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil }))

func incompressible(size int) []byte {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	return body
}

// simulate runs f with a cluster that has the topic T with one queue, in virtual time.
func simulate(t *testing.T, name string, f func(t *testing.T, b *testbroker.Cluster), opts ...testbroker.Option) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...))
		})
	})
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func newProducer(t *testing.T, cl *rocketmq.Client, opts ...producer.Option) *producer.Producer {
	p, err := producer.New(cl, opts...)
	require.NoError(t, err)
	return p
}

func sendOne(t *testing.T, p *producer.Producer, body []byte) rocketmq.SendResult {
	res, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: body})
	require.NoError(t, err)
	return res
}

func TestSendOverASlowLine(t *testing.T) {
	slow.Test(t)
	for name, l := range map[string]line{
		"small buffers":          {Rate: 64 << 10, Buffer: 64 << 10},
		"a relay that takes all": {Rate: 64 << 10, Buffer: 8 << 20},
		"a tunnel":               {Rate: 64 << 10, Buffer: 2 << 20, Tunnel: true},
		"a tunnel with pauses":   {Rate: 64 << 10, Buffer: 2 << 20, Tunnel: true, Tick: 1500 * time.Millisecond},
	} {
		slow := func(t *testing.T, b *testbroker.Cluster) *producer.Producer {
			cl := b.Client(t, l.to(b, b.Addr("broker-a")))
			return newProducer(t, cl, producer.WithTimeout(3*time.Minute))
		}
		simulate(t, name+"/one large", func(t *testing.T, b *testbroker.Cluster) {
			sendOne(t, slow(t, b), incompressible(3<<20))
			require.Len(t, b.Messages("T"), 1)
		})
		simulate(t, name+"/one-way", func(t *testing.T, b *testbroker.Cluster) {
			p := slow(t, b)
			for range 3 {
				require.NoError(t, p.SendOneway(t.Context(), &rocketmq.Message{Topic: "T", Body: incompressible(2 << 20)}))
			}
			time.Sleep(3 * time.Minute)
			require.Equal(t, 3, len(b.Messages("T")))
		})
		for kind, size := range map[string]int{"several large": 1 << 20, "many small": 4000} {
			simulate(t, name+"/"+kind, func(t *testing.T, b *testbroker.Cluster) {
				p, n := slow(t, b), 3<<20/size
				errs := make(chan error, n)
				for range n {
					p.SendAsync(t.Context(), &rocketmq.Message{Topic: "T", Body: incompressible(size)}, func(_ rocketmq.SendResult, err error) { errs <- err })
				}
				for range n {
					require.NoError(t, <-errs)
				}
				require.Equal(t, n, len(b.Messages("T")))
			})
		}
	}
}

func TestSlowBrokerAfterASlowLine(t *testing.T) {
	simulate(t, "a heartbeat is answered first", func(t *testing.T, b *testbroker.Cluster) {
		b.On(testbroker.SendMessage).AfterApply().Delay(1500 * time.Millisecond)
		cl := b.Client(t, line{Rate: 64 << 10, Buffer: 8 << 20}.to(b, b.Addr("broker-a")))
		sendOne(t, newProducer(t, cl, producer.WithTimeout(3*time.Minute)), incompressible(3<<20))
		require.Equal(t, 1, len(b.Messages("T")))
	})
}

func TestTimeoutsOfSendsHoldOnASlowLine(t *testing.T) {
	for name, opts := range map[string][]producer.Option{
		"total":   nil,
		"attempt": {producer.WithTimeout(time.Hour), producer.WithAttemptTimeout(3 * time.Second), producer.WithRetries(0)},
	} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			cl := b.Client(t, line{Rate: 64 << 10}.to(b, b.Addr("broker-a")))
			began := time.Now()
			_, err := newProducer(t, cl, opts...).Send(t.Context(), &rocketmq.Message{Topic: "T", Body: incompressible(1 << 20)})
			require.ErrorIs(t, err, rocketmq.ErrTimeout)
			require.Less(t, time.Since(began), 3200*time.Millisecond)
			time.Sleep(time.Minute) // until the line is free for closing
		})
	}
}

func TestReceiveOverASlowLine(t *testing.T) {
	slow.Test(t)
	body := incompressible(3 << 20)
	type receiver func(t *testing.T, b *testbroker.Cluster, cl *rocketmq.Client, q rocketmq.Queue) []byte
	handled := func(start func(*rocketmq.Client, consumer.HandlerOption) (testbroker.Runner, error)) receiver {
		return func(t *testing.T, b *testbroker.Cluster, cl *rocketmq.Client, _ rocketmq.Queue) []byte {
			got := make(chan []byte, 10)
			c, err := start(cl, consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				got <- m.Body
				return nil
			})))
			require.NoError(t, err)
			b.Run(t, c)
			time.Sleep(5 * time.Minute)
			require.Len(t, got, 1)
			return <-got
		}
	}
	for name, receive := range map[string]receiver{
		"Push": handled(func(cl *rocketmq.Client, o consumer.HandlerOption) (testbroker.Runner, error) {
			return consumer.NewPush(cl, "G", o, fromEarliest)
		}),
		"Ordered": handled(func(cl *rocketmq.Client, o consumer.HandlerOption) (testbroker.Runner, error) {
			return consumer.NewOrdered(cl, "G", o, fromEarliest)
		}),
		"Pull": func(t *testing.T, _ *testbroker.Cluster, cl *rocketmq.Client, q rocketmq.Queue) []byte {
			c, err := consumer.NewPull(cl, "G")
			require.NoError(t, err)
			page, err := c.Pull(within(t, time.Minute), consumer.Request{Queue: q})
			require.NoError(t, err)
			return page.Messages[0].Body
		},
		"Simple": func(t *testing.T, _ *testbroker.Cluster, cl *rocketmq.Client, _ rocketmq.Queue) []byte {
			c, err := consumer.NewSimple(cl, "G", consumer.FromTopic("T", selector.All()), fromEarliest)
			require.NoError(t, err)
			got, err := c.Receive(within(t, time.Minute), 1, 5*time.Minute)
			require.NoError(t, err)
			return got[0].Body
		},
		"admin.Read": func(t *testing.T, _ *testbroker.Cluster, cl *rocketmq.Client, _ rocketmq.Queue) (body []byte) {
			for m, err := range admin.New(cl).Read(within(t, time.Minute), "T", admin.Range{}) {
				require.NoError(t, err)
				body = m.Body
			}
			return body
		},
		"admin.MessageByID": func(t *testing.T, b *testbroker.Cluster, cl *rocketmq.Client, _ rocketmq.Queue) []byte {
			m, err := admin.New(cl).MessageByID(within(t, time.Minute), "T", b.Messages("T")[0].OffsetID)
			require.NoError(t, err)
			return m.Body
		},
	} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			res := sendOne(t, newProducer(t, b.Client(t)), body)
			cl := b.Client(t, line{Rate: 64 << 10}.to(b, b.Addr("broker-a")))
			require.True(t, slices.Equal(body, receive(t, b, cl, res.Queue)))
		})
	}
}

func TestSlowNameServers(t *testing.T) {
	for name, c := range map[string]struct {
		answer time.Duration
		opts   []producer.Option
	}{
		"within the defaults":          {answer: 1500 * time.Millisecond},
		"within the timeout of a send": {5 * time.Second, []producer.Option{producer.WithTimeout(30 * time.Second)}},
	} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			cl := b.Client(t, line{Rate: 1 << 30, Delay: c.answer / 2}.to(b, b.NameServers()...))
			sendOne(t, newProducer(t, cl, c.opts...), []byte("m"))
			require.NoError(t, cl.Ping(within(t, 30*time.Second)))
		}, testbroker.NameServers(3))
	}
}

func TestLastAttemptHasTheRestOfTheTimeout(t *testing.T) {
	simulate(t, "far broker", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t, line{Rate: 1 << 30, Delay: time.Second}.to(b, b.Addr("broker-a")))
		sendOne(t, newProducer(t, cl, producer.WithTimeout(time.Minute)), []byte("m"))
	})
}

func TestRequestTimeoutAppliesToConsumers(t *testing.T) {
	simulate(t, "Ordered", func(t *testing.T, b *testbroker.Cluster) {
		sendOne(t, newProducer(t, b.Client(t)), []byte("m"))
		cl := b.Client(t, line{Rate: 1 << 30, Delay: 2 * time.Second}.to(b, b.Addr("broker-a")), rocketmq.WithRequestTimeout(20*time.Second))
		c, err := consumer.NewOrdered(cl, "G", handleT, fromEarliest)
		require.NoError(t, err)
		ended := make(chan error)
		go func() { ended <- c.Run(t.Context()) }()
		require.NoError(t, b.WaitConsumed(within(t, 5*time.Minute), "G", "T", 1))
		require.NoError(t, c.Close(t.Context()))
		require.NoError(t, <-ended)
	})
}

func TestLargeMessagesDoNotHideAnOutage(t *testing.T) {
	slow.Test(t)
	large := &rocketmq.Message{Topic: "T", Body: incompressible(1 << 20)}
	simulate(t, "half-open connection", func(t *testing.T, b *testbroker.Cluster) {
		link := &faultnet.Link{Over: b.Dial, Only: b.Addr("broker-a")}
		p := newProducer(t, b.Client(t, rocketmq.WithDialer(link.Dial)))
		sendOne(t, p, large.Body)
		link.Forget()
		var failed atomic.Int32
		for range 100 {
			p.SendAsync(t.Context(), large, func(_ rocketmq.SendResult, err error) {
				if err != nil {
					failed.Add(1)
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		require.Less(t, failed.Load(), int32(8))
	})
	simulate(t, "frozen broker", func(t *testing.T, b *testbroker.Cluster) {
		p := newProducer(t, b.Client(t), producer.WithTimeout(time.Minute))
		sendOne(t, p, large.Body)
		sendOne(t, p, large.Body)
		b.Freeze("broker-a")
		began := time.Now()
		sendOne(t, p, large.Body)
		sendOne(t, p, large.Body)
		require.Less(t, time.Since(began), 2*time.Second)
		b.Thaw("broker-a")
	}, testbroker.Brokers(2))
}
