package grpcmq_test

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// newProxy starts two brokers behind the stand-in for Apache's proxy, with a topic of each type.
func newProxy(t *testing.T, opts ...testbroker.Option) *testbroker.Cluster {
	return testbroker.New(t, slices.Concat([]testbroker.Option{
		testbroker.Proxy(), testbroker.Brokers(2), testbroker.GRPCPoll(100 * time.Millisecond), testbroker.OrderedGroup("fifo"),
		testbroker.TypedTopic("plain", 2, testbroker.TypeNormal), testbroker.TypedTopic("keyed", 2, testbroker.TypeFIFO),
		testbroker.TypedTopic("later", 2, testbroker.TypeDelay), testbroker.TypedTopic("txn", 2, testbroker.TypeTransaction),
		testbroker.TypedTopic("mixed", 2, testbroker.TypeMixed),
	}, opts)...)
}

// warningsTo makes a client write its warnings and errors to log.
func warningsTo(log *logtest.Log) rocketmq.Option {
	return rocketmq.WithLogger(log.Logger(slog.LevelWarn))
}

// connect returns a client with grpcmq.Enable for an address.
func connect(t *testing.T, addr string, opts ...rocketmq.Option) *rocketmq.Client {
	log := new(logtest.Log)
	c, err := rocketmq.NewClient(slices.Concat([]rocketmq.Option{rocketmq.WithNameServers(addr), grpcmq.Enable(), warningsTo(log)}, opts)...)
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := c.Close(context.Background()); err != nil || t.Failed() {
			t.Errorf("close: %v\n%s", err, log)
		}
	})
	return c
}

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func newProducer(t *testing.T, c *rocketmq.Client, opts ...producer.Option) *producer.Producer {
	p, err := producer.New(c, opts...)
	require.NoError(t, err)
	return p
}

func send(t *testing.T, p *producer.Producer, topic, key string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, ShardingKey: key, Body: []byte(body)})
		require.NoError(t, err)
	}
}

func newSimple(t *testing.T, c *rocketmq.Client, group, topic string, opts ...consumer.SimpleOption) *consumer.Simple {
	s, err := consumer.NewSimple(c, group, append(opts, consumer.FromTopic(topic, selector.Expr{}))...)
	require.NoError(t, err)
	return s
}

// receive returns the next n messages.
func receive(t *testing.T, s *consumer.Simple, n int) (all []*consumer.Received) {
	t.Helper()
	for ctx := limited(t); len(all) < n; {
		got, err := s.Receive(ctx, n-len(all), time.Minute)
		require.NoError(t, err)
		all = append(all, got...)
	}
	return all
}

// seen collects what a handler gets.
type seen struct {
	mu  sync.Mutex
	all []*rocketmq.MessageView
}

// subscribe calls f, which may be nil, and keeps the messages that it does not fail.
func (s *seen) subscribe(topic string, f func(context.Context, *rocketmq.MessageView) error, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return consumer.Subscribe(topic, selector.Expr{}, consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		if f != nil {
			if err := f(ctx, m); err != nil {
				return err
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all = append(s.all, m)
		return nil
	}), opts...)
}

// await returns the bodies of at least n messages, by sharding key.
func (s *seen) await(t *testing.T, n int) map[string][]string {
	t.Helper()
	eventually.Require(t, "the messages have arrived", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.all) >= n
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	return byKey(s.all)
}

func byKey(all []*rocketmq.MessageView) map[string][]string {
	bodies := make(map[string][]string)
	for _, m := range all {
		bodies[m.ShardingKey] = append(bodies[m.ShardingKey], string(m.Body))
	}
	return bodies
}

type runner interface {
	Run(context.Context) error
	Ready(context.Context) error
	Close(context.Context) error
}

// start runs a consumer until the test ends, and returns the error of Ready.
func start(t *testing.T, r runner) error {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = r.Run(context.Background()) // Ready or Close returns it
	}()
	t.Cleanup(func() {
		require.NoError(t, r.Close(context.Background()))
		<-ended
	})
	return r.Ready(limited(t))
}
