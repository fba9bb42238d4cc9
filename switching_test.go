package rocketmq_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// everyWay sends two copies of a message in each way, and returns the ids in the results.
func everyWay(t *testing.T, cl *rocketmq.Client, m *rocketmq.Message) (ids []string) {
	ctx, p := within(t, time.Minute), newProducer(t, cl)
	for range 2 {
		res, err := p.Send(ctx, m)
		require.NoError(t, err)
		ids = append(ids, res.MessageID)
	}
	results, err := p.SendBatch(ctx, []*rocketmq.Message{m, m})
	require.NoError(t, err)
	ids = append(ids, results[0].MessageID, results[1].MessageID)
	for _, p := range []*producer.Producer{p, newProducer(t, cl, producer.WithLinger(time.Second, 1<<20))} {
		done := make(chan string, 2)
		for range 2 {
			p.SendAsync(ctx, m, func(res rocketmq.SendResult, _ error) { done <- res.MessageID })
		}
		ids = append(ids, <-done, <-done)
	}
	tp, err := txn.NewProducer(cl, "tx", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
	require.NoError(t, err)
	for range 2 {
		res, err := tp.Send(ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
		require.NoError(t, err)
		ids = append(ids, res.MessageID)
	}
	return ids
}

func TestVerbatimArrivesInEveryWay(t *testing.T) {
	simulate(t, "sends", func(t *testing.T, b *testbroker.Cluster) {
		props := rocketmq.NewProperties(map[string]string{"TAGS": "a|b", "KEYS": "k\t1", "CORRELATION_ID": "c", "TTL": "5"})
		ids := everyWay(t, b.Client(t), &rocketmq.Message{Topic: "T", Body: []byte("m"), Verbatim: &rocketmq.Verbatim{ID: "order-7", Flag: 9, Properties: props}})
		stored := b.Messages("T")
		require.Len(t, stored, len(ids))
		for i, m := range stored {
			require.Equal(t, []any{"order-7", "order-7", int32(9), "a|b", []string{"k\t1"}, "c", "5"},
				[]any{ids[i], m.ID, m.Record.Flag, m.Tag, m.Keys, m.Properties.Get("CORRELATION_ID"), m.Properties.Get("TTL")})
			require.Greater(t, m.Record.Size, int32(100))
		}
	})
}

func TestVerbatimIsChecked(t *testing.T) {
	for want, v := range map[string]rocketmq.Verbatim{
		"the limit is 128":   {ID: strings.Repeat("x", 129)},
		"separator":          {ID: "a\x01"},
		"not encoded":        {Properties: "junk\x02"},
		"brokers act on it":  {Properties: rocketmq.NewProperties(map[string]string{"DELAY": "1"})},
		"set twice":          {Properties: rocketmq.NewProperties(map[string]string{"TAGS": "b"})},
		"properties take 40": {Properties: rocketmq.NewProperties(map[string]string{"TTL": strings.Repeat("1", 40000)})},
	} {
		err := (&rocketmq.Message{Topic: "T", Tag: "a", Body: []byte("m"), Verbatim: &v}).Validate()
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
		require.ErrorContains(t, err, want)
	}
}

func TestRefusalOfAReservedPropertyNamesTheRemedy(t *testing.T) {
	for name, want := range map[string]string{
		"TAGS": "Message.Tag", "KEYS": "Message.Keys", "DELAY": "DelayLevel", "TIMER_DELIVER_MS": "DeliverAt", "TIMER_DELAY_SEC": "DelayFor",
		"UNIQ_KEY": "Verbatim.ID", "CLUSTER": "leave it out", "CORRELATION_ID": "Verbatim.Properties",
	} {
		err := (&rocketmq.Message{Topic: "T", Body: []byte("m"), Properties: map[string]string{name: "1"}}).Validate()
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "MessageView.Message")
	}
}

func TestShardingKeyHasBothNames(t *testing.T) {
	simulate(t, "sent", func(t *testing.T, b *testbroker.Cluster) {
		ids := everyWay(t, b.Client(t), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: "k"})
		require.Len(t, b.Messages("T"), len(ids))
		for _, m := range b.Messages("T") {
			require.Equal(t, "k", m.Properties.Get("SHARDING_KEY"))
			require.Equal(t, "k", m.Properties.Get("__SHARDINGKEY"))
			require.Nil(t, m.Properties.User())
		}
	})
	simulate(t, "received", func(t *testing.T, b *testbroker.Cluster) {
		theirs := map[string]string{"SHARDING_KEY": "theirs"}
		p := newProducer(t, b.Client(t))
		for _, key := range []string{"", "ours"} {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: key, Properties: theirs})
			require.NoError(t, err)
		}
		var keys []string
		for _, m := range b.Messages("T") {
			keys = append(keys, m.ShardingKey)
			require.Equal(t, theirs, m.Properties.User())
		}
		require.ElementsMatch(t, []string{"theirs", "ours"}, keys)

		forwarded := b.Messages("T")[0].Message()
		forwarded.ShardingKey = "new"
		_, err := p.Send(t.Context(), forwarded)
		require.NoError(t, err)
		require.Equal(t, "new", b.Messages("T")[2].Properties.Get("SHARDING_KEY"))
	})
	simulate(t, "a key that fits only once", func(t *testing.T, b *testbroker.Cluster) {
		key := strings.Repeat("k", 32000)
		everyWay(t, b.Client(t), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: key})
		require.Equal(t, key, b.Messages("T")[0].ShardingKey)
	})
}

