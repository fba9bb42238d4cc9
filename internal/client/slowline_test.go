package client_test

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// line is a network path with a rate in bytes a second, and a delay in each direction.
type line struct {
	rate, buffer int // it takes buffer bytes from the sender at once
	delay        time.Duration
	// A tunnel takes nothing more from the client until its full buffer is empty, as TCP does when it
	// reopens a large window. It delivers that client's bytes only every tick, except at first.
	tunnel bool
	tick   time.Duration
}

// to returns a dialer that reaches the given servers over the line.
func (l line) to(b *testbroker.Cluster, addrs ...string) rocketmq.Option {
	return rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		server, err := b.Dial(ctx, network, addr)
		if err != nil || !slices.Contains(addrs, addr) {
			return server, err
		}
		near, far := net.Pipe()
		c := &lineConn{Conn: near, server: server, closed: make(chan struct{})}
		c.carry(l, server, far)
		c.carry(line{rate: l.rate, buffer: l.buffer, delay: l.delay}, far, server)
		return c, nil
	})
}

type lineConn struct {
	net.Conn
	server net.Conn
	once   sync.Once
	closed chan struct{}
}

func (c *lineConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	_ = c.server.Close()
	return c.Conn.Close()
}

func (c *lineConn) carry(l line, dst, src net.Conn) {
	const size = 1024
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, max(l.buffer/size, 16))
	go func() {
		defer close(packets)
		for free, total := time.Now(), 0; ; {
			data := make([]byte, size)
			n, err := src.Read(data)
			if err != nil {
				return
			}
			free = time.Now().Add(max(time.Until(free), 0) + time.Duration(n)*time.Second/time.Duration(l.rate))
			due := free.Add(l.delay)
			if total += n; total > 256<<10 {
				due = due.Add(l.tick / 2).Round(l.tick)
			}
			packets <- packet{data[:n], due}
			if l.tunnel && len(packets) == cap(packets) {
				select {
				case <-time.After(time.Until(free)):
				case <-c.closed:
				}
			}
		}
	}()
	go func() {
		defer dst.Close()
		for p := range packets {
			select {
			case <-time.After(time.Until(p.due)):
				_, _ = dst.Write(p.data)
			case <-c.closed:
			}
		}
	}()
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
		"small buffers":          {rate: 64 << 10, buffer: 64 << 10},
		"a relay that takes all": {rate: 64 << 10, buffer: 8 << 20},
		"a tunnel":               {rate: 64 << 10, buffer: 2 << 20, tunnel: true},
		"a tunnel with pauses":   {rate: 64 << 10, buffer: 2 << 20, tunnel: true, tick: 1500 * time.Millisecond},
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
		cl := b.Client(t, line{rate: 64 << 10, buffer: 8 << 20}.to(b, b.Addr("broker-a")))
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
			cl := b.Client(t, line{rate: 64 << 10}.to(b, b.Addr("broker-a")))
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
			cl := b.Client(t, line{rate: 64 << 10}.to(b, b.Addr("broker-a")))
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
			cl := b.Client(t, line{rate: 1 << 30, delay: c.answer / 2}.to(b, b.NameServers()...))
			sendOne(t, newProducer(t, cl, c.opts...), []byte("m"))
			require.NoError(t, cl.Ping(within(t, 30*time.Second)))
		}, testbroker.NameServers(3))
	}
}

func TestLastAttemptHasTheRestOfTheTimeout(t *testing.T) {
	simulate(t, "far broker", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t, line{rate: 1 << 30, delay: time.Second}.to(b, b.Addr("broker-a")))
		sendOne(t, newProducer(t, cl, producer.WithTimeout(time.Minute)), []byte("m"))
	})
}

func TestRequestTimeoutAppliesToConsumers(t *testing.T) {
	simulate(t, "Ordered", func(t *testing.T, b *testbroker.Cluster) {
		sendOne(t, newProducer(t, b.Client(t)), []byte("m"))
		cl := b.Client(t, line{rate: 1 << 30, delay: 2 * time.Second}.to(b, b.Addr("broker-a")), rocketmq.WithRequestTimeout(20*time.Second))
		c, err := consumer.NewOrdered(cl, "G", handleT, fromEarliest)
		require.NoError(t, err)
		ended := make(chan error)
		go func() { ended <- c.Run(t.Context()) }()
		require.NoError(t, b.WaitConsumed(within(t, 5*time.Minute), "G", "T", 1))
		require.NoError(t, c.Close(t.Context()))
		require.NoError(t, <-ended)
	})
}

// halfOpen is a connection whose bytes get lost once dead is set, as behind a NAT that has forgotten it.
type halfOpen struct {
	net.Conn
	dead atomic.Bool
}

func (c *halfOpen) Write(b []byte) (int, error) {
	if c.dead.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestLargeMessagesDoNotHideAnOutage(t *testing.T) {
	slow.Test(t)
	large := &rocketmq.Message{Topic: "T", Body: incompressible(1 << 20)}
	simulate(t, "half-open connection", func(t *testing.T, b *testbroker.Cluster) {
		var first atomic.Pointer[halfOpen]
		p := newProducer(t, b.Client(t, rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := b.Dial(ctx, network, addr)
			if err == nil && addr == b.Addr("broker-a") && first.CompareAndSwap(nil, &halfOpen{Conn: c}) {
				return first.Load(), nil
			}
			return c, err
		})))
		sendOne(t, p, large.Body)
		first.Load().dead.Store(true)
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
