package rocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	gorocketmq "github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/stretchr/testify/require"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/native"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// These tests have what needs simulated time or the engine's API. interop/switching compares the module
// with the official client.

type world struct {
	*testing.T
	*testbroker.Cluster
	client *gorocketmq.Client
	log    *logger
}

func simulate(t *testing.T, f func(w world), opts ...testbroker.Option) {
	t.Setenv("HOME", t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...)
		w := world{t, b, b.Client(t), new(logger)}
		rlog.SetLogger(w.log)
		t.Cleanup(func() { rlog.SetLogger(nil) })
		f(w)
	})
}

// logger keeps the notes and warnings.
type logger struct {
	rlog.Logger
	warnings list
}

func (l *logger) Info(msg string, _ map[string]any)    { l.warnings.add(msg) }
func (*logger) Error(string, map[string]any)           {}
func (l *logger) Warning(msg string, _ map[string]any) { l.warnings.add(msg) }

type list struct {
	mu    sync.Mutex
	items []string
}

func (l *list) add(s string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, s)
}

func (l *list) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.items, " ")
}

func (w world) producer(opts ...producer.Option) rocketmq.Producer {
	p, err := rocketmq.NewProducer(append(opts, producer.WithNsResolver(native.Resolver(w.client)))...)
	require.NoError(w.T, err)
	require.NoError(w.T, p.Start())
	w.Cleanup(func() { require.NoError(w.T, p.Shutdown()) })
	return p
}

func (w world) send(bodies ...string) {
	p := w.producer()
	for _, body := range bodies {
		_, err := p.SendSync(w.Context(), primitive.NewMessage("T", []byte(body)))
		require.NoError(w.T, err)
	}
}

func (w world) options(opts []consumer.Option) []consumer.Option {
	return append(opts, consumer.WithGroupName("G"), consumer.WithNsResolver(native.Resolver(w.client)), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
}

func (w world) push(f func(m *primitive.MessageExt) consumer.ConsumeResult, opts ...consumer.Option) rocketmq.PushConsumer {
	c, err := rocketmq.NewPushConsumer(w.options(opts)...)
	require.NoError(w.T, err)
	require.NoError(w.T, c.Subscribe("T", consumer.MessageSelector{}, func(_ context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		return f(msgs[0]), nil
	}))
	require.NoError(w.T, c.Start())
	w.Cleanup(func() { require.NoError(w.T, c.Shutdown()) })
	return c
}

func (w world) pull(opts ...consumer.Option) rocketmq.PullConsumer {
	return w.pullSelected(consumer.MessageSelector{}, opts...)
}

func (w world) pullSelected(sel consumer.MessageSelector, opts ...consumer.Option) rocketmq.PullConsumer {
	c, err := rocketmq.NewPullConsumer(w.options(opts)...)
	require.NoError(w.T, err)
	require.NoError(w.T, c.Subscribe("T", sel))
	require.NoError(w.T, c.Start())
	w.Cleanup(func() { require.NoError(w.T, c.Shutdown()) })
	return c
}

func (w world) offset() int64 {
	offset, _ := w.Offset("G", gorocketmq.Queue{Topic: "T", Broker: "broker-a"})
	return offset
}

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

func TestOrderedFailureEndsAsADeadLetter(t *testing.T) {
	for name, fail := range map[string]func() consumer.ConsumeResult{
		"ConsumeRetryLater": func() consumer.ConsumeResult { return consumer.ConsumeRetryLater },
		"Rollback":          func() consumer.ConsumeResult { return consumer.Rollback },
		"panic":             func() consumer.ConsumeResult { panic("no") },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w world) {
				w.send("bad", "next")
				var got list
				w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
					if got.add(string(m.Body)); string(m.Body) == "bad" {
						return fail()
					}
					return consumer.ConsumeSuccess
				}, consumer.WithConsumerOrder(true))
				time.Sleep(time.Minute)
				require.Equal(w.T, strings.Repeat("bad ", 17)+"next", got.String())
				require.Len(w.T, w.DeadLetters("G"), 1)
			})
		})
	}
}

