package producer_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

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
		var warnings logtest.Log
		cl := b.Client(t, rocketmq.WithLogger(warnings.Logger(slog.LevelWarn)))
		p := newProducer(t, cl, producer.WithKeepQueues(time.Second), producer.WithSelector(selector.RoundRobin()))
		m := &rocketmq.Message{Topic: "T", Body: []byte("m")}
		_, err := p.Send(t.Context(), m)
		require.NoError(t, err)
		b.Kill("broker-b")
		time.Sleep(2 * time.Minute)
		_, err = p.Send(t.Context(), m)
		require.NoError(t, err)
		require.Contains(t, warnings.String(), "keys")
	}, testbroker.Brokers(2))
}
