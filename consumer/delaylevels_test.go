package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Apache's broker reports changed levels before it uses them, which it does after its restart.
func TestDelayLevelsThatChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		changed := cluster.On(testbroker.Op(wire.ReqGetBrokerConfig)).AfterApply().Corrupt(func(frame []byte) []byte {
			return bytes.Replace(frame, []byte("1s 5s 10s"), []byte("9s 5s 10s"), 1)
		})
		var log logtest.Log
		client := cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo)))
		calls := make(chan time.Time, 2)
		c, err := consumer.NewPush(client, "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			calls <- time.Now()
			if m.Attempt == 1 {
				return consumer.RetryAfter(9*time.Second, errors.New("busy"))
			}
			return nil
		})))
		require.NoError(t, err)
		cluster.Run(t, c)
		p, err := producer.New(client)
		require.NoError(t, err)
		timeOfRetry := func() time.Duration {
			time.Sleep(10 * time.Second) // The member finds its retry queue.
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
			require.NoError(t, err)
			first := <-calls
			return (<-calls).Sub(first)
		}

		require.Less(t, timeOfRetry(), 2*time.Second)
		synctest.Wait()
		require.Equal(t, 1, strings.Count(log.String(), "messageDelayLevel"))

		changed.Remove()
		time.Sleep(20 * time.Second) // The broker saves the offsets.
		cluster.Kill("broker-a")
		cluster.Restart("broker-a")
		require.InDelta(t, 10, timeOfRetry().Seconds(), 1, "the member asks again after a restart")
	})
}

func TestGroupWithoutRetryQueueIsReported(t *testing.T) {
	t.Run("the group's limit", func(t *testing.T) { groupWithoutRetryQueue(t) })
	t.Run("WithMaxAttempts", func(t *testing.T) { groupWithoutRetryQueue(t, consumer.WithMaxAttempts(3)) })
}

func groupWithoutRetryQueue(t *testing.T, opts ...consumer.PushOption) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		b.On(testbroker.Op(wire.ReqGetSubscriptiongroupConfig)).AfterApply().Corrupt(func(frame []byte) []byte {
			return bytes.Replace(frame, []byte(`"retryQueueNums":1`), []byte(`"retryQueueNums":0`), 1)
		})
		var log logtest.Log
		client := b.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo)))
		failing := subscribeT(func(context.Context, *rocketmq.MessageView) error { return errNo })
		start(t, newPush(t, client, append(opts, failing)...))
		sendKeyed(t, b, 1, modulo(1))
		time.Sleep(time.Second)
		require.NoError(t, client.Close(t.Context()))
		require.Contains(t, log.String(), "retryQueueNums=0")
	})
}