func TestCloudTraceTopicGetsTheRegion(t *testing.T) {
	simulate(t, "send and consume", func(t *testing.T, b *testbroker.Cluster) {
		// Only a cloud has such a topic, so the client gets no further than asking for its route.
		b.On().Topic("rmq_sys_TRACE_DATA_DefaultRegion").Observe(func(*testbroker.Call) {})
		without := b.On().Topic("rmq_sys_TRACE_DATA_").Optional().Observe(func(*testbroker.Call) {})
		cl := b.Client(t, rocketmq.WithTrace("rmq_sys_TRACE_DATA_"))
		c, err := consumer.NewPush(cl, "G", fromEarliest, consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
		require.NoError(t, err)
		b.Run(t, c)
		_, err = newProducer(t, cl).Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Zero(t, without.Hits())
	})
}

func TestEmptyCredentialsAreNone(t *testing.T) {
	for name, provider := range map[string]rocketmq.CredentialsProvider{"static": rocketmq.StaticCredentials("", ""), "provider": noCredentials{}} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			signed := b.On().Where(func(c *testbroker.Call) bool { _, ok := c.Field("Signature"); return ok }).Optional().Drop()
			everyWay(t, b.Client(t, rocketmq.WithCredentials(provider)), &rocketmq.Message{Topic: "T", Body: []byte("m")})
			require.Zero(t, signed.Hits())
		})
	}
}

type noCredentials struct{}

func (noCredentials) Credentials(context.Context) (rocketmq.Credentials, error) {
	return rocketmq.Credentials{}, nil
}

func TestDelayedMessagesInABatch(t *testing.T) {
	simulate(t, "mixed", func(t *testing.T, b *testbroker.Cluster) {
		var ms []*rocketmq.Message
		for _, d := range []rocketmq.Delay{{}, {}, rocketmq.DelayLevel(3), rocketmq.DelayFor(10 * time.Second), {}} {
			ms = append(ms, &rocketmq.Message{Topic: "T", Body: []byte("m"), Delay: d})
		}
		p := newProducer(t, b.Client(t))
		_, err := p.SendBatch(t.Context(), ms)
		require.NoError(t, err)
		require.Len(t, b.Messages("T"), 3)
		require.Equal(t, 2, b.Delayed())

		ms[3].Body = make([]byte, rocketmq.MaxBody)
		_, err = p.SendBatch(t.Context(), ms)
		require.ErrorIs(t, err, rocketmq.ErrTooLarge)
		require.ErrorContains(t, err, "message 3 of the batch")
		require.Len(t, b.Messages("T"), 3, "nothing is sent")
	})
}

// handlerConsumer is what Push, Ordered and Pop have in common.
type handlerConsumer interface {
	consumer.Runner
	Subscribe(topic string, e selector.Expr, h consumer.Handler, opts ...consumer.SubscribeOption) error
	Unsubscribe(topic string) error
	Health() consumer.Health
}

func TestConsumerWithoutASubscriptionIsNoMember(t *testing.T) {
	for name, create := range map[string]func(*rocketmq.Client) (handlerConsumer, error){
		"push":    func(cl *rocketmq.Client) (handlerConsumer, error) { return consumer.NewPush(cl, "G", fromEarliest) },
		"ordered": func(cl *rocketmq.Client) (handlerConsumer, error) { return consumer.NewOrdered(cl, "G", fromEarliest) },
		"pop":     func(cl *rocketmq.Client) (handlerConsumer, error) { return consumer.NewPop(cl, "G", fromEarliest) },
		"broadcast": func(cl *rocketmq.Client) (handlerConsumer, error) {
			return consumer.NewPush(cl, "G", fromEarliest, consumer.Broadcast(nil))
		},
	} {
		run := func(t *testing.T, b *testbroker.Cluster) {
			cl, ctx := b.Client(t), within(t, 10*time.Minute)
			p := newProducer(t, cl)
			c, err := create(cl)
			require.NoError(t, err)
			b.Run(t, c)
			for _, body := range []string{"first", "second"} {
				_, err = p.Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte(body)})
				require.NoError(t, err)
				time.Sleep(time.Minute)
				require.Empty(t, b.Members("G"))
				require.Empty(t, c.Health().Queues)

				got := make(chan string, 2)
				require.NoError(t, c.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
					if m.Attempt == 1 && name != "broadcast" {
						return consumer.RetryAfter(time.Second, nil)
					}
					got <- string(m.Body)
					return nil
				})))
				require.Equal(t, body, <-got)
				time.Sleep(time.Second)
				require.NoError(t, c.Unsubscribe("T"))
			}
		}
		simulate(t, name, run)
		if name != "pop" {
			simulate(t, name+" behind the proxy", run, testbroker.Proxy())
		}
	}
}

