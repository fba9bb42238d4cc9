package testbroker_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// TestApacheOption in package interop compares the option with Apache's servers.

func TestApacheRefusesWrongSetUps(t *testing.T) {
	for want, opts := range map[string][]testbroker.Option{
		"such as 5.3.2":             {testbroker.Apache("5.3")},
		"Proxy needs 5.1.0":         {testbroker.Apache("4.9.7"), testbroker.Proxy()},
		"LITE needs RocketMQ 5.5.0": {testbroker.Apache("5.3.2"), testbroker.TypedTopic("T", 1, testbroker.TypeLite)},
		"enableMixedMessageType":    {testbroker.Apache("5.3.2"), testbroker.TypedTopic("T", 1, testbroker.TypeMixed)},
		"line 2: traceOn=yes":       {testbroker.BrokerConf("# a comment\ntraceOn=yes")},
		"not its name":              {testbroker.BrokerConf("conf/broker.conf")},
		"add the option Users":      {testbroker.BrokerConf("aclEnable=true")},
	} {
		_, err := testbroker.Start(t.Context(), opts...)
		require.ErrorContains(t, err, want)
	}
}

func TestBrokerConfOfProduction(t *testing.T) {
	conf := "\ufeffmaxMessageSize = 2048\r\nbrokerName=prod-7\r\nbrokerRole=SLAVE\r\nstorePathRootDir=/data\r\nsendMessageThreadPoolNums=8\r\n"
	cluster := testbroker.New(t, testbroker.Apache("5.3.2"), testbroker.BrokerConf(conf))
	a := admin.New(cluster.Client(t))
	servers, err := a.Cluster(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"broker-a", "5.3.2"}, []string{servers[0].Broker, servers[0].Version})
	settings, err := a.BrokerConfig(t.Context(), servers[0].Addr)
	require.NoError(t, err)
	require.Equal(t, "2048", settings["maxMessageSize"])
}

func TestApacheReordersTimersOfOneMoment(t *testing.T) {
	for want, delay := range map[string]rocketmq.Delay{"cba": rocketmq.DelayFor(5 * time.Second), "abc": rocketmq.DelayLevel(2)} {
		cluster := testbroker.New(t, testbroker.Apache("5.3.2"), testbroker.Topic("T", 1), testbroker.ManualClock(time.Time{}))
		p, err := producer.New(cluster.Client(t))
		require.NoError(t, err)
		for _, body := range []string{"a", "b", "c"} {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte(body), Delay: delay})
			require.NoError(t, err)
		}
		cluster.Advance(5 * time.Second)
		got := ""
		for _, m := range cluster.Messages("T") {
			got += string(m.Body)
		}
		require.Equal(t, want, got)
	}
}

func TestConcurrentSendsAtAGroupThatRefusesBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Apache("4.7.1"), testbroker.Elected(3), testbroker.Topic("T", 1), testbroker.Virtual())
		p, err := producer.New(cluster.Client(t))
		require.NoError(t, err)
		var senders sync.WaitGroup
		for range 32 {
			senders.Go(func() {
				for range 10 {
					_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
					assert.NoError(t, err)
				}
			})
		}
		senders.Wait()
		require.Len(t, cluster.Messages("T"), 320)
		_, err = p.SendBatch(t.Context(), []*rocketmq.Message{{Topic: "T", Body: []byte("a")}, {Topic: "T", Body: []byte("b")}})
		require.NoError(t, err)
		require.Len(t, cluster.Messages("T"), 322)
	})
}

func TestStrictAllowsProbesOfAnOldRelease(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("4.9.7"), testbroker.Strict(), testbroker.Topic("T", 1))
	_, err := admin.New(cluster.Client(t)).Topic(t.Context(), "T")
	require.NoError(t, err)
}
