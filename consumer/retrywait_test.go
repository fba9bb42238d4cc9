package consumer_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const day = 24 * time.Hour

// A schedule is a handler that fails each message with its pauses, and then succeeds.
type schedule struct {
	pauses []time.Duration
	now    func() time.Time
	calls  chan timedCall
}

type timedCall struct {
	attempt int
	at      time.Time
}

func newSchedule(now func() time.Time, pauses ...time.Duration) *schedule {
	return &schedule{pauses: pauses, now: now, calls: make(chan timedCall, 100)}
}

func (s *schedule) handle(_ context.Context, m *rocketmq.MessageView) error {
	s.calls <- timedCall{m.Attempt, s.now()}
	if m.Attempt > len(s.pauses) {
		return nil
	}
	return consumer.RetryAfter(s.pauses[m.Attempt-1], errNo)
}

// taken returns the times between the calls for one message, which has to be done.
func (s *schedule) taken(t *testing.T) (pauses []time.Duration) {
	t.Helper()
	require.Len(t, s.calls, len(s.pauses)+1)
	before := <-s.calls
	for range s.pauses {
		call := <-s.calls
		require.Equal(t, before.attempt+1, call.attempt)
		pauses = append(pauses, call.at.Sub(before.at))
		before = call
	}
	return pauses
}

// requireKept checks that no call was early, or more than a tenth or a second late.
func (s *schedule) requireKept(t *testing.T) {
	t.Helper()
	for i, took := range s.taken(t) {
		asked := s.pauses[i]
		require.GreaterOrEqual(t, took, asked)
		require.LessOrEqual(t, took, asked+max(asked/10, time.Second))
	}
}

func (s *schedule) total() (sum time.Duration) {
	for _, pause := range s.pauses {
		sum += pause
	}
	return sum
}

// A schedule of more than a week holds while members are replaced and killed.
func TestScheduleOfRetries(t *testing.T) {
	slow.Test(t)
	for name, opts := range map[string][]testbroker.Option{
		"4.9.7":                  {testbroker.Apache("4.9.7")},
		"5.3.2":                  {testbroker.Apache("5.3.2")},
		"5.3.2 behind the proxy": {testbroker.Apache("5.3.2"), testbroker.Proxy()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := testbroker.New(t, append(opts, testbroker.TypedTopic("T", 1, testbroker.TypeNormal), testbroker.ManualClock(clusterStart))...)
			s := newSchedule(b.Now, 10*time.Second, time.Minute, 10*time.Minute, time.Hour, 6*time.Hour, day, 7*day)
			sendMany(t, b.Client(t), "T", 0, 1)
			old := start(t, newPush(t, b.Client(t), subscribeT(s.handle)))
			b.Advance(4 * time.Hour)

			network := &faultnet.Link{Over: (&net.Dialer{}).DialContext}
			doomed := b.Client(t, rocketmq.WithDialer(network.Dial))
			deployed := start(t, newPush(t, doomed, subscribeT(s.handle)))
			require.NoError(t, old.stop())
			b.Advance(16 * time.Hour)

			require.NoError(t, b.WaitIdle(t.Context()))
			network.Cut()
			_ = deployed.Close(within(t, time.Millisecond)) // Its broker is out of reach.
			_ = doomed.Close(within(t, time.Millisecond))
			b.Run(t, newPush(t, b.Client(t), subscribeT(s.handle)))
			require.NoError(t, b.WaitFinished(t.Context()))

			s.requireKept(t)
			require.Len(t, b.Messages("%RETRY%G"), 4+3+12+84, "a copy for each short pause, and one for every two hours")
			require.Empty(t, b.DeadLetters("G"))
		})
	}
}

// Times that are no level are kept, too, also if the member may not read the levels and they are shorter than the default ones.
func TestRetryAfterAnyTime(t *testing.T) {
	own := func(levels string) testbroker.Option { return testbroker.BrokerConf("messageDelayLevel=" + levels) }
	for name, opts := range map[string][]testbroker.Option{
		"default levels":      nil,
		"longer levels":       {own("15s 1m 10m")},
		"behind the proxy":    {testbroker.Proxy()},
		"hidden short levels": {testbroker.Proxy(), own("1s 2s 3s 4s")},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				s := newSchedule(time.Now, time.Millisecond, 1200*time.Millisecond, 4*time.Second, 7*time.Second, 45*time.Second, 100*time.Second)
				b.Run(t, newPush(t, b.Client(t), consumer.WithMaxAttempts(len(s.pauses)+1), subscribeT(s.handle)))
				time.Sleep(10 * time.Second) // The member finds its retry queue.
				sendMany(t, b.Client(t), "T", 0, 1)
				time.Sleep(2 * s.total())
				s.requireKept(t)
			}, opts...)
		})
	}
}

// A test that moves the brokers' clock gets its retries although the client does not know that clock.
func TestRetryAfterWithAnotherClock(t *testing.T) {
	for name, from := range map[string]time.Time{"now": {}, "in the past": clusterStart} {
		t.Run(name, func(t *testing.T) {
			b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(from))
			client, err := rocketmq.NewClient(rocketmq.WithNameServers(b.NameServers()...))
			require.NoError(t, err)
			defer func() { require.NoError(t, client.Close(context.Background())) }()
			s := newSchedule(b.Now, time.Second, 6*time.Hour)
			sendMany(t, client, "T", 0, 1)
			start(t, newPush(t, client, subscribeT(s.handle)))
			require.NoError(t, b.WaitFinished(t.Context()))
			s.requireKept(t)
		})
	}
}

