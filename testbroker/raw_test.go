package testbroker_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// rawConn sends requests as they are, so that tests of the cluster do not depend on what the SDK does.
type rawConn struct {
	*remoting.Conn
	t      *testing.T
	pushed chan *wire.Frame // requests of the server
}

type fields = wire.ExtFields

// dialRaw connects to a server. signer may be nil.
func dialRaw(t *testing.T, c *testbroker.Cluster, server string, signer wire.Signer) *rawConn {
	t.Helper()
	r := &rawConn{t: t, pushed: make(chan *wire.Frame, 100)}
	pool := remoting.NewPool(remoting.PoolConfig{Dial: c.Dial, TLS: c.TLSConfig(),
		Signer: signer, Silence: -1, CallTimeout: 20 * time.Second,
		Handler: func(req *remoting.Request) {
			r.pushed <- req.Frame().Clone()
			req.Drop()
		}})
	t.Cleanup(pool.Close)
	var err error
	r.Conn, err = pool.Get(t.Context(), c.Addr(server))
	require.NoError(t, err)
	return r
}

// ask returns the response, which must have the given code.
func (r *rawConn) ask(want int32, cmd *wire.Command) *wire.Frame {
	r.t.Helper()
	f, err := r.Call(context.Background(), cmd)
	require.NoError(r.t, err)
	require.Equal(r.t, want, f.Code, "%s: %s", wire.RequestName(cmd.Code), f.Remark)
	return f
}

func (r *rawConn) ok(cmd *wire.Command) *wire.Frame {
	r.t.Helper()
	return r.ask(wire.RespSuccess, cmd)
}

// unanswered requires that a request times out. It is for virtual time.
func (r *rawConn) unanswered(cmd *wire.Command) {
	r.t.Helper()
	_, err := r.Call(context.Background(), cmd)
	require.ErrorIs(r.t, err, remoting.ErrTimeout)
}

func request(code int32, f fields) *wire.Command { return &wire.Command{Code: code, Ext: f} }

func routeRequest(topic string) *wire.Command {
	return request(wire.ReqGetRouteInfoByTopic, fields{"topic": topic})
}

// sendRequest sends to queue 0. properties are names and values.
func sendRequest(group, broker, topic, body string, properties ...string) *wire.Command {
	h := &wire.SendRequest{Group: []byte(group), Topic: []byte(topic), DefaultTopic: []byte("TBW102"), BrokerName: []byte(broker)}
	for i := 0; i < len(properties); i += 2 {
		h.Properties = wire.AppendProperty(h.Properties, properties[i], properties[i+1])
		if properties[i] == wire.PropTranMsg {
			h.SysFlag = wire.SysTranPrepared
		}
	}
	return &wire.Command{Code: wire.ReqSendMessageV2, Ext: h, Body: []byte(body)}
}

// pullRequest pulls queue 0 of broker-a from its start.
func pullRequest(group, topic string, sysFlag int32) *wire.Command {
	return &wire.Command{Code: wire.ReqPullMessage, Ext: &wire.PullRequest{
		Group: []byte(group), Topic: []byte(topic), MaxMsgs: 32, SysFlag: sysFlag, Subscription: []byte("*"), SubVersion: 99, BrokerName: []byte("broker-a"),
	}}
}

// queueRequest is about queue 0 of broker-a. It has the fields of all requests for offsets.
func queueRequest(code int32, group, topic, offset string) *wire.Command {
	return request(code, fields{"consumerGroup": group, "topic": topic, "queueId": "0", "commitOffset": offset, "timestamp": "0", "bname": "broker-a"})
}

func consumerHeartbeat(id, group, topic, tags string, version int64) *wire.Command {
	sub := wire.TagSubscription(topic, tags)
	sub.Version = version
	hb := wire.Heartbeat{ClientID: id, Consumers: []wire.ConsumerData{{
		Group: group, ConsumeType: wire.ConsumePassively, Model: wire.Clustering, From: wire.FromLastOffset, Subscriptions: []wire.Subscription{sub},
	}}}
	return &wire.Command{Code: wire.ReqHeartBeat, Body: hb.AppendJSON(nil)}
}

func producerHeartbeat(id, group string) *wire.Command {
	return &wire.Command{Code: wire.ReqHeartBeat, Body: (&wire.Heartbeat{ClientID: id, Producers: []string{group}}).AppendJSON(nil)}
}

func lockRequest(group, id string, queues ...wire.MessageQueue) *wire.Command {
	return &wire.Command{Code: wire.ReqLockBatchMQ, Body: (&wire.LockBody{Group: group, ClientID: id, Queues: queues}).AppendJSON(nil)}
}
