package producer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// sendMessages sends messages and returns the error of each.
type sendMessages func(ms []*rocketmq.Message) []error

// inEachBatch runs f in virtual time for each way in which messages come to share a request.
func inEachBatch(t *testing.T, f func(t *testing.T, c *testbroker.Cluster, newProducer func(...rocketmq.Option) sendMessages)) {
	for _, way := range []string{"Send", "SendAsync", "SendAsync with a key", "WithLinger", "WithLinger with a key", "SendBatch"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 2))
				f(t, c, func(opts ...rocketmq.Option) sendMessages {
					var linger producer.Option
					if way == "WithLinger" || way == "WithLinger with a key" {
						linger = producer.WithLinger(10*time.Millisecond, 1<<20)
					}
					p, err := producer.New(c.Client(t, opts...), linger)
					require.NoError(t, err)
					_, err = p.Queues(t.Context(), "orders")
					require.NoError(t, err)
					sendsAndBatches(c).Delay(100 * time.Microsecond)
					return func(ms []*rocketmq.Message) []error { return sendIn(t, way, p, ms) }
				})
			})
		})
	}
}

func sendIn(t *testing.T, way string, p *producer.Producer, ms []*rocketmq.Message) []error {
	errs := make(producer.BatchError, len(ms))
	if way == "SendBatch" {
		if _, err := p.SendBatch(t.Context(), ms); err != nil {
			require.ErrorAs(t, err, &errs)
		}
		return errs
	}
	var wg sync.WaitGroup
	for i, m := range ms {
		switch way {
		case "Send":
			wg.Go(func() { _, errs[i] = p.Send(t.Context(), m) })
			continue
		case "SendAsync with a key", "WithLinger with a key":
			m.ShardingKey = "s"
		}
		wg.Add(1)
		p.SendAsync(t.Context(), m, func(_ rocketmq.SendResult, err error) {
			errs[i] = err
			wg.Done()
		})
	}
	wg.Wait()
	// An application sends again what has only waited behind a failure, so each message gets an outcome of its own.
	var behind []int
	var again []*rocketmq.Message
	for i, err := range errs {
		if errors.Is(err, rocketmq.ErrEarlierFailed) {
			behind, again = append(behind, i), append(again, ms[i])
		}
	}
	if len(again) > 0 {
		for j, err := range sendIn(t, way, p, again) {
			errs[behind[j]] = err
		}
	}
	return errs
}

// countBatches counts the requests with several messages.
func countBatches(c *testbroker.Cluster) *testbroker.Handle {
	return sendsAndBatches(c).Where(func(call *testbroker.Call) bool { return !singly(call) }).Observe(func(*testbroker.Call) {})
}

// Apache's compacted topics take a message without keys in a batch, but nobody can read it.
func TestNoBatchHidesAMissingKey(t *testing.T) {
	inEachBatch(t, func(t *testing.T, c *testbroker.Cluster, newProducer func(...rocketmq.Option) sendMessages) {
		sendsAndBatches(c).Where(func(call *testbroker.Call) bool {
			_, ok := call.Property(wire.PropKeys)
			return singly(call) && !ok
		}).Reply(rocketmq.CodeMessageIllegal, "key is missing")
		send, batches := newProducer(), countBatches(c)
		for _, err := range send(batch(50, func(_ int, m *rocketmq.Message) { m.Keys = nil })) {
			require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
			require.ErrorContains(t, err, "key is missing")
		}
		for range 2 {
			for i, err := range send(batch(100, func(i int, m *rocketmq.Message) { m.Keys = m.Keys[:min(i%10, 1)] })) {
				require.Equal(t, i%10 == 0, err != nil, "message %d: %v", i, err)
			}
		}
		require.Equal(t, make([]error, 100), send(batch(100)))
		require.Len(t, c.Messages("orders"), 280)
		require.Positive(t, batches.Hits())
	})
}

// Apache 4.9 checks the right to a topic for single messages only.
func TestNoBatchHidesAMissingRight(t *testing.T) {
	inEachBatch(t, func(t *testing.T, c *testbroker.Cluster, newProducer func(...rocketmq.Option) sendMessages) {
		var denied atomic.Bool
		sendsAndBatches(c).Where(func(call *testbroker.Call) bool { return denied.Load() && singly(call) }).Reply(rocketmq.CodeNoPermission, "denied")
		send := newProducer(rocketmq.WithCredentials(rocketmq.StaticCredentials("user", "secret")))
		for _, deny := range []bool{true, false, true} {
			denied.Store(deny)
			for i, err := range send(batch(50)) {
				require.Equal(t, deny, err != nil, "message %d: %v", i, err)
			}
			time.Sleep(2 * time.Minute)
		}
		require.Len(t, c.Messages("orders"), 50)
	})
}

func TestBatchesAreDividedToFitTheBroker(t *testing.T) {
	slow.Test(t)
	for name, refusal := range map[string]struct {
		code   rocketmq.Code
		remark string
	}{
		"ours and Apache 4.9": {rocketmq.CodeMessageIllegal, "the limit is 65536"},
		"Apache 5":            {rocketmq.CodeSystemError, "java.lang.RuntimeException: message body size exceeded"},
	} {
		t.Run(name, func(t *testing.T) {
			inEachBatch(t, func(t *testing.T, c *testbroker.Cluster, newProducer func(...rocketmq.Option) sendMessages) {
				refusals := sendsAndBatches(c).Where(func(call *testbroker.Call) bool { return len(call.Body()) > 65536 }).Reply(refusal.code, refusal.remark)
				send, batches := newProducer(), countBatches(c)
				round := func() {
					for _, err := range send(batch(500, func(_ int, m *rocketmq.Message) { m.Body = make([]byte, 300) })) {
						require.NoError(t, err)
					}
				}
				round()
				round()
				refused, shared := refusals.Hits(), batches.Hits()
				round()
				require.Equal(t, refused, refusals.Hits(), "the limit is remembered")
				require.Greater(t, batches.Hits(), shared)
				require.Len(t, c.Messages("orders"), 1500)
			})
		})
	}
}

