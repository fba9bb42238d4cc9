package admin_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestForgetBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 4)
		monitor, expecting := admin.New(e.client()), admin.New(e.client())
		expecting.ExpectBrokers("broker-b")
		must(monitor.Topics(e.ctx))
		must(e.a.Route(e.ctx, "orders"))
		e.Kill("broker-b")
		synctest.Wait()

		for _, a := range []*admin.Client{e.a, admin.New(e.cl), monitor, expecting} {
			read, err := all(a.Read(e.ctx, "orders", admin.Range{}))
			require.Len(t, read, 2)
			require.ErrorIs(t, err, admin.ErrBrokerMissing)
			require.ErrorIs(t, err, rocketmq.ErrUnavailable)
			route := must(a.Route(e.ctx, "orders"))
			require.Equal(t, []string{"broker-b"}, route.Missing)
			require.Len(t, route.Brokers, 1)
		}
		require.ErrorIs(t, errOf(e.a.Route(e.ctx, "fresh")), rocketmq.ErrTopicNotFound)
		require.NoError(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: "fresh"}), "a service can start")

		time.Sleep(time.Second)
		require.NoError(t, admin.New(e.client()).ForgetBroker(e.ctx, "broker-b"))
		must(monitor.Topics(e.ctx))
		require.Len(t, must(all(e.a.Read(e.ctx, "orders", admin.Range{}))), 2)
		require.ErrorIs(t, errOf(expecting.Topics(e.ctx)), admin.ErrBrokerMissing)
		require.ErrorIs(t, errOf(e.a.Topic(e.ctx, "none")), rocketmq.ErrTopicNotFound)
	}, testbroker.NameServers(2))
}

// Saved offsets name their brokers to a client that has never seen them.
func TestOffsetsOfMissingBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 4)
		e.Kill("broker-b")
		synctest.Wait()
		var gaps []string
		span := admin.Range{
			Offsets: []admin.QueueOffset{{Queue: rocketmq.Queue{Broker: "broker-b"}}},
			OnGap:   func(_ rocketmq.Queue, gap error) { gaps = append(gaps, gap.Error()) },
		}
		require.ErrorIs(t, errOf(all(e.a.Read(e.ctx, "orders", span))), admin.ErrBrokerMissing)
		require.Empty(t, gaps)
		must(e.a.Topics(e.ctx)) // the name may be wrong, so it only counts for that call
		require.NoError(t, e.a.ForgetBroker(e.ctx, "broker-b"))
		require.Len(t, must(all(e.a.Read(e.ctx, "orders", span))), 2)
		require.Equal(t, []string{"queue 0 on broker-b can no longer be read"}, gaps)
	})
}

// Whichever name server a new client asks first, it reads the broker that only one of them lists.
func TestNameServerLacksBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 4)
		e.Partition("broker-b", "namesrv-0")
		time.Sleep(3 * time.Minute)
		for range 10 {
			require.Len(t, must(all(admin.New(e.client()).Read(e.ctx, "orders", admin.Range{}))), 4)
		}
	}, testbroker.NameServers(2))
}

func TestMissingBrokerBehindProxy(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 4)
		require.Len(t, must(all(e.a.Read(e.ctx, "orders", admin.Range{}))), 4)
		e.Kill("broker-b")
		time.Sleep(2 * time.Minute)
		require.ErrorIs(t, errOf(all(e.a.Read(e.ctx, "orders", admin.Range{}))), admin.ErrBrokerMissing)
		require.ErrorIs(t, e.a.ForgetBroker(e.ctx, "broker-b"), rocketmq.ErrUnsupported)
		require.Len(t, must(all(e.a.Read(e.ctx, "orders", admin.Range{}))), 2)
	}, testbroker.Proxy())
}
