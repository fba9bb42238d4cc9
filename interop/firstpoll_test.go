package interop

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Over gRPC a group gets its offsets from a poll, which a busy proxy may pass on late.
func TestLateFirstPoll(t *testing.T) {
	try := func(p *path, delays ...time.Duration) {
		grpcVariant.inBubble(t, testName(p.name), []testbroker.Option{testbroker.GRPCPoll(5 * time.Second)}, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path, x.condition = p, evicted
			for _, delay := range delays {
				d.cluster.On(testbroker.PopMessage).Server("broker-b").Times(1).Delay(delay)
			}
			x.beginsOnEmptyTopic()
		})
	}
	try(asSimple, 4*time.Second) // after its Receive has ended
	for _, p := range append([]*path{asSimple}, withHandlersOverGRPC...) {
		try(p, 6*time.Second, time.Second) // the broker ignores the first
	}
}

func TestCloseWarnsOfBrokerWithoutAnswer(t *testing.T) {
	for _, v := range []variant{plainVariant, grpcVariant} {
		v.inBubble(t, "Simple", nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic := x.topic("NORMAL")
			defer d.cluster.On(testbroker.PopMessage).Server("broker-b").Hold().Release()
			var log logtest.Log
			cl := d.cluster.Client(t, append(d.subscriber, rocketmq.WithLogger(log.Logger(slog.LevelInfo)))...)
			c, err := consumer.NewSimple(cl, x.name, consumer.FromTopic(topic, selector.All()), consumer.StartFrom(rocketmq.Latest()))
			x.ok(err)
			receiving, cancel := context.WithTimeout(x.ctx, time.Second)
			defer cancel()
			_, err = c.Receive(receiving, 1, time.Minute)
			require.ErrorIs(t, err, context.DeadlineExceeded)

			closing, cancel := context.WithTimeout(x.ctx, time.Second)
			defer cancel()
			x.ok(c.Close(closing))
			x.ok(cl.Close(x.ctx))
			require.Regexp(t, "closed before a broker has answered.* broker=broker-b", log.String())
		})
	}
}
