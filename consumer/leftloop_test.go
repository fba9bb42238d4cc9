package consumer_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// leaveAt loops over the messages, and leaves at an offset. It returns the offsets that it has had.
func leaveAt(t *testing.T, l *consumer.LitePull, offset int64, last func()) (got []int64) {
	for m, err := range l.Messages(within(t, time.Minute)) {
		require.NoError(t, err)
		got = append(got, m.Offset)
		if m.Offset >= offset {
			last()
			break
		}
	}
	return got
}

func TestMessageAtWhichALoopIsLeftComesAgain(t *testing.T) {
	q := rocketmq.Queue{Topic: "T", Broker: "broker-a"}
	nothing := func() {}
	for name, opts := range map[string][]consumer.LitePullOption{
		"FromTopic":  {earliest, fromT},
		"FromQueues": {earliest, consumer.FromQueues(q)},
		"manual":     {earliest, fromT, consumer.WithManualCommit()},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				fill(t, b, "T", 8, []byte("m"))
				l := newLite(t, b.Client(t), opts...)
				require.Equal(t, []int64{0, 1}, leaveAt(t, l, 1, nothing))
				require.Equal(t, []int64{1}, leaveAt(t, l, 1, nothing))
				require.Panics(t, func() { leaveAt(t, l, 2, func() { panic("failed") }) })

				l.Pause(q)
				_, err := l.Poll(within(t, time.Minute))
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.NoError(t, l.Commit(t.Context()))
				committed, _ := b.Offset("G", q)
				require.EqualValues(t, 2, committed, "neither a poll that does not return it confirms it, nor a commit after that")
				l.Resume(q)
				msgs, err := l.Poll(within(t, time.Minute))
				require.NoError(t, err)
				require.EqualValues(t, 2, msgs[0].Offset)

				commit := func() { require.NoError(t, l.Commit(t.Context())) }
				require.Equal(t, []int64{3}, leaveAt(t, l, 3, commit))
				require.Equal(t, []int64{4}, leaveAt(t, l, 4, nothing))
				commit()
				require.Equal(t, []int64{5}, leaveAt(t, l, 5, nothing))
				require.NoError(t, l.Seek(t.Context(), q, rocketmq.AtOffset(7)))
				require.Equal(t, []int64{7}, leaveAt(t, l, 7, nothing))
				require.Equal(t, []int64{7}, leaveAt(t, l, 7, nothing), "also as the last one of its queue")
			})
		})
	}
}

func TestNextOwnerGetsTheMessageAtWhichALoopWasLeft(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		fill(t, b, "T", 2, []byte("m"))
		l := newLite(t, b.Client(t, rocketmq.WithInstanceName("b")), earliest, fromT)
		leaveAt(t, l, 1, func() {})
		next := newLite(t, b.Client(t, rocketmq.WithInstanceName("a")), earliest, fromT)
		go func() { _ = next.Ready(t.Context()) }()
		time.Sleep(time.Second)
		_, err := l.Poll(within(t, time.Second))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		msgs, err := next.Poll(within(t, 5*time.Second))
		require.NoError(t, err, "without the drain timeout")
		require.EqualValues(t, 1, msgs[0].Offset)
	})
}

func TestPollsThatOverlapAreRefused(t *testing.T) {
	for name, opts := range map[string][]consumer.LitePullOption{"default": {earliest, fromT}, "manual": {earliest, fromT, consumer.WithManualCommit()}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				l := newLite(t, b.Client(t), opts...)
				refused := func() {
					_, err := l.Poll(within(t, time.Second))
					require.ErrorContains(t, err, "another goroutine is polling")
					for _, err := range l.Messages(within(t, time.Second)) {
						require.ErrorContains(t, err, "another goroutine is polling")
					}
				}
				polled := resultOf(t.Context(), func(ctx context.Context) error {
					_, err := l.Poll(ctx)
					return err
				})
				synctest.Wait()
				refused()
				fill(t, b, "T", 1, []byte("m"))
				require.NoError(t, <-polled)

				fill(t, b, "T", 1, []byte("m"))
				leaveAt(t, l, 1, refused)
				require.NoError(t, l.Close(t.Context()))
				committed, _ := b.Offset("G", rocketmq.Queue{Topic: "T", Broker: "broker-a"})
				require.LessOrEqual(t, committed, int64(1), "a refused poll confirms nothing")
			})
		})
	}
}
