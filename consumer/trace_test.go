package consumer_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// traceRecords returns the fields of all trace records in a topic, by kind and message id.
func traceRecords(b *testbroker.Cluster, topic string) map[string][][]string {
	all := map[string][][]string{}
	for _, m := range b.Messages(topic) {
		for r := range msgtrace.Records(string(m.Body)) {
			f := strings.Split(r, "\x01")
			id := 5 // index of the message id in a SubBefore
			if f[0] == "SubAfter" {
				id = 2
			}
			all[f[0]+" "+f[id]] = append(all[f[0]+" "+f[id]], f)
		}
	}
	return all
}

// Both kinds of consumers record each handler call with the outcome of each message.
func TestTrace(t *testing.T) {
	eachKind(t, func(t *testing.T, newConsumer constructor) {
		synctest.Test(t, func(t *testing.T) {
			b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Topic("traces", 1))
			cl := b.Client(t, rocketmq.WithTrace("traces"))
			sendRaw(t, cl, "T", 0, "fails", wire.PropUniqKey, "ID1", wire.PropKeys, "k1 k2")
			sendRaw(t, cl, "T", 0, "panics", wire.PropUniqKey, "ID2")
			sendRaw(t, cl, "T", 0, "slow", wire.PropUniqKey, "ID3")
			handle := subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				time.Sleep(20 * time.Millisecond)
				switch body := string(m.Body); {
				case body == "slow":
					time.Sleep(5 * time.Second)
				case m.Attempt > 1:
				case body == "fails":
					return errors.New("no")
				case body == "panics":
					panic("no")
				}
				return nil
			})
			c := start(t, newConsumer(t, cl, handle, consumer.WithHandlerTimeout(5*time.Second)))
			time.Sleep(time.Minute)
			require.NoError(t, c.stop()) // sends the remaining traces
			got := traceRecords(b, "traces")

			before, after := got["SubBefore ID1"], got["SubAfter ID1"]
			require.Len(t, before, 2)
			require.Len(t, after, 2)
			require.Equal(t, []string{"SubBefore", before[0][1], "DefaultRegion", "G", before[0][4], "ID1", "0", "k1 k2"}, before[0])
			require.Equal(t, "1", before[1][6], "the second attempt")
			require.NotEqual(t, before[0][4], before[1][4], "each call has its own id")
			require.Equal(t, []string{"SubAfter", before[0][4], "ID1", "20", "false", "k1 k2", "4", after[0][7], "G", "no"}, after[0])
			require.Equal(t, []string{"true", "k1 k2", "0"}, after[1][4:7])

			require.Equal(t, []string{"false", "null", "2"}, got["SubAfter ID2"][0][4:7], "a panic")
			require.Equal(t, []string{"5020", "true", "null", "1"}, got["SubAfter ID3"][0][3:7], "the result counts although it is late")
			found := false
			for _, m := range b.Messages("traces") {
				found = found || strings.Contains(" "+strings.Join(m.Keys, " ")+" ", " k1 ")
			}
			require.True(t, found, "the trace can be found by a key of the message")
		})
	})
}

// A consumer of the trace topic does not trace itself. The default topic is that of
// Apache RocketMQ.
func TestTraceTopicIsNotTraced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("traces", 1))
		cl := b.Client(t, rocketmq.WithTrace("traces"))
		sendRaw(t, cl, "traces", 0, "x", wire.PropUniqKey, "ID1")
		var got received
		c := start(t, newPush(t, cl, earliest,
			consumer.Subscribe("traces", selector.All(), got.handler())))
		time.Sleep(time.Minute)
		require.NoError(t, c.stop())
		require.Len(t, got.bodies(), 1)
		require.Len(t, b.Messages("traces"), 1)
	})
}

// Traces that cannot be sent do not make Close wait longer than its context allows.
func TestCloseWithTracesEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Topic("traces", 1))
		b.On(testbroker.SendMessage).Topic("traces").Drop()
		var got received
		c := start(t, newPush(t, b.Client(t, rocketmq.WithTrace("traces")), earliest,
			subscribeT(got.handle)))
		sendRaw(t, b.Client(t), "T", 0, "x", "UNIQ_KEY", "ID")
		synctest.Wait()
		require.Len(t, got.bodies(), 1)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		began := time.Now()
		require.NoError(t, c.Close(ctx))
		require.LessOrEqual(t, time.Since(began), 200*time.Millisecond)
		require.NoError(t, c.stop())
	})
}
