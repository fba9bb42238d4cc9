package producer_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

func tagged(key, tag string) *rocketmq.Message {
	m := keyed(key)
	m.Tag = tag
	return m
}

func (l *line) refuseTag(tag string, code int32) {
	l.b.refusing(func(r *poolRequest) (int32, string) {
		if r.has(tag) {
			return code, ""
		}
		return 0, ""
	})
}

// What waits behind a failed send does not overtake it, and does not look invalid itself.
func TestSendsBehindAFailureFail(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.refuseTag("bad", wire.RespMessageIllegal)
		l.sendKeys(4, 2)
		l.send(t.Context(), tagged("key0", "bad"))
		l.sendKeys(20, 2)
		_, err := l.p.Send(t.Context(), keyed("key0"))
		require.ErrorIs(t, err, rocketmq.ErrEarlierFailed, "a synchronous call waits behind it, too")

		require.Len(t, l.finish(), 1+10)
		require.ErrorIs(t, l.err(4), rocketmq.ErrInvalidMessage)
		for i := 5; i < 25; i += 2 {
			require.ErrorIs(t, l.err(i), rocketmq.ErrEarlierFailed)
			require.NotErrorIs(t, l.err(i), rocketmq.ErrInvalidMessage)
			require.True(t, rocketmq.IsRetryable(l.err(i)))
		}

		l.sendKeys(6, 2)
		require.Len(t, l.finish(), 1+10, "later calls go ahead")
	})
}

// A callback can send its message again, and so can those of the messages behind it.
func TestCallbacksRepeatFailedSendsInOrder(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.refuseTag("bad", wire.RespMessageIllegal)
		again := make(chan rocketmq.SendResult, 1)
		l.p.SendAsync(t.Context(), tagged("k", "bad"), func(rocketmq.SendResult, error) {
			l.p.SendAsync(t.Context(), keyed("k"), func(res rocketmq.SendResult, _ error) { again <- res })
		})
		for range 50 {
			l.send(t.Context(), keyed("k"))
		}
		require.Equal(t, rocketmq.SendOK, (<-again).Status)
		require.NoError(t, l.p.Flush(t.Context()))
		require.Len(t, l.b.messages(), 1)
	})
}

// Messages that are still in slow middleware count as waiting.
func TestFailureReachesIntoMiddleware(t *testing.T) {
	slow := producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			time.Sleep(10 * roundTrip)
			if m.Tag == "refused here" {
				return rocketmq.SendResult{}, errors.New("mine")
			}
			return next(ctx, m)
		}
	})
	for _, tag := range []string{"bad", "refused here"} {
		inLine(t, func(t *testing.T, l *line) {
			l.refuseTag("bad", wire.RespMessageIllegal)
			l.send(t.Context(), tagged("key0", tag))
			l.sendKeys(3, 1)
			require.Len(t, l.finish(), 4)
			require.ErrorIs(t, l.err(3), rocketmq.ErrEarlierFailed)
		}, slow)
	}
}

// A message whose context ends in the line only takes those with it that are behind it at that moment.
func TestCancelledSendFailsThoseBehindIt(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		cancelled, cancel := context.WithCancel(t.Context())
		l.sendKeys(3, 1)
		l.send(cancelled, keyed("key0"))
		l.sendKeys(2, 1)
		cancel()
		synctest.Wait()
		l.sendKeys(2, 1)
		require.Len(t, l.finish(), 3)
		require.ErrorIs(t, l.err(3), context.Canceled)
		require.ErrorIs(t, l.err(4), rocketmq.ErrEarlierFailed)
		require.ErrorIs(t, l.err(5), rocketmq.ErrEarlierFailed)
		require.NotErrorIs(t, l.err(5), context.Canceled)
	})
}

// Middleware that repeats retryable failures does not take a message past the one that has failed.
func TestRetryingMiddlewareDoesNotOvertake(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.refuseTag("bad", wire.RespMessageIllegal)
		l.send(t.Context(), tagged("key0", "bad"))
		l.sendKeys(3, 1)
		require.Len(t, l.finish(), 4)
	}, producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			res, err := next(ctx, m)
			if rocketmq.IsRetryable(err) {
				return next(ctx, m)
			}
			return res, err
		}
	}))
}

// A call that is blocked because too many sends are in flight waits behind them, too.
func TestBlockedSendFailsWithThoseBeforeIt(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.refuseTag("bad", wire.RespMessageIllegal)
		l.send(t.Context(), tagged("key0", "bad"))
		l.sendKeys(4, 1)
		require.Len(t, l.finish(), 5)
	}, producer.WithMaxInFlight(4))
}

// The application cannot know of a failure before its callback, so its calls until then fail, too.
func TestKeyFailsUntilTheCallbackBegins(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		release := make(chan struct{})
		l.p.SendAsync(t.Context(), nil, func(rocketmq.SendResult, error) { <-release })
		invalid := keyed("key0")
		invalid.Body = nil
		l.send(t.Context(), invalid)
		synctest.Wait()
		l.sendKeys(2, 2)
		_, err := l.p.Send(t.Context(), keyed("key0"))
		require.ErrorIs(t, err, rocketmq.ErrEarlierFailed)
		synctest.Wait()
		close(release)
		require.Len(t, l.finish(), 2)
		require.ErrorIs(t, l.err(1), rocketmq.ErrEarlierFailed)

		l.sendKeys(2, 2)
		require.Len(t, l.finish(), 2)
	})
}

// An application that collects failed sends has those of a key in their order.
func TestCallbacksOfFailedSendsKeepTheirOrder(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.refuseTag("bad", wire.RespMessageIllegal)
		var order []int
		for i := range 200 {
			l.p.SendAsync(t.Context(), tagged("k", "bad"), func(rocketmq.SendResult, error) { order = append(order, i) })
			if i%50 == 49 {
				time.Sleep(roundTrip) // The next call meets the failure.
			}
		}
		require.NoError(t, l.p.Flush(t.Context()))
		require.IsIncreasing(t, order)
	})
}
