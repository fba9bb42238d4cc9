package broker

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func withLog(level slog.Level) (*logtest.Log, func(*Config)) {
	l := &logtest.Log{}
	return l, func(c *Config) { c.Logger = l.Logger(level) }
}

// At the level of -v, the broker logs what happens between its start and its end.
func TestLogOfADay(t *testing.T) {
	log, option := withLog(slog.LevelInfo)
	b := startBroker(t, option)
	p := dial(t, b)
	log.Await(t, time.Minute, "broker started", b.Addr())

	p.send(b, "Auto", 0, "x")
	log.Await(t, time.Minute, "topic created", "topic=Auto")
	p.must(wire.ReqUpdateAndCreateTopic, createTopic("T", 2), nil)
	log.Await(t, time.Minute, "topic created", "topic=T")
	p.must(wire.ReqUpdateAndCreateTopic, createTopic("T", 3), nil)
	log.Await(t, time.Minute, "topic changed", "topic=T", "write_queues=3")
	p.must(wire.ReqDeleteTopicInBroker, &wire.TopicRequest{Topic: "T"}, nil)
	log.Await(t, time.Minute, "topic deleted", "topic=T")

	p.heartbeat("CG", "id1", 1, "Auto")
	log.Await(t, time.Minute, "consumer group created", "group=CG")
	log.Await(t, time.Minute, "consumer joined", "group=CG", "client=id1", "members=1")
	p.must(wire.ReqUnregisterClient, &wire.UnregisterClientRequest{ClientID: "id1", ConsumerGroup: "CG"}, nil)
	log.Await(t, time.Minute, "consumer left", "group=CG", "client=id1", "members=0")
	p.must(wire.ReqDeleteSubscriptiongroup, &wire.DeleteGroupRequest{Group: "CG"}, nil)
	log.Await(t, time.Minute, "consumer group deleted", "group=CG")

	// Requests rejected by sends, by pulls, by other handlers, and unknown requests are
	// logged.
	p.call(wire.ReqSendMessageV2, sendHeader("no spaces", 0), []byte("x"))
	log.Await(t, time.Minute, "request refused", "request=SEND_MESSAGE_V2", "code=29", "no spaces")
	p.call(wire.ReqPullMessage, pullHeaderOf("TOOLS_CONSUMER", "None", 0, 0), nil)
	log.Await(t, time.Minute, "request refused", "request=PULL_MESSAGE", "code=17", "topic None does not exist")
	p.call(wire.ReqGetTopicConfig, &wire.TopicRequest{Topic: "None"}, nil)
	log.Await(t, time.Minute, "request refused", "request=GET_TOPIC_CONFIG", "code=17")
	p.call(9999, nil, nil)
	log.Await(t, time.Minute, "request refused", "code=3", "request type 9999 not supported")

	nc, err := net.Dial("tcp", b.Addr())
	require.NoError(t, err)
	defer nc.Close()
	_, err = nc.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
	require.NoError(t, err)
	log.Await(t, time.Minute, "connection dropped", "a wrong protocol")

	// Responses that are part of normal operation are not logged as rejected.
	refused := len(log.Lines("request refused"))
	p.must(wire.ReqGetMaxOffset, &wire.QueueRequest{Topic: "Auto"}, nil)
	p.call(wire.ReqPullMessage, pullHeaderOf("TOOLS_CONSUMER", "Auto", 0, 1), nil)
	p.consumers("Nobody")
	require.Len(t, log.Lines("request refused"), refused)
	before := len(log.Lines())
	p.close()
	require.NoError(t, b.Close(t.Context()))
	require.Len(t, log.Lines(), before)
}

// The broker warns if members of a group have different subscriptions. Without a
// warning, 30 of 40 messages were skipped unnoticed.
func TestMembersThatDoNotFitTogether(t *testing.T) {
	log, option := withLog(slog.LevelWarn)
	b := startBroker(t, option)
	first, second := dial(t, b), dial(t, b)
	beat := func(p *peer, id, tag string) {
		hb := wire.Heartbeat{ClientID: id, Consumers: []wire.ConsumerData{{
			Group: "CG", ConsumeType: wire.ConsumePassively, Model: wire.Clustering, From: wire.FromLastOffset,
			Subscriptions: []wire.Subscription{wire.TagSubscription("T", tag)},
		}}}
		p.must(wire.ReqHeartBeat, nil, hb.AppendJSON(nil))
	}
	for range 5 {
		beat(first, "id1", "a")
		beat(second, "id2", "b")
	}
	lines := log.Lines()
	require.Len(t, lines, 1, "once")
	for _, want := range []string{"level=WARN", "some messages wait or are skipped; give all members the same subscriptions", "group=CG", "topic=T",
		"id1 (", "subscribes to a", "id2 (", "subscribes to b"} {
		require.Contains(t, lines[0], want)
	}
	for range 5 {
		beat(first, "id", "a")
		beat(second, "id", "a")
	}
	require.Len(t, log.Lines("the same client id"), 1)
	require.Len(t, log.Lines(), 2)
}