func TestRefusedMessageOfSendBatch(t *testing.T) {
	for _, key := range []string{"", "k"} {
		inLine(t, func(t *testing.T, l *line) {
			l.b.refusing(func(r *poolRequest) (int32, string) {
				if r.has("bad") {
					return wire.RespMessageIllegal, ""
				}
				return 0, ""
			})
			ms := withKeys(100, key)
			ms[40].Tag = "bad"
			l.sendBatch(ms)
			l.finish()
			for i := range ms {
				require.Equal(t, i == 40 || i > 40 && key != "", l.err(i) != nil, "a key has no gap; message %d: %v", i, l.err(i))
			}
			before := len(l.b.handled())
			require.Less(t, before, 20)
			l.sendBatch(withKeys(100, key))
			require.LessOrEqual(t, len(l.b.handled()), before+2, "the refusal is not taken for a limit of the size")
		})
	}
}

func TestMessagesOfABatchHaveWhatTheBrokerAnswered(t *testing.T) {
	c := newCluster(t)
	c.topic("orders", 1, "b1=b1:0")
	b, p := c.broker("b1:0"), c.producer()
	b.answerBatches(wire.RespSuccess)
	held := b.holdSends()
	go func() {
		(<-held).Reply(wire.RespSuccess, "", &wire.SendResponse{OffsetMsgID: []byte("X"), Region: []byte("north")}, nil)
	}()
	_, err := p.SendBatch(t.Context(), withKeys(3, ""))
	require.NoError(t, err)
	require.Len(t, b.got(), 2)
	for _, m := range b.got() {
		require.Equal(t, []string{"north", "false"}, []string{m.props[wire.PropMsgRegion], m.props[wire.PropTraceOn]})
	}
}

func TestNoSendOvertakesAnAsynchronousOne(t *testing.T) {
	for name, send := range map[string]func(ctx context.Context, p *producer.Producer, m *rocketmq.Message, o []producer.SendOption){
		"Send": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message, o []producer.SendOption) {
			_, _ = p.Send(ctx, m, o...)
		},
		"SendBatch": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message, o []producer.SendOption) {
			_, _ = p.SendBatch(ctx, []*rocketmq.Message{m}, o...)
		},
		"SendOneway": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message, o []producer.SendOption) {
			_ = p.SendOneway(ctx, m, o...)
			time.Sleep(3 * roundTrip) // later sends may overtake it
		},
		"Request": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message, o []producer.SendOption) {
			_, _ = p.Request(ctx, m, o...) // nobody replies
		},
	} {
		for key, opts := range map[string][]producer.SendOption{"k": nil, "": {producer.To(rocketmq.Queue{Broker: "b1"})}} {
			t.Run(fmt.Sprintf("%s, key %q", name, key), func(t *testing.T) {
				inEachLine(t, func(t *testing.T, l *line) {
					const n = 30
					for i := range n {
						m := keyed(key)
						if m.Tag = strconv.Itoa(i); i%5 == 4 {
							send(t.Context(), l.p, m, opts)
						} else {
							l.send(t.Context(), m, opts...)
						}
					}
					require.NoError(t, l.p.Flush(t.Context()))
					require.Len(t, l.b.messages(), n)
					for i, m := range l.b.messages() {
						require.Equal(t, strconv.Itoa(i), m.tag)
					}
				})
			})
		}
	}
}

func TestSendDoesNotWaitForTheLingerOfItsKey(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		_, err := l.p.Send(t.Context(), keyed("key0"))
		require.NoError(t, err)
		start := time.Now()
		l.sendKeys(5, 1)
		res, err := l.p.Send(t.Context(), keyed("key0"))
		require.NoError(t, err)
		require.EqualValues(t, 6, res.Offset)
		require.Equal(t, 2*roundTrip, time.Since(start))
	}, producer.WithLinger(time.Second, 1<<20))
}

func TestCallbackMaySendWithItsKey(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		var errs []error
		for range 10 {
			l.p.SendAsync(t.Context(), keyed("k"), func(rocketmq.SendResult, error) {
				_, err := l.p.Send(t.Context(), &rocketmq.Message{Topic: "orders", ShardingKey: "k", Body: []byte("callback")})
				errs = append(errs, err)
			})
		}
		require.NoError(t, l.p.Flush(t.Context()))
		require.Equal(t, make([]error, 10), errs)
		for i, m := range l.b.messages() {
			require.Equal(t, i >= 10, bytes.Equal(m.body, []byte("callback")))
		}
	})
}

// Concurrent calls have no order among themselves.
func TestSendsOfOneKeyDoNotWaitForEachOther(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.sendKeys(1, 1)
		start := time.Now()
		require.NoError(t, each(100, 100, func() error {
			_, err := l.p.Send(t.Context(), keyed("key0"))
			return err
		}))
		require.Less(t, time.Since(start), 4*roundTrip)
	})
}

func TestWaitForAKeyEndsWithTheContext(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.sendKeys(1, 1)
		ctx, cancel := context.WithTimeout(t.Context(), roundTrip/2)
		defer cancel()
		_, err := l.p.Send(ctx, keyed("key0"))
		require.ErrorIs(t, err, rocketmq.ErrTimeout)
		require.Empty(t, l.finish(), "only the first is stored")
	})
}