func TestOrderedBroadcastingKeepsAFailingMessageOverARestart(t *testing.T) {
	simulate(t, func(w world) {
		w.send(numbers(100)...)
		var got list
		opts := []consumer.Option{consumer.WithConsumerOrder(true), consumer.WithConsumerModel(consumer.BroadCasting), consumer.WithInstance("web")}
		c := w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
			if string(m.Body) == "50" {
				return consumer.SuspendCurrentQueueAMoment
			}
			got.add(string(m.Body))
			return consumer.ConsumeSuccess
		}, opts...)
		time.Sleep(time.Minute)
		require.NoError(w.T, c.Shutdown())
		w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
			got.add(string(m.Body))
			return consumer.ConsumeSuccess
		}, opts...)
		time.Sleep(time.Minute)
		require.Equal(w.T, strings.Join(numbers(100), " "), got.String())
	})
}

func TestFailedMessageSurvivesABusyBroker(t *testing.T) {
	simulate(t, func(w world) {
		w.On(testbroker.Op(36)).Times(3).Reply(gorocketmq.CodeSystemBusy, "busy")
		w.send("m")
		var got list
		w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
			if got.add(fmt.Sprint(m.ReconsumeTimes)); m.ReconsumeTimes == 0 {
				return consumer.ConsumeRetryLater
			}
			return consumer.ConsumeSuccess
		})
		time.Sleep(5 * time.Minute)
		require.True(w.T, strings.HasSuffix(got.String(), "1"), got.String())
	})
}

func TestShutdownFromAHandlerReturns(t *testing.T) {
	simulate(t, func(w world) {
		started, done := make(chan rocketmq.PushConsumer, 1), make(chan error)
		started <- w.push(func(*primitive.MessageExt) consumer.ConsumeResult {
			done <- (<-started).Shutdown()
			return consumer.ConsumeSuccess
		})
		w.send("m")
		begin := time.Now()
		require.NoError(w.T, <-done)
		require.Less(w.T, time.Since(begin), 10*time.Second)
	})
}

func TestPullIntervalSlowsAQueueDown(t *testing.T) {
	simulate(t, func(w world) {
		w.send(numbers(10)...)
		var got list
		w.push(func(*primitive.MessageExt) consumer.ConsumeResult {
			got.add("m")
			return consumer.ConsumeSuccess
		}, consumer.WithPullInterval(time.Minute), consumer.WithPullBatchSize(2))
		time.Sleep(90 * time.Second)
		require.Equal(w.T, "m m m m", got.String())
	})
}

func TestPollKeepsOrderAndWaitsForEveryACK(t *testing.T) {
	simulate(t, func(w world) {
		w.send(numbers(40)...)
		c := w.pull(consumer.WithPullBatchSize(1))
		var open []*consumer.ConsumeRequest
		for i := range 40 {
			cr, err := c.Poll(w.Context(), time.Second)
			require.NoError(w.T, err)
			if i >= 20 {
				open = append(open, cr)
				continue
			}
			require.Equal(w.T, strconv.Itoa(i), string(cr.GetMsgList()[0].Body))
			c.ACK(w.Context(), cr, consumer.ConsumeSuccess)
		}
		for _, cr := range open {
			if string(cr.GetMsgList()[0].Body) != "30" {
				c.ACK(w.Context(), cr, consumer.ConsumeSuccess)
			}
		}
		require.Error(w.T, c.UpdateOffset(open[0].GetMQ(), 40))
		require.NoError(w.T, c.Shutdown())
		require.EqualValues(w.T, 30, w.offset())
	})
}

