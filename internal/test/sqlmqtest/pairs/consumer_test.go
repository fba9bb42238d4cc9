package pairs

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// consumerFeatures has the options of the constructors.
var consumerFeatures = []feature{
	{covers: []string{"consumer.StartFrom"}, kinds: []kind{push, ordered, pop, popInOrder}, apply: withStartFrom},
	{covers: []string{"consumer.Broadcast"}, kinds: []kind{push}, apply: withBroadcast},
	{covers: []string{"consumer.WithStrategy"}, kinds: []kind{push, ordered}, apply: withStrategy},
	{covers: []string{"consumer.OnRebalance"}, kinds: []kind{push, ordered}, apply: withOnRebalance},
	{covers: []string{"consumer.OnNameLost"}, kinds: []kind{streams}, apply: withOnNameLost},
	{covers: []string{"consumer.WithInvisible"}, kinds: []kind{pop, popInOrder, streams}, apply: withInvisible},
	{covers: []string{"consumer.WithBackoff"}, apply: withBackoff},
	{covers: []string{"consumer.WithMaxAttempts"}, apply: func(s *service) {
		const attempts = 3
		s.addOption(optionOf(consumer.WithMaxAttempts(attempts)))
		s.whileRunning.add(func() {
			s.send(&script{failures: attempts, exhausted: true}, &script{})
			s.settle()
		})
	}},
	{covers: []string{"consumer.RetryUndecodable"}, apply: func(s *service) {
		s.retryUndecodable = true
		s.addOption(optionOf(consumer.RetryUndecodable()))
	}},
	{covers: []string{"consumer.WithDeadLetterReason"}, apply: func(s *service) {
		s.hidesReasons = true
		s.addOption(optionOf(consumer.WithDeadLetterReason(false)))
	}},
	{covers: []string{"consumer.WithHandlerTimeout"}, apply: withHandlerTimeout},
	{covers: []string{"consumer.WithStuckAfter"}, apply: withStuckAfter},
	{covers: []string{"rocketmq.WithTrace"}, apply: withTrace},
	{covers: []string{"consumer.WithDrainTimeout"}, apply: withDrainTimeout},
}

// withStartFrom sends events before the group's first start. It sends two, because a POP that starts at the end includes the last one.
func withStartFrom(s *service) {
	s.addOption(optionOf(consumer.StartFrom(rocketmq.Earliest())))
	s.beforeStart.add(func() {
		for range 2 {
			e := &script{account: "d", early: true}
			m := s.prepare(e)
			_, err := s.producer.Send(context.WithValue(s.t.Context(), tenantKey{}, e.tenant), m)
			require.NoError(s.t, err)
		}
		s.cluster.EvictFromMemory()
		time.Sleep(time.Second) // The events must be older than the consumer.
	})
}

func withBroadcast(s *service) {
	offsets := consumer.MemoryOffsets()
	s.broadcast = true
	s.addOption(optionOf(consumer.Broadcast(offsets)))
	s.afterStop.add(func() {
		want := map[rocketmq.Queue]int64{}
		for _, m := range s.cluster.Messages(topic) {
			if !s.journal.script(idOf(m)).abandoned {
				want[m.Queue] = m.Offset + 1
			}
		}
		for q, offset := range want {
			saved, err := offsets.Load(s.t.Context(), group, []rocketmq.Queue{q})
			require.NoError(s.t, err)
			assert.Equal(s.t, offset, saved[q], "the offset of %v in the store", q)
		}
	})
}

// countingStrategy counts the allocations of a strategy.
type countingStrategy struct {
	rebalance.Strategy
	calls atomic.Int64
}

func (c *countingStrategy) Allocate(in rebalance.Input) ([]rocketmq.Queue, error) {
	c.calls.Add(1)
	return c.Strategy.Allocate(in)
}

func withStrategy(s *service) {
	strategy := &countingStrategy{Strategy: rebalance.AveragelyByCircle()}
	s.addOption(optionOf(consumer.WithStrategy(strategy)))
	s.afterStop.add(func() { assert.Positive(s.t, strategy.calls.Load()) })
}

func withOnRebalance(s *service) {
	var assigned, released []rocketmq.Queue
	s.addOption(optionOf(consumer.OnRebalance(func(_ context.Context, r consumer.Rebalance) {
		switch {
		case r.Topic != topic:
		case r.Kind == consumer.Assigned:
			assigned = append(assigned, r.Queues...)
		default:
			released = append(released, r.Queues...)
		}
	})))
	s.afterStop.add(func() {
		assert.Len(s.t, assigned, queues)
		assert.ElementsMatch(s.t, assigned, released, "each assigned queue is revoked or lost, once")
	})
}

func withOnNameLost(s *service) {
	var lost []string
	s.addOption(optionOf(consumer.OnNameLost(func(_ context.Context, name string) {
		s.journal.update(func() { lost = append(lost, name) })
	})))
	s.whileRunning.add(func() {
		first := s.consumer.(*consumer.Streams)
		require.NoError(s.t, first.Follow(s.t.Context(), "spare"))
		idle := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
		second, err := consumer.NewStreams(s.cluster.Client(s.t), group, consumer.Subscribe(topic, selector.All(), idle))
		require.NoError(s.t, err)
		s.cluster.Run(s.t, second)
		require.NoError(s.t, second.Follow(s.t.Context(), "spare"))
		s.await("the name is lost", func() bool { return len(snapshot(s.journal, &lost)) > 0 })
		assert.Equal(s.t, []string{"spare"}, snapshot(s.journal, &lost))
		assert.Equal(s.t, accounts, first.Following())
	})
}

