package sqlmqtest

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A key that has recovered from a failure does not wait for the end of a backlog.
func TestOutboxKeyRecoversDuringBacklog(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.cluster.CreateTopic("other", 1)
		msgs := []*rocketmq.Message{message("k", "first"), message("k", "second")}
		for i := range 6000 {
			msgs = append(msgs, &rocketmq.Message{Topic: "other", Body: []byte(strconv.Itoa(i))})
		}
		e.add(msgs...)
		sends := []testbroker.Op{testbroker.SendMessage, testbroker.SendBatch}
		e.cluster.On(sends...).Topic(msgs[0].Topic).Times(1).Reply(rocketmq.CodeNoPermission, "not now")
		e.cluster.On(sends...).Topic("other").Delay(50 * time.Millisecond)
		e.relay(e.store, sqlmq.WithProducer(producer.WithRetries(0)))
		e.untilSent()
		second := e.cluster.Messages(msgs[0].Topic)[1]
		require.True(t, slices.ContainsFunc(e.cluster.Messages("other"), func(m *rocketmq.MessageView) bool { return m.StoredAt.After(second.StoredAt) }))
	})
}
