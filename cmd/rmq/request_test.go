package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestRequest(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Topic("silent", 1))
	cl := cluster.Client(t)
	p, err := producer.New(cl)
	require.NoError(t, err)
	c, err := consumer.NewPush(cl, "echo", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			reply, err := rocketmq.NewReply(m, append([]byte(m.Tag+"\x1b"), m.Body...))
			if err == nil {
				_, err = p.Send(ctx, reply)
			}
			return err
		})))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.Equal(t, "t\x1bping", s.ok("request orders ping -t t --timeout 1m"))
	require.Equal(t, "G/8=", s.pipe("\xff").object("request orders -f - --timeout 1m")["bodyBase64"])
	s.fails(exitUsage, "request orders", "either BODY or --file")
	s.fails(exitNotFound, "request odrers ping", "did you mean orders?")
	s.fails(exitFailure, "request silent ping --timeout 2s", "no reply came within 2s")
	s.terminal = true
	require.Equal(t, `\x1bping`+"\n", s.ok("request orders ping --timeout 1m"))
}

func TestRecall(t *testing.T) {
	s, cluster := withCluster(t, testbroker.ManualClock(time.Now()))
	p, err := producer.New(cluster.Client(t))
	require.NoError(t, err)
	send := func(body string, delay rocketmq.Delay) rocketmq.SendResult {
		r, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte(body), Delay: delay})
		require.NoError(t, err)
		return r
	}
	later := rocketmq.DelayFor(time.Minute)
	byID, byHandle, kept, plain := send("id", later), send("handle", later), send("kept", later), send("plain", rocketmq.Delay{})
	require.Len(t, cluster.Messages("orders"), 1) // which waits for the index
	s.fails(exitUsage, "msg recall "+byID.MessageID, "--yes")
	s.ok("msg recall -y "+byID.MessageID, "Recalled "+byID.MessageID)
	require.Equal(t, map[string]any{"id": byHandle.MessageID, "topic": "orders"}, s.object("msg recall -y "+byHandle.RecallHandle))
	s.fails(exitFailure, "msg recall -y "+plain.MessageID, "not delayed")
	s.fails(exitNotFound, "msg recall -y nonsense", "no message")
	cluster.Advance(2 * time.Minute)
	require.Equal(t, []string{"plain", "kept"}, rows(cluster.Messages("orders"), func(m *rocketmq.MessageView) string { return string(m.Body) }))
	s.fails(exitFailure, "msg recall -y "+kept.MessageID, "has been delivered")
}

func TestDevCreatesTopics(t *testing.T) {
	slow.Test(t)
	s := newShell(t)
	s.fails(exitUsage, "dev --topic orders:many", "want NAME:QUEUES")
	s.fails(exitUsage, "dev --topic a/b", "--topic a/b")
	s.startDev("--topic orders --topic payments:2:fifo" + freePorts)
	s.ok("topic list", `orders +8 `, `payments +2 `)
	s.ok("topic describe payments", "(?i)fifo")
}

func TestDevCreatesTopicsInTheNamespaceOfTheEnvironment(t *testing.T) {
	slow.Test(t)
	s := newShell(t)
	s.env["RMQ_NAMESPACE"] = "staging"
	s.startDev("--topic orders" + freePorts)
	s.ok("topic list --namespace staging", `orders +8 `)
}