func TestUpdatedOffsetsAreCommittedAndStay(t *testing.T) {
	simulate(t, func(w world) {
		w.send(numbers(10)...)
		c := w.pull()
		for _, next := range []int64{4, 2} {
			res, err := c.Pull(w.Context(), 4)
			require.NoError(w.T, err)
			require.Equal(w.T, w.offset(), res.GetMessageExts()[0].QueueOffset)
			decoded := primitive.DecodeMessage(res.GetBody())
			require.Len(w.T, decoded, 4)
			require.Equal(w.T, res.GetMessageExts()[3].MsgId, decoded[3].MsgId)
			require.Equal(w.T, res.GetMessageExts()[3].OffsetMsgId, decoded[3].OffsetMsgId)
			require.NoError(w.T, c.UpdateOffset(res.GetMessageExts()[0].Queue, next))
			time.Sleep(2 * time.Minute)
			require.Equal(w.T, next, w.offset())
		}
		require.Len(w.T, w.Members("G"), 1)
		require.NoError(w.T, c.UpdateOffset(&primitive.MessageQueue{Topic: "T", BrokerName: "broker-a"}, 7))
		require.NoError(w.T, c.Shutdown())
		require.EqualValues(w.T, 7, w.offset())
	})
}

func TestAsynchronousSendsKeepTheOrderOfAKey(t *testing.T) {
	simulate(t, func(w world) {
		p, body := w.producer(producer.WithQueueSelector(producer.NewHashQueueSelector())), make([]byte, 0, 8)
		for part := range slices.Chunk(numbers(200), 4) {
			ctx, cancel := context.WithCancel(w.Context())
			var msgs []*primitive.Message
			for _, n := range part[1:] {
				msgs = append(msgs, primitive.NewMessage("T", []byte(n)).WithShardingKey("k"))
			}
			require.NoError(w.T, p.SendAsync(ctx, nil, primitive.NewMessage("T", append(body, part[0]...)).WithShardingKey("k")))
			require.NoError(w.T, p.SendAsync(ctx, nil, msgs...))
			cancel()
		}
		require.NoError(w.T, p.Shutdown())
		var got []string
		for _, m := range w.Messages("T") {
			require.Equal(w.T, "k", m.ShardingKey)
			got = append(got, string(m.Body))
		}
		require.Equal(w.T, numbers(200), got)
	}, testbroker.Apache("5.3.3"), testbroker.Brokers(2))
}

func TestKeysKeepTheirQueuesOverARestart(t *testing.T) {
	simulate(t, func(w world) {
		p := w.producer(producer.WithQueueSelector(producer.NewHashQueueSelector()))
		brokers := func(topic string) (all string) {
			for _, key := range numbers(6) {
				ctx, cancel := context.WithTimeout(w.Context(), 3*time.Second)
				defer cancel()
				if res, err := p.SendSync(ctx, primitive.NewMessage(topic, []byte("m")).WithShardingKey(key)); err != nil {
					all += "-"
				} else {
					all += strings.TrimPrefix(res.MessageQueue.BrokerName, "broker-")
				}
			}
			return all
		}
		usual := brokers("T")
		require.Contains(w.T, usual, "b")
		w.Kill("broker-b")
		require.Equal(w.T, strings.ReplaceAll(usual, "b", "-"), brokers("T"))
		w.Restart("broker-b")
		time.Sleep(40 * time.Second)
		require.Equal(w.T, usual, brokers("T"))

		_, err := p.SendSync(w.Context(), primitive.NewMessage("new", []byte("m")).WithShardingKey("k"))
		require.NoError(w.T, err)
		time.Sleep(5 * time.Second)
		require.NotContains(w.T, brokers("new"), "-", "a new topic is at one broker only")

		w.Kill("broker-b")
		brokers("T")
		time.Sleep(time.Minute)
		require.Equal(w.T, strings.ReplaceAll(usual, "b", "-"), brokers("T"))
	}, testbroker.Brokers(2), testbroker.AutoCreate(true))
}

// avoiding chooses the first queue, but not at the broker that has failed.
type avoiding struct{}

func (avoiding) Select(_ *primitive.Message, mqs []*primitive.MessageQueue, failed string) *primitive.MessageQueue {
	return mqs[slices.IndexFunc(mqs, func(q *primitive.MessageQueue) bool { return q.BrokerName != failed })]
}

