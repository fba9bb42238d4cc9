package consumer_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A message of the maximum size can be delayed and retried and become a dead letter,
// although each copy has more properties.
func TestLargestMessage(t *testing.T) {
	slow.Test(t)
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(time.Time{}), knob.SegmentSize(32<<20))
	m := &rocketmq.Message{Topic: "T", Body: []byte(strings.Repeat("b", rocketmq.MaxBody)), Delay: rocketmq.DelayFor(time.Minute)}
	for n := rocketmq.MaxProperties; ; n-- {
		m.Properties = map[string]string{"p": strings.Repeat("p", n)}
		if m.Validate() == nil {
			break
		}
	}
	c, err := consumer.NewPush(b.Client(t), "G", earliest, consumer.WithMaxAttempts(3),
		subscribeT(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }))
	require.NoError(t, err)
	b.Run(t, c)
	p, err := producer.New(b.Client(t), producer.WithMaxBody(2*rocketmq.MaxBody), // unlike Apache's, this broker delivers such a timer
		producer.WithCompression(producer.NoCompression), producer.WithTimeout(20*time.Second), producer.WithAttemptTimeout(10*time.Second))
	require.NoError(t, err)
	_, err = p.Send(t.Context(), m)
	require.NoError(t, err)
	b.Advance(time.Hour)
	require.NoError(t, b.WaitIdle(t.Context()))
	dead := b.DeadLetters("G")
	require.Len(t, dead, 1)
	require.True(t, string(m.Body) == string(dead[0].Body))
	require.Equal(t, m.Properties, dead[0].Properties.User())
}
