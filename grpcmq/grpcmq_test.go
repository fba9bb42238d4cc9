package grpcmq_test

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// overGRPC sends a message, and reports whether it went over gRPC.
func overGRPC(t *testing.T, c *rocketmq.Client, topic string) bool {
	t.Helper()
	res, err := newProducer(t, c).Send(t.Context(), &rocketmq.Message{Topic: topic, Body: []byte("x")})
	require.NoError(t, err)
	return res.Queue.ID < 0
}

func TestPortDecidesTheProtocol(t *testing.T) {
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			var opts []testbroker.Option
			if secure {
				opts = append(opts, testbroker.TLS())
			}
			proxied, direct := newProxy(t, opts...), testbroker.New(t, append(opts, testbroker.Topic("plain", 2))...)
			for _, c := range []struct {
				cluster *testbroker.Cluster
				addr    string
				option  rocketmq.Option
				grpc    bool
			}{
				{proxied, proxied.Endpoints(), nil, true},
				{proxied, proxied.NameServers()[0], nil, false},
				{proxied, proxied.NameServers()[0], grpcmq.Only(), true},
				{direct, direct.Endpoints(), nil, true},
				{direct, direct.NameServers()[0], nil, false},
			} {
				opts := []rocketmq.Option{c.option}
				if secure {
					opts = append(opts, rocketmq.WithTLS(c.cluster.TLSConfig()))
				}
				client := connect(t, c.addr, opts...)
				require.NoError(t, client.Ping(t.Context()))
				require.Equal(t, c.grpc, overGRPC(t, client, "plain"))
				require.NoError(t, receive(t, newSimple(t, client, "g", "plain"), 1)[0].Ack(t.Context()))
				require.NoError(t, client.Close(t.Context()))
			}
		})
	}
}

func TestFailureDecidesNothing(t *testing.T) {
	cluster := newProxy(t)
	var dials atomic.Int32
	c := connect(t, cluster.NameServers()[0], rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if dials.Add(1) > 1 {
			return cluster.Dial(ctx, network, addr)
		}
		near, far := net.Pipe() // a balancer without a proxy behind it
		return near, far.Close()
	}))
	require.ErrorIs(t, c.Ping(t.Context()), rocketmq.ErrNameServer)
	require.False(t, overGRPC(t, c, "plain"))
}

func TestPortMapping(t *testing.T) {
	cluster := newProxy(t, testbroker.MappedProxy("proxy.invalid:8080"))
	c := connect(t, cluster.Endpoints())
	require.True(t, overGRPC(t, c, "plain"))
	receive(t, newSimple(t, c, "g", "plain"), 1)
}

func TestCredentialsAndNamespace(t *testing.T) {
	user := testbroker.User{Name: "shop", Password: "secret", Allow: map[string]string{"Topic:eu%orders": "Pub,Sub", "Group:eu%g": "Sub"}}
	cluster := newProxy(t, testbroker.Users(user), testbroker.TypedTopic("eu%orders", 1, testbroker.TypeTransaction))
	c := connect(t, cluster.Endpoints(), user.Credentials(), rocketmq.WithNamespace("eu"))
	p, _ := newTxn(t, c, "shop", txn.Commit)
	_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")}, answer(txn.Commit))
	require.NoError(t, err)
	require.Equal(t, "orders", receive(t, newSimple(t, c, "g", "orders"), 1)[0].Topic)

	_, err = newSimple(t, c, "other", "orders").Receive(limited(t), 1, time.Minute)
	require.ErrorIs(t, err, rocketmq.ErrNoPermission)
	wrong := connect(t, cluster.Endpoints(), rocketmq.WithCredentials(rocketmq.StaticCredentials("shop", "guess")))
	_, err = newProducer(t, wrong).Send(t.Context(), &rocketmq.Message{Topic: "plain", Body: []byte("x")})
	require.ErrorIs(t, err, rocketmq.ErrUnauthorized)
}