// A member that may not read the levels learns from one late retry that a level is longer.
func TestHiddenLongerLevelIsMeasured(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var log logtest.Log
		s := newSchedule(time.Now, 10*time.Second, 10*time.Second)
		b.Run(t, newPush(t, b.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelWarn))), subscribeT(s.handle)))
		sendMany(t, b.Client(t), "T", 0, 1)
		time.Sleep(2 * time.Minute)
		took := s.taken(t)
		require.InDelta(t, 60, took[0].Seconds(), 1)
		require.InDelta(t, 10.5, took[1].Seconds(), 0.5)
		require.Equal(t, 1, strings.Count(log.String(), "messageDelayLevel"))
	}, testbroker.Proxy(), testbroker.BrokerConf("messageDelayLevel=1s 5s 1m"))
}

// Apache's broker reports changed levels before it uses them, which it does after its restart.
func TestDelayLevelsThatChange(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		b.On(testbroker.Op(wire.ReqGetBrokerConfig)).AfterApply().Corrupt(func(frame []byte) []byte {
			return bytes.Replace(frame, []byte("1s 5s 10s"), []byte("9s 5s 10s"), 1)
		})
		s := newSchedule(time.Now, 9*time.Second)
		b.Run(t, newPush(t, b.Client(t), subscribeT(s.handle)))
		time.Sleep(10 * time.Second) // The member finds its retry queue.
		sendMany(t, b.Client(t), "T", 0, 1)
		time.Sleep(time.Minute)
		s.requireKept(t)
	})
}

func TestBackoffOfPush(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		s := newSchedule(time.Now, 3*time.Second, 6*time.Second, 12*time.Second, 20*time.Second, 20*time.Second)
		b.Run(t, newPush(t, b.Client(t), consumer.WithBackoff(3*time.Second, 20*time.Second), consumer.WithMaxAttempts(6),
			subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				_ = s.handle(ctx, m) // only for the time
				return errNo
			})))
		time.Sleep(10 * time.Second) // The member finds its retry queue.
		sendMany(t, b.Client(t), "T", 0, 1)
		time.Sleep(2 * time.Minute)
		s.requireKept(t)
		require.Len(t, b.DeadLetters("G"), 1)
	})
}

// A pause that one request cannot hide a message for is kept at the broker, so it outlasts the member.
func TestLongRetryOfPop(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(clusterStart))
	s := newSchedule(b.Now, 2*day)
	sendMany(t, b.Client(t), "T", 0, 1)
	old := start(t, newPop(t, b.Client(t), subscribeT(s.handle)))
	b.Advance(time.Hour)
	require.NoError(t, old.stop())
	b.Run(t, newPop(t, b.Client(t), subscribeT(s.handle)))
	require.NoError(t, b.WaitFinished(t.Context()))
	s.requireKept(t)
}

// A retry that no broker takes for a while neither comes early, nor uses up its attempts meanwhile.
func TestRetryKeepsItsTimeWhileItIsRefused(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 1)
		outage := b.On(testbroker.SendMessage).Reply(rocketmq.CodeSystemError, "down")
		s := newSchedule(time.Now, 20*time.Second, 5*time.Minute)
		c := start(t, newPush(t, b.Client(t), subscribeT(s.handle)))
		time.Sleep(time.Minute)
		outage.Remove()
		time.Sleep(10 * time.Second)
		require.NoError(t, c.stop())
		b.Run(t, newPush(t, b.Client(t), subscribeT(s.handle)))
		time.Sleep(s.total())
		s.requireKept(t)
	})
}

// The steps of a wait are no failures for hooks, and no events in the history of the message.
func TestStepsAreNoAttempts(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		hooks := &hookRecorder{}
		s := newSchedule(time.Now, 45*time.Second)
		b.Run(t, newPush(t, b.Client(t, rocketmq.WithHooks(hooks)), subscribeT(s.handle)))
		sendMany(t, b.Client(t), "T", 0, 1)
		time.Sleep(time.Minute)
		require.Len(t, b.Messages("%RETRY%G"), 3)
		require.Equal(t, map[string][]string{"0": {"retry", "done"}}, hooks.outcomes())

		history, err := admin.New(b.Client(t)).History(t.Context(), "T", b.Messages("T")[0].ID)
		require.NoError(t, err)
		var events []string
		for _, e := range slices.DeleteFunc(history.Events, func(e admin.Event) bool { return e.Group == "" }) {
			events = append(events, fmt.Sprintf("%s %d %s", e.Kind, e.Attempt, e.Detail))
		}
		require.Equal(t, []string{"retry scheduled 1 for 45s", "retried 2 "}, events)
	})
}

// A retry that an operator moves to where POP finds it waits there for the rest of its time.
func TestMovedRetryKeepsItsTime(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		s := newSchedule(time.Now, 170*time.Second)
		sendMany(t, b.Client(t), "T", 0, 1)
		old := start(t, newPush(t, b.Client(t), subscribeT(s.handle)))
		time.Sleep(10 * time.Second)
		require.NoError(t, old.stop())
		time.Sleep(2 * time.Minute) // The first step ends.
		_, err := admin.New(b.Client(t)).ChangeProtocol(t.Context(), "G", admin.ProtocolChange{To: admin.GRPC})
		require.NoError(t, err)
		b.Run(t, newPop(t, b.Client(t), subscribeT(s.handle)))
		time.Sleep(2 * time.Minute)
		s.requireKept(t)
	})
}