func TestUnprefixedGroupSettlesTheOtherClientsTransactions(t *testing.T) {
	open := func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil }
	answer := func(s txn.State) txn.Checker {
		return func(context.Context, *rocketmq.MessageView) (txn.State, error) { return s, nil }
	}
	simulate(t, "namespace", func(t *testing.T, b *testbroker.Cluster) {
		ctx := within(t, 10*time.Minute)
		b.CreateTopic("ns%T", 1)
		b.CreateTopic("other%T", 1)
		// The official Go client puts the namespace before topics only.
		theirs, err := txn.NewProducer(b.Client(t), "DEFAULT_PRODUCER", answer(txn.Unknown))
		require.NoError(t, err)
		for _, topic := range []string{"ns%T", "other%T"} {
			_, err = theirs.Send(ctx, &rocketmq.Message{Topic: topic, Body: []byte("m")}, open)
			require.ErrorIs(t, err, txn.ErrUnknown)
		}

		warnings := make(lines, 100)
		cl := b.Client(t, rocketmq.WithNamespace("ns"), rocketmq.WithLogger(slog.New(slog.NewTextHandler(warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		_, err = txn.NewProducer(cl, "DEFAULT_PRODUCER", answer(txn.Rollback))
		require.NoError(t, err)
		warnings.await("txn.WithUnprefixedGroup")
		require.NoError(t, theirs.Close(ctx))

		_, err = txn.NewProducer(cl, "DEFAULT_PRODUCER", answer(txn.Commit), txn.WithUnprefixedGroup())
		require.NoError(t, err)
		warnings.await("another namespace")
		time.Sleep(time.Minute)
		require.Len(t, b.Messages("ns%T"), 1)
		require.Empty(t, b.Messages("other%T"))
		require.Equal(t, 1, b.Undecided())
	})
}

// lines receives what a logger writes.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	select {
	case l <- string(p):
	default:
	}
	return len(p), nil
}

func (l lines) await(text string) {
	for !strings.Contains(<-l, text) {
	}
}

func TestGoClientOffsets(t *testing.T) {
	const theirs = `{"offsetTable":{"{\"topic\":\"ns%T\",\"brokerName\":\"broker-a\",\"queueId\":0}":7,"{\"topic\":\"ns%T\",\"brokerName\":\"broker-a\",\"queueId\":1}":-1}}`
	queues := []rocketmq.Queue{{Topic: "T", Broker: "broker-a"}, {Topic: "T", Broker: "broker-a", ID: 1}}
	prepare := func(content string) string {
		dir := t.TempDir()
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "ns%G", "192.0.2.250@web"), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "ns%G", "192.0.2.250@web", "offset.json"), []byte(content), 0o644))
		return dir
	}
	dir := prepare(theirs)
	store := consumer.GoClientOffsets(dir, "web")
	got, err := store.Load(t.Context(), "ns%G", queues)
	require.NoError(t, err)
	require.Equal(t, map[rocketmq.Queue]int64{queues[0]: 7}, got, "taken over from an earlier address")

	require.NoError(t, store.Save(t.Context(), "ns%G", map[rocketmq.Queue]int64{queues[1]: 3}))
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "ns%G", "192.0.2.250@web")))
	files, _ := filepath.Glob(filepath.Join(dir, "ns%G", "*@web", "offset.json"))
	require.Len(t, files, 1)
	saved, err := os.ReadFile(files[0])
	require.NoError(t, err)
	require.True(t, json.Valid(saved))
	require.JSONEq(t, strings.Replace(theirs, "-1", "3", 1), string(saved))

	got, err = consumer.GoClientOffsets(dir, "worker").Load(t.Context(), "ns%G", queues)
	require.NoError(t, err)
	require.Empty(t, got, "another instance")

	_, err = consumer.FileOffsets(dir).Load(t.Context(), "ns%G", queues)
	require.ErrorIs(t, err, consumer.ErrOffsetsDamaged)
	require.ErrorContains(t, err, "GoClientOffsets")

	for _, damaged := range []string{"", "{}", theirs[:40], strings.Replace(theirs, ":7", ":null", 1), `{"offsetTable":{"T":1}}`} {
		_, err = consumer.GoClientOffsets(prepare(damaged), "web").Load(t.Context(), "ns%G", queues)
		require.ErrorIs(t, err, consumer.ErrOffsetsDamaged, damaged)
	}
}