func TestPopsContinueAtTheCommitsOfPulls(t *testing.T) {
	c := connect(t, newProxy(t, knob.ApachePOP()).NameServers()[0])
	send(t, newProducer(t, c), "plain", "", numbers(40)...)
	began := make(chan struct{}, 40)
	push, err := consumer.NewPush(c, "g", new(seen).subscribe("plain", func(ctx context.Context, _ *rocketmq.MessageView) error {
		began <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	ended := make(chan error)
	go func() { ended <- push.Run(t.Context()) }()
	<-began
	over, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	require.Error(t, push.Close(over))
	<-ended
	receive(t, newSimple(t, c, "g", "plain", consumer.StartFrom(rocketmq.Earliest())), 40)
}

func TestBothProtocolsSideBySide(t *testing.T) {
	cluster := newProxy(t, knob.ApachePOP())
	c := connect(t, cluster.NameServers()[0])
	send(t, newProducer(t, c), "plain", "", numbers(10)...)
	cluster.EvictFromMemory() // a poll would begin at the end
	earliest := consumer.StartFrom(rocketmq.Earliest())
	var popped, pulled seen
	pop, err := consumer.NewPop(c, "pops", earliest, popped.subscribe("plain", nil))
	require.NoError(t, err)
	require.NoError(t, start(t, pop))
	push, err := consumer.NewPush(c, "pulls", earliest, consumer.Broadcast(consumer.MemoryOffsets()), pulled.subscribe("plain", nil))
	require.NoError(t, err)
	require.NoError(t, start(t, push))
	require.ElementsMatch(t, numbers(10), popped.await(t, 10)[""])
	require.ElementsMatch(t, numbers(10), pulled.await(t, 10)[""])
	receive(t, newSimple(t, c, "simple", "plain", earliest), 10)
}

func TestErrorsWithoutTheOptionNameIt(t *testing.T) {
	cluster := newProxy(t)
	_, err := newSimple(t, cluster.Client(t), "g", "plain").Receive(limited(t), 1, time.Minute)
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	require.ErrorContains(t, err, "grpcmq.Enable")

	c, err := rocketmq.NewClient(rocketmq.WithNameServers(cluster.Endpoints()))
	require.NoError(t, err)
	defer c.Close(t.Context())
	require.ErrorContains(t, c.Ping(t.Context()), "grpcmq.Enable")
}

func TestWhatGRPCLacks(t *testing.T) {
	cluster := newProxy(t)
	m, earliest := &rocketmq.Message{Topic: "keyed", ShardingKey: "k", Body: []byte("x")}, consumer.StartFrom(rocketmq.Earliest())
	q := rocketmq.Queue{Topic: "keyed", Broker: "broker-a"}
	// Each case returns the error of its constructor, or a function that uses what it has made.
	type use func(context.Context) error
	sends := func(opts ...producer.Option) func(*rocketmq.Client) (use, error) {
		return func(c *rocketmq.Client) (use, error) {
			p, err := producer.New(c, opts...)
			return func(ctx context.Context) error { _, err := p.Send(ctx, m); return err }, err
		}
	}
	pushes := func(o consumer.PushOption) func(*rocketmq.Client) (use, error) {
		return func(c *rocketmq.Client) (use, error) {
			p, err := consumer.NewPush(c, "g", o, new(seen).subscribe("keyed", nil))
			return func(ctx context.Context) error { return p.Run(ctx) }, err
		}
	}
	for name, create := range map[string]func(*rocketmq.Client) (use, error){
		"selector":  sends(producer.WithSelector(selector.Hash())),
		"start":     pushes(earliest),
		"broadcast": pushes(consumer.Broadcast(consumer.MemoryOffsets())),
		"strategy":  pushes(consumer.WithStrategy(rebalance.Averagely())),
		"simple": func(c *rocketmq.Client) (use, error) {
			s, err := consumer.NewSimple(c, "g", earliest, consumer.FromTopic("keyed", selector.Expr{}))
			return func(ctx context.Context) error { _, err := s.Receive(ctx, 1, time.Minute); return err }, err
		},
		"lite pull": func(c *rocketmq.Client) (use, error) {
			l, err := consumer.NewLitePull(c, "g", consumer.FromTopic("keyed", selector.Expr{}))
			return func(ctx context.Context) error { _, err := l.Poll(ctx); return err }, err
		},
		"pull": func(c *rocketmq.Client) (use, error) {
			p, err := consumer.NewPull(c, "g")
			return func(ctx context.Context) error { _, err := p.Pull(ctx, consumer.Request{Queue: q}); return err }, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := create(connect(t, cluster.Endpoints(), grpcmq.Only()))
			require.ErrorIs(t, err, rocketmq.ErrUnsupported)
			use, err := create(connect(t, cluster.Endpoints()))
			require.NoError(t, err)
			err = use(limited(t))
			require.ErrorIs(t, err, rocketmq.ErrUnsupported)
			require.ErrorContains(t, err, "name servers")
		})
	}

	c := connect(t, cluster.Endpoints())
	p := newProducer(t, c)
	_, err := p.Send(t.Context(), m, producer.To(q))
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	_, err = p.Request(t.Context(), m)
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	_, err = admin.New(c).Topics(t.Context())
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	require.Empty(t, cluster.Messages("keyed"))
}

func TestAskingForTheProtocolCausesNoWarning(t *testing.T) {
	var log logtest.Log
	cluster := testbroker.New(t, testbroker.Topic("plain", 1), testbroker.Logger(log.Logger(slog.LevelInfo)))
	require.True(t, overGRPC(t, connect(t, cluster.Endpoints()), "plain"))
	log.Await(t, time.Minute, `level=INFO msg="refused another protocol at the gRPC port"`)
	require.NotContains(t, log.String(), "level=WARN")
}
