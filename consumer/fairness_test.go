package consumer_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestRetryDoesNotWaitBehindTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4))
		p := must(producer.New(c.Client(t)))
		for range 4000 {
			must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}))
		}
		attempts := make(chan time.Time, 2)
		c.Run(t, must(consumer.NewPush(c.Client(t), "G", earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			switch {
			case m.Attempt > 1:
				attempts <- time.Now()
			case m.Queue.ID == 0 && m.Offset == 0:
				attempts <- time.Now()
				return errors.New("failed")
			}
			time.Sleep(800 * time.Millisecond)
			return nil
		}))))
		first := <-attempts
		require.InDelta(t, 10, (<-attempts).Sub(first).Seconds(), 2, "the delay of a first retry is 10 s")
	})
}
