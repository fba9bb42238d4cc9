package consumer_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A broker was added while the group was stopped. If the only broker that knows the group pauses during
// the next start, a member that starts new groups at the end cannot tell the group from a new one, and says so.
func TestStartWhileTheOnlyBrokerWithOffsetsPauses(t *testing.T) {
	const warning = "the group starts as a new one, although some brokers have not responded; " +
		"if it has run before, reset it to get the messages that wait at the others"
	kinds := map[string]popKind{"Pop": popMember(nil), "Simple": simpleMember}
	for name, join := range members(consumer.StartFrom(rocketmq.Latest())) {
		kinds[name] = func(t *testing.T, cl *rocketmq.Client, _ rocketmq.Position, got *received) func() {
			return join(t, cl, got.handler())
		}
	}
	for name, join := range kinds {
		// restart returns the warnings of a member, and how many of the 20 waiting messages it gets.
		restart := func(t *testing.T, b *testbroker.Cluster, pause time.Duration) (warnings []map[string]any, handled int) {
			_, err := admin.New(b.Client(t)).ResetOffset(t.Context(), "G", "T", rocketmq.Earliest())
			require.NoError(t, err)
			b.AddBroker()
			sendCold(t, b, "waiting", 20)

			var log logRecords
			var got received
			cl := b.Client(t, log.option())
			joined := make(chan func())
			b.Freeze("broker-a")
			go func() { joined <- join(t, cl, rocketmq.Latest(), &got) }()
			time.Sleep(pause)
			b.Thaw("broker-a")
			stop := <-joined
			time.Sleep(time.Minute)
			stop()
			return log.attrs(warning), got.named("waiting")
		}
		simulate(t, name+"/short pause", func(t *testing.T, b *testbroker.Cluster) {
			warnings, handled := restart(t, b, 500*time.Millisecond)
			require.Empty(t, warnings)
			require.Equal(t, 20, handled)
		})
		simulate(t, name+"/long pause", func(t *testing.T, b *testbroker.Cluster) {
			warnings, _ := restart(t, b, 12*time.Second)
			require.Len(t, warnings, 1)
			require.Equal(t, []string{"broker-a"}, warnings[0]["brokers"])
		})
	}
}
