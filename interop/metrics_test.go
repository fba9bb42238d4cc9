//go:build interop

package interop

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const metricsVersion = "5.3.3"

// apacheOnly matches the metrics that docs/broker/METRICS.md lists as missing.
var apacheOnly = regexp.MustCompile(`^rocketmq_(pop_|timer_dequeue_lag$|timer_message_snapshot$)`)

// exportMetrics chooses a port for metrics, and returns the lines for broker.conf.
func (c *cluster) exportMetrics(t *testing.T) []string {
	port := freeport.Port(t)
	c.metrics = fmt.Sprintf("http://127.0.0.1:%d/metrics", port)
	return []string{"metricsExporterType=PROM", "metricsPromExporterHost=127.0.0.1", fmt.Sprint("metricsPromExporterPort=", port)}
}

// sameMetrics does the same with Apache's broker and ours, and compares the names, types, labels and
// buckets of their metrics.
func sameMetrics(t *testing.T, apache *cluster) {
	ours := startOurs(t)
	touchAllMetrics(t, apache)
	touchAllMetrics(t, ours)
	require.EventuallyWithT(t, func(t *assert.CollectT) { // the timer takes a moment
		assert.Equal(t, metricShapes(t, apache), metricShapes(t, ours))
	}, patience, time.Second)
	pairing("metrics of "+ours.name, apache.name, "names with the same type, labels and buckets %d", len(metricShapes(t, ours)))
}

// metricShapes returns the type, the label names and the buckets of each name that has values.
func metricShapes(t require.TestingT, c *cluster) map[string][]string {
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(c.metrics)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	shapes, kind, label := map[string][]string{}, "", regexp.MustCompile(`\ble="[^"]*"|\w+=`)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "# TYPE ") {
			kind = strings.Fields(line)[3]
		} else if name, labels, _ := strings.Cut(line, "{"); strings.HasPrefix(name, "rocketmq_") {
			all := append(append(shapes[name], kind), label.FindAllString(labels, -1)...)
			slices.Sort(all)
			shapes[name] = slices.Compact(all)
		}
	}
	maps.DeleteFunc(shapes, func(name string, _ []string) bool { return apacheOnly.MatchString(name) })
	return shapes
}

// metered is a producer and a consumer whose topic and groups are called meteredName.
type metered struct {
	t    *testing.T
	conn *remoting.Conn
}

const meteredName = "Metered"

func (m metered) call(code int32, ext wire.ExtEncoder, body []byte) *wire.Frame {
	f, err := m.conn.Call(m.t.Context(), &wire.Command{Code: code, Ext: ext, Body: body})
	require.NoError(m.t, err)
	require.Zero(m.t, f.Code, "%s: %s", wire.RequestName(code), f.Remark)
	return f
}

func (m metered) send(sysFlag int32, property, value string) (queueOffset, position int64) {
	name, now := []byte(meteredName), time.Now()
	props := wire.AppendProperty(nil, wire.PropUniqKey, fmt.Sprintf("%032X", now.UnixNano()))
	props = wire.AppendProperty(wire.AppendProperty(props, wire.PropProducerGroup, name), property, value)
	var resp wire.SendResponse
	require.NoError(m.t, resp.DecodeExt(m.call(wire.ReqSendMessageV2, &wire.SendRequest{
		Group: name, Topic: name, DefaultTopic: []byte(wire.TopicDefault), SysFlag: sysFlag, BornTime: now.UnixMilli(), Properties: props,
	}, name)))
	_, position, err := wire.ParseOffsetMsgID(resp.OffsetMsgID)
	require.NoError(m.t, err)
	return resp.QueueOffset, position
}

// touchAllMetrics gives each metric a value.
func touchAllMetrics(t *testing.T, c *cluster) {
	const name = meteredName
	c.makeTopic(t, name)
	pool := remoting.NewPool(remoting.PoolConfig{CallTimeout: patience})
	t.Cleanup(func() { pool.Close() })
	conn, err := pool.Get(t.Context(), c.broker)
	require.NoError(t, err)
	m, group := metered{t, conn}, wire.NewSubscriptionGroup(name)
	m.call(wire.ReqUpdateAndCreateSubscriptiongroup, nil, group.AppendJSON(nil))
	m.call(wire.ReqHeartBeat, nil, fmt.Appendf(nil, `{"clientID":%[1]q,"producerDataSet":[{"groupName":%[1]q}],
		"consumerDataSet":[{"groupName":%[1]q,"consumeType":"CONSUME_POP","messageModel":"CLUSTERING",
		"subscriptionDataSet":[{"topic":%[1]q,"subString":"*","expressionType":"TAG"}]}]}`, name))

	_, position := m.send(0, wire.PropTags, "plain")
	m.send(0, wire.PropTimerDelaySec, "3")
	m.send(0, wire.PropTimerDelaySec, "3600")
	m.send(wire.SysTranPrepared, wire.PropTranMsg, "true")
	for _, decision := range []int32{wire.SysTranCommit, wire.SysTranRollback} {
		end := wire.EndTransactionRequest{Group: name, MsgID: name, CommitOrRollback: decision}
		end.TranStateOffset, end.CommitLogOffset = m.send(wire.SysTranPrepared, wire.PropTranMsg, "true")
		m.call(wire.ReqEndTransaction, &end, nil)
	}
	m.call(wire.ReqPopMessage, &wire.PopRequest{
		Group: []byte(name), Topic: []byte(name), MaxMsgs: 1, InvisibleMillis: 60_000, PollMillis: 30_000, BornTime: time.Now().UnixMilli(),
	}, nil)
	m.call(wire.ReqConsumerSendMsgBack, &wire.SendBackRequest{Offset: position, Group: name, OriginTopic: name, DelayLevel: -1}, nil)
}