func TestCommitThatAPullHasUndoneIsRepeated(t *testing.T) {
	simulate(t, "unsubscribe", func(t *testing.T, b *testbroker.Cluster) {
		cl, q := b.Client(t), rocketmq.Queue{Topic: "T", Broker: "broker-a"}
		c, err := consumer.NewPush(cl, "G", fromEarliest, consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(10 * time.Millisecond)
			return nil
		})))
		require.NoError(t, err)
		b.Run(t, c)
		p := newProducer(t, cl)
		send := func() {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
			require.NoError(t, err)
		}
		send()
		time.Sleep(2 * time.Second)
		// The pull after the second message has the offset 1, and waits while the broker stores 2.
		b.On(testbroker.PullMessage).Topic("T").Times(1).Delay(100 * time.Millisecond)
		send()
		time.Sleep(time.Second)
		require.NoError(t, c.Unsubscribe("T"))
		time.Sleep(time.Second)
		offset, _ := b.Offset("G", q)
		require.EqualValues(t, 2, offset)
	})
}

func TestKeysWaitForABrokerThatRestarts(t *testing.T) {
	ways := map[string]func(*producer.Producer, context.Context, *rocketmq.Message) (rocketmq.SendResult, error){
		"Send": func(p *producer.Producer, ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			return p.Send(ctx, m, producer.Via(selector.InRouteOrder(selector.HashFNV())))
		},
		"SendAsync": func(p *producer.Producer, ctx context.Context, m *rocketmq.Message) (res rocketmq.SendResult, err error) {
			p.SendAsync(ctx, m, func(r rocketmq.SendResult, e error) { res, err = r, e })
			flushed := p.Flush(ctx)
			return res, errors.Join(err, flushed)
		},
		"SendBatch": func(p *producer.Producer, ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			results, err := p.SendBatch(ctx, []*rocketmq.Message{m, m})
			return append(results, rocketmq.SendResult{})[0], err
		},
	}
	for name, send := range ways {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			p := newProducer(t, b.Client(t), producer.WithKeepQueues(time.Minute))
			brokers := func(keys ...string) (all string) {
				for _, key := range keys {
					res, err := send(p, t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: key})
					if err != nil {
						res.Queue.Broker = "-"
					}
					all += strings.TrimPrefix(res.Queue.Broker, "broker-")
				}
				return all
			}
			usual := brokers("0", "1")
			require.Contains(t, []string{"ab", "ba"}, usual)
			for range 2 { // with no send between the outages
				b.Kill("broker-b")
				require.Equal(t, strings.Replace(usual, "b", "-", 1), brokers("0", "1"))
				time.Sleep(40 * time.Second) // the route no longer keeps the broker
				require.Equal(t, strings.Replace(usual, "b", "-", 1), brokers("0", "1"))
				_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("no key")})
				require.NoError(t, err)
				b.Restart("broker-b")
				time.Sleep(2 * time.Minute)
			}
			require.Equal(t, usual, brokers("0", "1"))
			b.Kill("broker-b")
			brokers("0", "1")
			time.Sleep(2 * time.Minute)
			require.Equal(t, "aa", brokers("0", "1"))
		}, testbroker.Brokers(2))
	}
}

func TestKeepQueuesWarnsWhenASelectorLosesQueues(t *testing.T) {
	simulate(t, "no sharding key", func(t *testing.T, b *testbroker.Cluster) {
		warnings := make(lines, 100)
		cl := b.Client(t, rocketmq.WithLogger(slog.New(slog.NewTextHandler(warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		p := newProducer(t, cl, producer.WithKeepQueues(time.Second), producer.WithSelector(selector.RoundRobin()))
		m := &rocketmq.Message{Topic: "T", Body: []byte("m")}
		_, err := p.Send(t.Context(), m)
		require.NoError(t, err)
		b.Kill("broker-b")
		time.Sleep(2 * time.Minute)
		_, err = p.Send(t.Context(), m)
		require.NoError(t, err)
		var logged string
		for len(warnings) > 0 {
			logged += <-warnings
		}
		require.Contains(t, logged, "keys")
	}, testbroker.Brokers(2))
}
