package grpcmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// withParent returns a client for the gRPC port of a cluster with the parent "chats" and its group "gateways".
func withParent(t *testing.T) (*rocketmq.Client, *logtest.Log) {
	cluster := newProxy(t, testbroker.TypedTopic("chats", 2, testbroker.TypeLite),
		testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "gateways", LiteParent: "chats", Exclusive: true}}}))
	log := new(logtest.Log)
	return connect(t, cluster.Endpoints(), warningsTo(log)), log
}

func sendLite(t *testing.T, p *producer.Producer, name string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "chats", LiteTopic: name, Body: []byte(body)})
		require.NoError(t, err)
	}
}

func TestOffsetBeyondTheEndOfANameWarns(t *testing.T) {
	c, log := withParent(t)
	p, got := newProducer(t, c), new(seen)
	sendLite(t, p, "a", "0", "1")
	s, err := consumer.NewStreams(c, "gateways", got.subscribe("chats", nil))
	require.NoError(t, err)
	require.NoError(t, start(t, s))
	require.NoError(t, s.FollowFrom(limited(t), rocketmq.AtOffset(100), "a"))
	sendLite(t, p, "a", "2")
	require.Equal(t, []string{"2"}, got.await(t, 1)[""])
	log.Await(t, time.Minute, "shorter than the offset of FollowFrom")
}

func TestOrdinaryGroupOfAParentWarns(t *testing.T) {
	c, log := withParent(t)
	s := newSimple(t, c, "audit", "chats")
	sendLite(t, newProducer(t, c), "a", "0")
	require.Equal(t, "a", receive(t, s, 1)[0].LiteTopic)
	log.Await(t, time.Minute, "an ordinary group reads lite topics over gRPC")
}
