package producer_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestOnWrittenIsCalledOnceForEachMessage(t *testing.T) {
	for _, overGRPC := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
			var opts []rocketmq.Option
			if overGRPC {
				opts = append(opts, grpcmq.Only())
			}
			p, err := producer.New(b.Client(t, opts...))
			require.NoError(t, err)
			var calls atomic.Int32
			count := producer.OnWritten(func() { calls.Add(1) })
			m := &rocketmq.Message{Topic: "T", Body: []byte("m")}

			b.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeSystemBusy, "busy")
			_, err = p.Send(t.Context(), m, count)
			require.NoError(t, err)
			_, err = p.SendBatch(t.Context(), []*rocketmq.Message{m, m}, count)
			require.NoError(t, err)
			require.NoError(t, p.SendOneway(t.Context(), m, count))
			p.SendAsync(t.Context(), m, func(_ rocketmq.SendResult, err error) { assert.NoError(t, err) }, count)
			_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "missing", Body: m.Body}, count)
			require.Error(t, err)
			time.Sleep(time.Second)
			require.EqualValues(t, 5, calls.Load())
		})
	}
}