func TestSendsWithoutAKeyFailOver(t *testing.T) {
	simulate(t, func(w world) {
		w.On(testbroker.SendMessage).Server("broker-b").Reply(gorocketmq.CodeSystemBusy, "busy")
		m := func() *primitive.Message { return primitive.NewMessage("T", []byte("m")) }
		_, err := w.producer(producer.WithQueueSelector(avoiding{})).SendSync(w.Context(), m())
		require.NoError(w.T, err)
		p, done := w.producer(), make(chan error)
		for range 4 {
			require.NoError(w.T, p.SendAsync(w.Context(), func(_ context.Context, _ *primitive.SendResult, err error) { done <- err }, m(), m()))
			require.NoError(w.T, <-done)
		}
	}, testbroker.Brokers(2))
}

func TestInvalidMessageStopsTheWholeBatch(t *testing.T) {
	simulate(t, func(w world) {
		var msgs []*primitive.Message
		for _, n := range numbers(8) {
			msgs = append(msgs, primitive.NewMessage("T", []byte(n)).WithShardingKey("k"+n))
		}
		msgs = append(msgs, primitive.NewMessage("T", nil).WithShardingKey("k"))
		_, err := w.producer(producer.WithQueueSelector(producer.NewHashQueueSelector())).SendSync(w.Context(), msgs...)
		require.ErrorIs(w.T, err, gorocketmq.ErrInvalidMessage)
		require.Empty(w.T, w.Messages("T"))
	}, testbroker.Brokers(3))
}

// verdict is a listener that leaves its transactions open, and then gives this answer.
type verdict primitive.LocalTransactionState

func (verdict) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.UnknowState
}

func (v verdict) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.LocalTransactionState(v)
}

// Services that name no group would roll back each other's transactions.
func TestTransactionsNeedAGroup(t *testing.T) {
	simulate(t, func(w world) {
		p, err := rocketmq.NewTransactionProducer(verdict(primitive.RollbackMessageState), producer.WithNsResolver(native.Resolver(w.client)))
		require.NoError(w.T, err)
		require.ErrorContains(w.T, p.Start(), "a group of its own")
		require.NoError(w.T, p.Shutdown())
	})
}

func TestChecksDoNotReachAnotherServicesListener(t *testing.T) {
	simulate(t, func(w world) {
		start := func(namespace string, answer primitive.LocalTransactionState) (rocketmq.TransactionProducer, error) {
			p, err := rocketmq.NewTransactionProducer(verdict(answer), producer.WithGroupName("shop"), producer.WithNamespace(namespace), producer.WithNsResolver(native.Resolver(w.client)))
			require.NoError(w.T, err)
			return p, p.Start()
		}
		b, err := start("b", primitive.CommitMessageState)
		require.NoError(w.T, err)
		_, err = start("a", primitive.RollbackMessageState)
		require.Equal(w.T, errors.ErrProducerCreated, err)
		_, err = b.SendMessageInTransaction(w.Context(), primitive.NewMessage("T", []byte("m")))
		require.NoError(w.T, err)
		require.NoError(w.T, b.Shutdown())

		for _, turn := range []struct {
			namespace string
			answer    primitive.LocalTransactionState
		}{{"a", primitive.RollbackMessageState}, {"b", primitive.CommitMessageState}} {
			p, err := start(turn.namespace, turn.answer)
			require.NoError(w.T, err)
			time.Sleep(2 * time.Minute)
			require.NoError(w.T, p.Shutdown())
		}
		require.Len(w.T, w.Messages("b%T"), 1)
	}, testbroker.Topic("b%T", 1))
}

func TestStartFailsWithoutBrokers(t *testing.T) {
	simulate(t, func(w world) {
		w.Kill("broker-a")
		synctest.Wait() // until the name server has dropped the broker
		c, err := rocketmq.NewPullConsumer(w.options(nil)...)
		require.NoError(w.T, err)
		require.NoError(w.T, c.Subscribe("T", consumer.MessageSelector{}))
		require.ErrorContains(w.T, c.Start(), "route info not found")
	})
}

