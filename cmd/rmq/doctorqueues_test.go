package main

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
)

// A group without lag whose offset is beyond the end is found, online or not, and gets all messages after the fix.
func TestDoctorOffsetBeyondEnd(t *testing.T) {
	slow.Test(t)
	for _, online := range []bool{false, true} {
		s, c := withCluster(t)
		s.ok("send orders x -c 10")
		var handled atomic.Int64
		m, err := consumer.NewPush(c.Client(t), "billing", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
				handled.Add(1)
				return nil
			})))
		require.NoError(t, err)
		if online {
			c.Run(t, m)
			require.NoError(t, c.WaitIdle(t.Context()))
		}
		before := handled.Load()
		pull, err := consumer.NewPull(c.Client(t), "billing")
		require.NoError(t, err)
		require.NoError(t, pull.Commit(t.Context(), rocketmq.Queue{Topic: "orders", Broker: "broker-a"}, 5000))
		f := s.finds("doctor", "offset-beyond-end")[0]
		require.Contains(t, f.Problem, "at offset 5000, but the queue ends at 10")
		s.ok("lag billing", "the queue ends at 10")
		s.fix(f)
		if !online {
			c.Run(t, m)
		}
		require.Eventually(t, func() bool { return handled.Load() >= before+10 }, patience, 10*time.Millisecond)
		s.finds("doctor")
	}
}

// A hot key is named without a command, and is gone once the handler is faster.
func TestDoctorHotKey(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	s.ok("topic create payments -q 4")
	var fast atomic.Bool
	m, err := consumer.NewOrdered(c.Client(t), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("payments", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			if !fast.Load() {
				time.Sleep(20 * time.Millisecond)
			}
			return nil
		})))
	require.NoError(t, err)
	c.Run(t, m)
	s.ok("send payments x -q -c 2000 --sharding-key whale")
	const line = "doctor --stuck-after 300ms"
	f := s.finds(line, "hot-queue")[0]
	require.Contains(t, f.Problem, `the key "whale"`)
	require.Empty(t, f.Command)
	fast.Store(true)
	s.finds(line)
}
