package consumer_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Seek returns if the consumer is closed while it asks for the offset.
func TestSeekReturnsWhenConsumerIsClosed(t *testing.T) {
	b := newFake(t)
	b.topic("T", 1)
	l := newLite(t, b.client(), fromT, strictLatest)
	require.NoError(t, l.Ready(t.Context()))
	asked, closed := make(chan struct{}), make(chan error, 1)
	b.on(wire.ReqGetMaxOffset, func(r *remoting.Request) bool {
		close(asked)
		reply := r.Replier()
		go func() {
			closed <- l.Close(context.Background())
			reply.Reply(wire.RespSuccess, "", &wire.OffsetResponse{}, nil)
		}()
		return true
	})
	result := make(chan error, 1)
	go func() { result <- l.Seek(t.Context(), queueT(0), rocketmq.Latest()) }()
	<-asked
	select {
	case err := <-result:
		require.ErrorIs(t, err, rocketmq.ErrClosed)
	case <-time.After(eventTimeout):
		t.Fatal("Seek has not returned")
	}
	require.NoError(t, <-closed)
}

// Seek waits for the first rebalance, but no longer than its context and the consumer last.
func TestSeekStopsWaitingForItsQueue(t *testing.T) {
	for name, want := range map[string]error{"cancel": context.Canceled, "close": rocketmq.ErrClosed} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.on(wire.ReqGetConsumerListByGroup, reject)
				l := newLite(t, b.client(), fromT, earliest)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				result := make(chan error, 1)
				go func() { result <- l.Seek(ctx, queueT(0), rocketmq.Latest()) }()
				synctest.Wait()
				require.Empty(t, result)
				if name == "close" {
					require.NoError(t, l.Close(t.Context()))
				} else {
					cancel()
				}
				require.ErrorIs(t, <-result, want)
			})
		})
	}
}

// blockingCall is a method that may block.
type blockingCall struct {
	name   string
	call   func(ctx context.Context) error
	events bool // waits for messages or queues, not for a response
}

// ignoreRequests makes the fake drop all requests without an answer.
func (f *fake) ignoreRequests() {
	for _, code := range []int32{
		wire.ReqGetRouteInfoByTopic, wire.ReqHeartBeat, wire.ReqGetConsumerListByGroup, wire.ReqPullMessage, wire.ReqQueryConsumerOffset,
		wire.ReqUpdateConsumerOffset, wire.ReqGetMaxOffset, wire.ReqGetMinOffset, wire.ReqSearchOffsetByTimestamp, wire.ReqUnregisterClient,
		wire.ReqPopMessage, wire.ReqNotification, wire.ReqAckMessage, wire.ReqBatchAckMessage, wire.ReqChangeMessageInvisibletime,
		wire.ReqLockBatchMQ, wire.ReqUnlockBatchMQ,
	} {
		f.on(code, func(r *remoting.Request) bool { r.Drop(); return true })
	}
}