func TestCallThatHangsIsRetried(t *testing.T) {
	simulate(t, func(w world) {
		w.send("m")
		retried := make(chan string)
		w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
			if m.ReconsumeTimes == 0 {
				time.Sleep(time.Minute)
			} else {
				retried <- m.GetProperty(primitive.PropertyMaxOffset)
			}
			return consumer.ConsumeSuccess
		}, consumer.WithConsumeTimeout(5*time.Second))
		require.Equal(w.T, "1", <-retried)
		time.Sleep(time.Minute)
	})
}

func TestQueueOrderFromTheEnvironment(t *testing.T) {
	for order, want := range map[string]string{"": "bca", "route": "bca", "reverse": "acb", "sorted": "abc"} {
		t.Setenv("ROCKETMQ_GO_QUEUE_ORDER", order)
		simulate(t, func(w world) {
			var seen list
			p := w.producer(producer.WithQueueSelector(first{&seen}))
			_, err := p.SendSync(w.Context(), primitive.NewMessage("T", []byte("m")))
			require.NoError(w.T, err)
			require.NoError(w.T, p.SendAsync(w.Context(), nil, primitive.NewMessage("T", []byte("m"))))
			require.Equal(w.T, want+" "+want, seen.String())
		}, testbroker.Brokers(3))
	}
	t.Setenv("ROCKETMQ_GO_QUEUE_ORDER", "listed")
	_, err := rocketmq.NewProducer(producer.WithNameServer([]string{"127.0.0.1:1"}))
	require.ErrorContains(t, err, "sorted, route or reverse")
}

type first struct{ seen *list }

func (s first) Select(_ *primitive.Message, mqs []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	order := ""
	for _, q := range mqs {
		order += strings.TrimPrefix(q.BrokerName, "broker-")
	}
	s.seen.add(order)
	return mqs[0]
}

func TestOptionWithoutEffectSaysSoOnce(t *testing.T) {
	simulate(t, func(w world) {
		for range 2 {
			_, err := rocketmq.NewPushConsumer(w.options([]consumer.Option{consumer.WithRebalanceLockInterval(time.Second)})...)
			require.NoError(w.T, err)
		}
		lockIntervalWarnings += strings.Count(w.log.warnings.String(), "WithRebalanceLockInterval has no effect")
		require.Equal(w.T, 1, lockIntervalWarnings)
	})
}

// lockIntervalWarnings counts over all runs of the test in the process.
var lockIntervalWarnings int

func TestBothAPIsOnOneClient(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1))
	var old [2]rocketmq.Producer
	for i := range old {
		p, err := rocketmq.NewProducer(producer.WithNameServer(b.NameServers()))
		require.NoError(t, err)
		require.NoError(t, p.Start())
		old[i] = p
	}
	require.Same(t, native.Client(old[0]), native.Client(old[1]))
	require.Nil(t, native.Client("something else"))

	p, err := sdk.New(native.Client(old[0]))
	require.NoError(t, err)
	m := &gorocketmq.Message{Topic: "T", Body: []byte("m")}
	require.NoError(t, old[0].Shutdown())
	_, err = p.Send(t.Context(), m)
	require.NoError(t, err)
	require.NoError(t, old[1].Shutdown())
	_, err = p.Send(t.Context(), m)
	require.ErrorIs(t, err, gorocketmq.ErrClosed)
}

func TestCertificatesAreVerified(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.TLS())
	p, err := rocketmq.NewProducer(producer.WithNameServer(b.NameServers()), producer.WithTls(true), producer.WithRetry(0))
	require.NoError(t, err)
	require.NoError(t, p.Start())
	defer p.Shutdown()
	_, err = p.SendSync(t.Context(), primitive.NewMessage("T", []byte("m")))
	require.ErrorContains(t, err, "certificate")
}