// withInvisible holds a call for longer than the invisible time. The invariants check that its event does not come again.
func withInvisible(s *service) {
	const invisible = 3 * time.Second
	s.addOption(optionOf(consumer.WithInvisible(invisible)))
	s.whileRunning.add(func() {
		held := &script{hold: make(chan struct{})}
		s.send(held)
		s.awaitCall(held)
		extensions := s.cluster.On(testbroker.ChangeInvisible).Observe(func(c *testbroker.Call) {
			millis, _ := c.Field("invisibleTime")
			assert.Equal(s.t, strconv.FormatInt(invisible.Milliseconds(), 10), millis)
		})
		time.Sleep(invisible + time.Second)
		extensions.Remove()
		assert.Positive(s.t, extensions.Hits(), "extensions of the invisible time")
		close(held.hold)
		s.settle()
	})
}

func withBackoff(s *service) {
	const first, limit = 2 * time.Second, 3 * time.Second
	s.addOption(optionOf(consumer.WithBackoff(first, limit)))
	s.whileRunning.add(func() {
		e := &script{failures: 2}
		s.send(e)
		s.settle()
		calls := s.journal.callsWith(e)
		for i, pause := range []time.Duration{first, limit} {
			due := calls[i].ended.Add(pause).Truncate(time.Millisecond) // Brokers count in milliseconds.
			assert.WithinRange(s.t, calls[i+1].began, due, due.Add(slack), "attempt %d", i+2)
		}
	})
}

func withHandlerTimeout(s *service) {
	const timeout = 5 * time.Second // longer than other features hold a call
	s.addOption(optionOf(consumer.WithHandlerTimeout(timeout)))
	s.whileRunning.add(func() {
		e := &script{failures: 1, work: func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Attempt > 1 {
				return nil
			}
			<-ctx.Done()
			assert.ErrorIs(s.t, context.Cause(ctx), consumer.ErrHandlerTimeout)
			return ctx.Err()
		}}
		s.send(e)
		s.settle()
		c := s.journal.callsWith(e)[0]
		assert.WithinDuration(s.t, c.began.Add(timeout), c.ended, callTime)
	})
}

// onStuck is a function as a rocketmq.HookStuck.
type onStuck func(rocketmq.StuckInfo)

func (f onStuck) OnStuck(s rocketmq.StuckInfo) { f(s) }

func withStuckAfter(s *service) {
	const after = 2 * time.Second
	var reports []rocketmq.StuckInfo
	s.addOption(optionOf(consumer.WithStuckAfter(after)))
	s.clientOptions = append(s.clientOptions, rocketmq.WithHooks(onStuck(func(info rocketmq.StuckInfo) {
		if info.Reason == rocketmq.StuckPostponed {
			s.journal.update(func() { reports = append(reports, info) })
		}
	})))
	s.whileRunning.add(func() {
		reported := func() bool { return len(snapshot(s.journal, &reports)) > 0 }
		began := time.Now()
		s.send(&script{account: "d", work: func(context.Context, *rocketmq.MessageView) error {
			if reported() {
				return nil
			}
			return consumer.Postpone(time.Second, errFailed)
		}})
		s.await("the queue is stuck", reported)
		assert.Less(s.t, time.Since(began), 3*after)
		s.settle()
	})
	s.afterStop.add(func() {
		require.Len(s.t, reports, 1)
		assert.Equal(s.t, group, reports[0].Group)
		assert.ErrorIs(s.t, reports[0].Err, errFailed)
	})
}

func withTrace(s *service) {
	const traces = "traces"
	s.clusterOptions = append(s.clusterOptions, testbroker.Topic(traces, 1))
	s.clientOptions = append(s.clientOptions, rocketmq.WithTrace(traces))
	s.afterStop.add(func() {
		var records strings.Builder
		for _, m := range s.cluster.Messages(traces) {
			records.Write(m.Body)
		}
		for _, r := range s.effects() {
			assert.True(s.t, strings.Contains(records.String(), r.m.ID), "%s has no trace", r.script.id)
		}
	})
}

func withDrainTimeout(s *service) {
	const timeout = 2 * time.Second
	hanging := &script{abandoned: true, work: func(ctx context.Context, _ *rocketmq.MessageView) error {
		<-ctx.Done()
		return ctx.Err()
	}}
	var stopping time.Time
	s.failsToDrain = true
	s.addOption(optionOf(consumer.WithDrainTimeout(timeout)))
	s.beforeStop.add(func() {
		s.addTo(s.store, hanging) // Send would wait for the database, which the hanging call occupies.
		s.awaitCall(hanging)
		stopping = time.Now()
	})
	s.afterStop.add(func() {
		var drain *consumer.DrainError
		require.ErrorAs(s.t, s.stopErr, &drain)
		assert.Equal(s.t, 1, drain.Handlers)
		assert.WithinDuration(s.t, stopping.Add(timeout), s.journal.callsWith(hanging)[0].ended, callTime)
	})
}