// Every method with a context returns when the context ends or the consumer is closed.
// Unless the method waits for messages or queues, it also returns when the broker does
// not respond.
func TestMethodsReturn(t *testing.T) {
	type object struct {
		name string
		make func(t *testing.T, b *fake) (calls []blockingCall, end func(ctx context.Context) error)
	}
	lite := func(t *testing.T, b *fake, opts ...consumer.LitePullOption) (*consumer.LitePull, []blockingCall) {
		l := newLite(t, b.client(), append(opts, earliest, consumer.WithManualCommit())...)
		return l, []blockingCall{
			{"Ready", l.Ready, true},
			{"Poll", func(ctx context.Context) error { _, err := l.Poll(ctx); return err }, true},
			{"Messages", func(ctx context.Context) (last error) {
				for _, err := range l.Messages(ctx) {
					last = err
				}
				return last
			}, true},
			{"Commit", func(ctx context.Context) error { return l.Commit(ctx) }, false},
			{"Committed", func(ctx context.Context) error { _, _, err := l.Committed(ctx, queueT(0)); return err }, false},
			{"Seek", func(ctx context.Context) error { return l.Seek(ctx, queueT(0), rocketmq.Latest()) }, false},
			{"Close", l.Close, false},
		}
	}
	opened := func(opts ...consumer.LitePullOption) func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
		return func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
			b.put("T", 0, "one")
			l, calls := lite(t, b, opts...)
			_, err := l.Poll(context.Background()) // otherwise there is nothing to commit
			require.NoError(t, err)
			return calls[1:], l.Close
		}
	}
	for _, o := range []object{
		{"lite pull", opened(fromT)},
		{"lite pull of given queues", opened(consumer.FromQueues(queueT(0)))},
		{"lite pull not opened", func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
			l, calls := lite(t, b, fromT)
			for i := range calls {
				calls[i].events = false // connects first, and returns an error if that fails
			}
			return calls, l.Close
		}},
		{"pull", func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
			p, err := consumer.NewPull(b.client(), "G")
			require.NoError(t, err)
			_, _, err = p.Range(context.Background(), queueT(0))
			require.NoError(t, err)
			return []blockingCall{
				{"Pull", func(ctx context.Context) error {
					_, err := p.Pull(ctx, consumer.Request{Queue: queueT(0), Wait: time.Second})
					return err
				}, false},
				{"Range", func(ctx context.Context) error { _, _, err := p.Range(ctx, queueT(0)); return err }, false},
				{"SearchOffset", func(ctx context.Context) error { _, err := p.SearchOffset(ctx, queueT(0), time.Now()); return err }, false},
				{"Committed", func(ctx context.Context) error { _, _, err := p.Committed(ctx, queueT(0)); return err }, false},
				{"Commit", func(ctx context.Context) error { return p.Commit(ctx, queueT(0), 1) }, false},
			}, nil
		}},
		{"push", func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
			c := start(t, newPush(t, b.client(), subscribeT(ignore)))
			return []blockingCall{{"Close", c.Close, false}}, c.Close
		}},
		{"ordered", func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
			p, err := consumer.NewOrdered(b.client(), "G", subscribeT(ignore))
			require.NoError(t, err)
			c := start(t, p)
			return []blockingCall{{"Close", c.Close, false}}, c.Close
		}},
		{"simple", func(t *testing.T, b *fake) ([]blockingCall, func(context.Context) error) {
			newFakePop(b)
			b.put("T", 0, "one")
			s, err := consumer.NewSimple(b.client(), "G", earliest, fromT)
			require.NoError(t, err)
			got := receive(t, s, 1, time.Minute)
			return []blockingCall{
				{"Receive", func(ctx context.Context) error { _, err := s.Receive(ctx, 1, time.Minute); return err }, true},
				{"Ack", got[0].Ack, false},
				{"AckAll", func(ctx context.Context) error { return s.AckAll(ctx, got...) }, false},
				{"Extend", func(ctx context.Context) error { return got[0].Extend(ctx, time.Minute) }, false},
				{"Close", s.Close, false},
			}, s.Close
		}},
	} {
		// The number of methods is known only after the object is created.
		count := 1
		for i := 0; i < count; i++ {
			for _, event := range []string{"context ends", "closed", "broker gone"} {
				bubble(t, func(t *testing.T, b *fake) {
					b.topic("T", 1)
					calls, end := o.make(t, b)
					count = len(calls)
					c := calls[i]
					if event == "closed" && (end == nil || c.name == "Close") || event == "broker gone" && c.events {
						return
					}
					b.ignoreRequests()
					ctx, cancel := context.WithCancel(context.Background())
					defer cancel()
					result := make(chan error, 1)
					go func() { result <- c.call(ctx) }()
					synctest.Sleep(100 * time.Millisecond)
					// Requests have timeouts of a few seconds, including those of
					// Close.
					limit := 10 * time.Second
					switch event {
					case "context ends":
						cancel()
						if c.name != "Close" {
							limit = 600 * time.Millisecond
						}
					case "broker gone":
						if c.name == "Close" { // it waits for the broker, to commit
							limit += 30 * time.Second
						}
					case "closed":
						go func() { _ = end(context.Background()) }()
					}
					select {
					case <-result:
					case <-time.After(limit):
						t.Errorf("%s: %s: %s: it has not returned within %s", o.name, c.name, event, limit)
					}
				})
			}
		}
	}
}

// closer is a consumer of any kind.
type closer interface {
	Close(ctx context.Context) error
}

// A second Close waits for the first one, but no longer than its own context allows.
func TestSecondCloseHasItsOwnContext(t *testing.T) {
	for name, open := range map[string]func(t *testing.T, b *fake) closer{
		"lite pull": func(t *testing.T, b *fake) closer {
			l := newLite(t, b.client(), fromT)
			require.NoError(t, l.Ready(context.Background()))
			return l
		},
		"simple": func(t *testing.T, b *fake) closer {
			newFakePop(b)
			b.put("T", 0, "one")
			s, err := consumer.NewSimple(b.client(), "G", earliest, fromT)
			require.NoError(t, err)
			receive(t, s, 1, time.Minute)
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				c := open(t, b)
				b.ignoreRequests()
				first := make(chan error, 1)
				go func() { first <- c.Close(context.Background()) }()
				synctest.Wait()
				began := time.Now()
				require.ErrorIs(t, c.Close(within(t, 200*time.Millisecond)), context.DeadlineExceeded)
				require.Less(t, time.Since(began), time.Second)
				require.Equal(t, <-first, c.Close(context.Background()), "later calls return the same")
			})
		})
	}
}
