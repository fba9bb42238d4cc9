package consumer_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A site is a cluster in virtual time whose topic T has one queue at each broker.
type site struct {
	*testbroker.Cluster
	t *testing.T
}

func atSite(t *testing.T, f func(t *testing.T, s site), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		f(t, site{testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...), t})
	})
}

// send stores n messages at a broker. Their bodies begin with their tag.
func (s site) send(broker, tag string, n int) {
	p, err := producer.New(s.Client(s.t))
	require.NoError(s.t, err)
	for i := range n {
		m := &rocketmq.Message{Topic: "T", Tag: tag, Body: fmt.Append(nil, tag, i)}
		_, err := p.Send(s.t.Context(), m, producer.To(rocketmq.Queue{Topic: "T", Broker: broker}))
		require.NoError(s.t, err)
	}
}

// runFor runs a member of group G, and returns what it has handled.
func (s site) runFor(d time.Duration, from rocketmq.Position) *received {
	got := &received{}
	c := start(s.t, newPush(s.t, s.Client(s.t), consumer.StartFrom(from), subscribeT(got.handle)))
	time.Sleep(d)
	require.NoError(s.t, c.stop())
	return got
}

func TestRecordedStartAtOneOfTwoBrokers(t *testing.T) {
	atSite(t, func(t *testing.T, s site) {
		s.send("broker-a", "old", 5)
		s.send("broker-b", "old", 5)
		s.runFor(0, rocketmq.StrictLatest())
		s.Kill("broker-b")
		s.Restart("broker-b")
		s.send("broker-b", "new", 3)
		s.On(testbroker.QueryOffset).Server("broker-b").Times(1).Delay(100 * time.Millisecond) // The other offset is found first.
		require.Equal(t, map[string]int{"new0": 1, "new1": 1, "new2": 1}, s.runFor(time.Minute, rocketmq.StrictLatest()).bodies())
	}, testbroker.Brokers(2))
}

// The last message that the member has pulled is intact, but it has passed later ones that were lost.
func TestFailoverLosesOnlyFilteredMessages(t *testing.T) {
	atSite(t, func(t *testing.T, s site) {
		var got received
		network := &faultnet.Link{Over: s.Dial, Only: s.Addr("broker-a-1")}
		c := start(t, newPush(t, s.Client(t, rocketmq.WithDialer(network.Dial)), earliest,
			consumer.Subscribe("T", selector.Tags("wanted"), consumer.Each(got.handle))))
		s.send("broker-a", "wanted", 1)
		require.NoError(t, s.WaitReplicated(t.Context()))
		s.Partition("broker-a", "broker-a-1")
		s.send("broker-a", "other", 10)
		time.Sleep(30 * time.Second)
		network.Cut()
		s.Kill("broker-a")
		s.Failover("broker-a")
		s.send("broker-a", "wanted", 20)
		network.Restore()
		time.Sleep(time.Minute)
		require.Len(t, got.bodies(), 20)
		require.Equal(t, 2, got.bodies()["wanted0"])
		require.NoError(t, c.stop())
	}, testbroker.Replicas(1))
}

// The next owner stops waiting after its own drain timeout, and goes on.
func TestMemberThatHasLeftDoesNotMoveTheGroupBack(t *testing.T) {
	atSite(t, func(t *testing.T, s site) {
		release := make(chan struct{})
		leaving := newPush(t, s.Client(t, rocketmq.WithInstanceName("a")), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Offset == 1 {
				<-release
			}
			return nil
		}))
		first := start(t, leaving)
		second := start(t, newPush(t, s.Client(t, rocketmq.WithInstanceName("b")), earliest, subscribeT(ignore)))
		time.Sleep(time.Second)
		s.send("broker-a", "m", 2)
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		closed := make(chan error)
		go func() { closed <- leaving.Close(ctx) }()
		time.Sleep(time.Second)
		s.send("broker-a", "m", 8)
		time.Sleep(45 * time.Second)
		for range 100 {
			offset, _ := s.Offset("G", rocketmq.Queue{Topic: "T", Broker: "broker-a"})
			require.EqualValues(t, 10, offset)
			time.Sleep(time.Second)
		}
		close(release)
		require.NoError(t, <-closed)
		require.NoError(t, <-first.result)
		require.NoError(t, second.stop())
	})
}
