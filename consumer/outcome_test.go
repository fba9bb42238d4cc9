package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// outcomeErr is an error type of an application that wraps another error with As and Is
// methods.
type outcomeErr struct{ hidden error }

func (e *outcomeErr) Error() string        { return "an application's own error" }
func (e *outcomeErr) As(target any) bool   { return errors.As(e.hidden, target) }
func (e *outcomeErr) Is(target error) bool { return errors.Is(e.hidden, target) }

// An outcome counts wherever errors.As finds it: joined with other errors, wrapped, or
// behind an As method. The results of single messages are kept.
func TestOutcomesInsideOtherErrors(t *testing.T) {
	no, other := errors.New("no"), errors.New("could not write the audit log")
	const retry, dead, minute = 0, -1, 5 // delay levels
	for name, tc := range map[string]struct {
		err  error
		want map[int64]int32 // offsets sent back, with their delay levels
	}{
		"batch error joined":          {errors.Join(consumer.BatchError{nil, no, nil, nil}, other), map[int64]int32{1: retry}},
		"batch error joined second":   {errors.Join(other, consumer.BatchError{nil, no, nil, nil}), map[int64]int32{1: retry}},
		"batch error wrapped in join": {errors.Join(other, fmt.Errorf("batch: %w", consumer.BatchError{no, nil, nil, nil})), map[int64]int32{0: retry}},
		"batch error wrapped twice":   {fmt.Errorf("%w, and %w", other, consumer.BatchError{nil, nil, no, nil}), map[int64]int32{2: retry}},
		"batch error behind As":       {&outcomeErr{consumer.BatchError{nil, nil, nil, no}}, map[int64]int32{3: retry}},
		"acked joined":                {errors.Join(other, consumer.Acked(2, no)), map[int64]int32{2: retry}},
		"dead letter in a batch":      {consumer.BatchError{nil, errors.Join(other, consumer.DeadLetter(no)), nil, nil}, map[int64]int32{1: dead}},
		"dead letter joined":          {errors.Join(other, consumer.DeadLetter(no)), map[int64]int32{0: dead, 1: dead, 2: dead, 3: dead}},
		"retry after joined":          {errors.Join(other, consumer.RetryAfter(time.Minute, no)), map[int64]int32{0: minute, 1: minute, 2: minute, 3: minute}},
		"retry after in a batch":      {errors.Join(consumer.BatchError{nil, nil, nil, errors.Join(other, consumer.RetryAfter(time.Minute, no))}, other), map[int64]int32{3: minute}},
		"plain errors joined":         {errors.Join(other, no), map[int64]int32{0: retry, 1: retry, 2: retry, 3: retry}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				putMany(b, 0, 0, 4)
				c := start(t, newPush(t, b.client(), earliest, noReasons, consumer.Subscribe("T", selector.All(),
					consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
						if len(msgs) == 4 {
							return tc.err
						}
						return nil // messages that were not attempted, one by one
					}), consumer.Batch(4), consumer.Concurrency(1))))
				synctest.Wait()
				got := map[int64]int32{}
				for _, s := range b.sendBacks {
					got[s.Offset] = s.DelayLevel
				}
				for _, s := range b.sends {
					require.Equal(t, "5", s.props.Text("DELAY"))
					got[int64(s.body[0]-'0')] = minute
				}
				require.Equal(t, tc.want, got)
				require.NoError(t, c.stop())
				require.EqualValues(t, 4, b.stored("T", 0))
			})
		})
	}
}

// The log says which attempt failed, and when the next one is or why there is none.
func TestFailuresInTheLog(t *testing.T) {
	const again, last = "message failed, retrying it", "message failed, sending it to the dead letters"
	for name, tc := range map[string]struct {
		had  int32 // earlier attempts
		err  error
		opts []consumer.PushOption
		line string
		next any
	}{
		"first attempt":         {0, errNo, nil, again, 10 * time.Second},
		"third attempt":         {2, errNo, nil, again, time.Minute},
		"with a delay":          {0, consumer.RetryAfter(7*time.Second, errNo), nil, again, 7 * time.Second},
		"last attempt":          {2, errNo, []consumer.PushOption{consumer.WithMaxAttempts(3)}, last, nil},
		"dead letter":           {0, consumer.DeadLetter(errNo), nil, last, nil},
		"the broker's limit":    {16, errNo, nil, last, nil},
		"far beyond the levels": {40, errNo, []consumer.PushOption{consumer.WithMaxAttempts(100)}, again, 2 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.put("T", 0, "m", func(r *wire.Record) { r.ReconsumeTimes = tc.had })
				logs := &logRecords{}
				c := start(t, newPush(t, b.client(logs.option()), append(tc.opts, earliest,
					subscribeT(func(context.Context, *rocketmq.MessageView) error { return tc.err }))...))
				synctest.Wait()
				require.NoError(t, c.stop())
				lines := logs.attrs(tc.line)
				require.Len(t, lines, 1)
				require.EqualValues(t, tc.had+1, lines[0]["message"].(*rocketmq.MessageView).Attempt)
				require.NotContains(t, lines[0], "attempt", "it is a part of the message")
				require.Equal(t, tc.next, lines[0]["retry_in"])
				require.ErrorIs(t, lines[0]["err"].(error), errNo)
			})
		})
	}
}

func TestFailuresInTheLogInOrder(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "m")
		logs := &logRecords{}
		c := start(t, newOrdered(t, b.client(logs.option()), consumer.WithMaxAttempts(3),
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				return consumer.RetryAfter(20*time.Second, errNo)
			})))
		synctest.Sleep(time.Minute)
		require.NoError(t, c.stop())
		failures := logs.attrs("message failed, suspending its queue")
		require.Len(t, failures, 2)
		for i, line := range failures {
			require.Equal(t, i+1, line["message"].(*rocketmq.MessageView).Attempt)
			require.Equal(t, 20*time.Second, line["retry_in"])
		}
		last := logs.attrs("message failed, sending it to the dead letters")
		require.Len(t, last, 1)
		require.Equal(t, 3, last[0]["message"].(*rocketmq.MessageView).Attempt)
	})
}

func TestOutcomeTexts(t *testing.T) {
	for suffix, cause := range map[string]error{"": nil, ": busy": errors.New("busy")} {
		require.EqualError(t, consumer.RetryAfter(time.Second, cause), "retry after 1s"+suffix)
		require.EqualError(t, consumer.DeadLetter(cause), "dead letter"+suffix)
	}
	require.EqualError(t, consumer.Acked(2, nil), "first 2 messages done")
}
