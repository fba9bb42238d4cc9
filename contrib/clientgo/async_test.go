package rocketmq_test

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/testbroker"

	"github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

func TestSendAsyncWaitsForNoResponse(t *testing.T) {
	simulate(t, func(w world) {
		p := w.producer()
		w.On(testbroker.SendMessage).AfterApply().Delay(time.Second)
		began := time.Now()
		for range 200 {
			require.NoError(w.T, p.SendAsync(w.Context(), nil, primitive.NewMessage("T", []byte("m"))))
		}
		require.Zero(w.T, time.Since(began))
		synctest.Wait()
		require.Len(w.T, w.Messages("T"), 200)
	})
}

func TestSendAsyncDuringAnOutage(t *testing.T) {
	const deadline = 200 * time.Millisecond
	simulate(t, func(w world) {
		p := w.producer()
		var sent, stored, failed atomic.Int32
		send := func() time.Duration {
			ctx, cancel := context.WithTimeout(w.Context(), deadline)
			defer cancel()
			began := time.Now()
			sent.Add(1)
			require.NoError(w.T, p.SendAsync(ctx, func(_ context.Context, _ *primitive.SendResult, err error) {
				if err == nil {
					stored.Add(1)
				} else if assert.ErrorIs(w.T, err, errors.ErrRequestTimeout) {
					failed.Add(1)
				}
			}, primitive.NewMessage("T", []byte("m"))))
			return time.Since(began)
		}
		send()
		for range 2 {
			time.Sleep(time.Second)
			w.Kill("broker-a")
			synctest.Wait()
			require.Equal(w.T, deadline, send(), "the first call of an outage waits for its write")
			for before := failed.Load(); failed.Load() == before; {
				require.Less(w.T, send(), deadline)
			}

			w.Restart("broker-a")
			time.Sleep(time.Minute)
			require.Equal(w.T, sent.Load(), stored.Load()+failed.Load())
			require.Len(w.T, w.Messages("T"), int(stored.Load()))
		}
		require.Greater(w.T, stored.Load(), int32(2000))
	})
}

func TestKeyedSendIsWrittenAtASlowBroker(t *testing.T) {
	simulate(t, func(w world) {
		p := w.producer(producer.WithQueueSelector(producer.NewHashQueueSelector()))
		w.On(testbroker.SendMessage).AfterApply().Delay(300 * time.Millisecond)
		for range 10 {
			ctx, cancel := context.WithTimeout(w.Context(), 200*time.Millisecond)
			require.NoError(w.T, p.SendAsync(ctx, nil, primitive.NewMessage("T", []byte("m")).WithShardingKey("k")))
			cancel()
		}
		synctest.Wait()
		require.Len(w.T, w.Messages("T"), 10)
	})
}

func TestProducersThatAreNotShutDownKeepNoGoroutines(t *testing.T) {
	required := replaced.Required
	defer func() { replaced.Required = required }()
	version := replaced.Parse("v2.1.0")
	replaced.Required = func() replaced.Version { return version }
	simulate(t, func(w world) {
		w.send("first")
		before := runtime.NumGoroutine()
		for range 200 {
			w.send("m")
		}
		require.Less(w.T, runtime.NumGoroutine(), before+50)
	})
}

func TestMessageThatNeedsAReservedPropertyIsRefused(t *testing.T) {
	simulate(t, func(w world) {
		m := primitive.NewMessage("T", []byte("m"))
		m.WithProperty("TIMER_DEL_UNIQKEY", "id")
		_, err := w.producer().SendSync(w.Context(), m)
		require.ErrorContains(w.T, err, "TIMER_DEL_UNIQKEY is reserved")
	})
}
