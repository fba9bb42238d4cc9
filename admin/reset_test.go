package admin_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// pushing is a cluster whose broker pushes resets to the members, as those of
// 4.9 do. Its clock is moved by hand.
func pushing(t *testing.T) (*broker.Broker, *clock.Manual, func() *rocketmq.Client) {
	t.Helper()
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return ln
	}
	ns, err := namesrv.Start(t.Context(), namesrv.Config{Listener: listen()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ns.Close(context.Background())) })
	cfg := config.Default()
	cfg.Name, cfg.Listener, cfg.NameServers = "broker-a", listen(), []string{ns.Addr()}
	cfg.Store.FS, cfg.Store.Dir, cfg.Store.CommitLogFileSize = mfile.NewMemory(), "broker-a", 4<<20
	cfg.Store.DiskUsage = func(string) (float64, error) { return 0, nil }
	cfg.ServerSideReset = false
	c := clock.NewManual(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	cfg.Clock, cfg.Liveness = c, clock.Real()
	b, err := broker.Start(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close(context.Background())) })
	return b, c, func() *rocketmq.Client {
		cl, err := rocketmq.NewClient(rocketmq.WithNameServers(ns.Addr()))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, cl.Close(context.Background())) })
		return cl
	}
}

// seen counts what a handler got, by offset.
type seen struct {
	mu sync.Mutex
	n  map[int64]int
}

func (s *seen) handler() consumer.Handler {
	return consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.n[m.Offset]++
		return nil
	})
}

func (s *seen) is(t *testing.T, want map[int64]int) {
	t.Helper()
	require.Eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for off, n := range want {
			if s.n[off] < n {
				return false
			}
		}
		return true
	}, 15*time.Second, time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	require.Equal(t, want, s.n)
}

// A reset where the broker pushes: the group is moved by its members, or if none is
// there by whoever asks.
func TestResetThatIsPushed(t *testing.T) {
	slow.Test(t)
	b, c, client := pushing(t)
	require.NoError(t, b.CreateTopic(t.Context(), "T", 1))
	cl := client()
	a := admin.New(cl)
	half := time.Time{}
	for i := range 2 {
		send(t, cl, "T", 5)
		if i == 0 {
			half = c.Now().Add(30 * time.Minute)
			c.Advance(time.Hour)
		}
	}
	got := &seen{n: map[int64]int{}}
	member := func() *consumer.Push {
		p, err := consumer.NewPush(client(), "G", consumer.StartFrom(rocketmq.Earliest()), consumer.Subscribe("T", selector.All(), got.handler()))
		require.NoError(t, err)
		return p
	}
	stored := func() int64 {
		off, _ := b.Offset("G", "T", 0)
		return off
	}
	reset := func(to rocketmq.Position, want int64) {
		t.Helper()
		offs, err := a.ResetOffset(t.Context(), "G", "T", to)
		require.NoError(t, err)
		require.Equal(t, []admin.QueueOffset{{Queue: rocketmq.Queue{Topic: "T", Broker: "broker-a"}, Offset: want}}, offs)
	}
	p := member()
	ended := make(chan error, 1)
	go func() { ended <- p.Run(context.Background()) }()
	want := map[int64]int{0: 1, 1: 1, 2: 1, 3: 1, 4: 1, 5: 1, 6: 1, 7: 1, 8: 1, 9: 1}
	got.is(t, want)
	require.Eventually(t, func() bool { return stored() == 10 }, 15*time.Second, time.Millisecond)

	reset(rocketmq.AtTime(half), 5)
	for off := int64(5); off < 10; off++ {
		want[off]++
	}
	got.is(t, want)
	require.Eventually(t, func() bool { return stored() == 10 }, 15*time.Second, time.Millisecond)
	_, err := a.ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(3))
	require.ErrorIs(t, err, rocketmq.ErrUnsupported, "it can only be told a time")
	require.NoError(t, p.Close(t.Context()))
	require.NoError(t, <-ended)
	require.EqualValues(t, 10, stored())
	got.is(t, want)

	reset(rocketmq.Earliest(), 0)
	require.Zero(t, stored())
	reset(rocketmq.AtTime(half), 5)
	reset(rocketmq.Latest(), 10)
	reset(rocketmq.AtOffset(8), 8)
	require.EqualValues(t, 8, stored())
	_, err = a.ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(11))
	require.ErrorIs(t, err, rocketmq.ErrOffset)
	run(t, member(), nil)
	want[8]++
	want[9]++
	got.is(t, want)
}

// Brokers that push resets refuse one while a queue has no offset, as it has when a member is starting.
func TestResetOfARunningGroupThatLacksAnOffset(t *testing.T) {
	b, _, client := pushing(t)
	require.NoError(t, b.CreateTopic(t.Context(), "T", 1))
	require.NoError(t, b.CreateTopic(t.Context(), "Next", 1))
	cl := client()
	send(t, cl, "T", 1)
	send(t, cl, "Next", 5)
	got := &seen{n: map[int64]int{}}
	p, err := consumer.NewPush(client(), "G", consumer.StartFrom(rocketmq.Earliest()), consumer.Subscribe("T", selector.All(), got.handler()))
	require.NoError(t, err)
	run(t, p, nil)
	got.is(t, map[int64]int{0: 1})

	offs, err := admin.New(cl).ResetOffset(t.Context(), "G", "Next", rocketmq.Latest())
	require.NoError(t, err)
	require.Equal(t, []admin.QueueOffset{{Queue: rocketmq.Queue{Topic: "Next", Broker: "broker-a"}, Offset: 5}}, offs)
	stored, _ := b.Offset("G", "Next", 0)
	require.EqualValues(t, 5, stored)
}

func TestResetWarnsIfItCannotMoveTheMark(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1))
	send(t, b.Client(t), "T", 5)
	var log logtest.Log
	a := admin.New(b.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo))))
	const warning = "the next member may skip new ones"

	_, err := a.ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(3))
	require.NoError(t, err)
	require.NotContains(t, log.String(), warning)

	b.On(testbroker.PullMessage).Reply(rocketmq.CodeSystemError, "disk error")
	moved, err := a.ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(4))
	require.NoError(t, err)
	require.EqualValues(t, 4, moved[0].Offset)
	require.Contains(t, log.String(), warning)
}

func TestResetReportsThatTheListOfFinishedMessagesStays(t *testing.T) {
	const text = "the next member may leave out messages"
	reset := func(t *testing.T, e *env, code int32, log *logtest.Log) error {
		a := e.intercepted(func(f *wire.Frame) *answer {
			var h wire.QueryOffsetRequest
			if f.Code == wire.ReqQueryConsumerOffset && h.DecodeExt(f) == nil && h.QueueID == wire.FinishedQueue(0, 0) {
				return &answer{Code: code}
			}
			return nil
		}, rocketmq.WithLogger(log.Logger(slog.LevelWarn)))
		moved, err := a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest())
		require.Len(t, moved, 4, "the offsets of both brokers are stored")
		return err
	}

	t.Run("a missing permission is a warning", func(t *testing.T) {
		virtual(t, func(t *testing.T, e *env) {
			var log logtest.Log
			require.NoError(t, reset(t, e, wire.RespNoPermission, &log))
			require.Equal(t, 1, strings.Count(log.String(), text), log.String())
		})
	})
	t.Run("another failure is an error", func(t *testing.T) {
		virtual(t, func(t *testing.T, e *env) {
			require.ErrorContains(t, reset(t, e, wire.RespSystemError, new(logtest.Log)), text)
		})
	})
}

func TestResetRefusals(t *testing.T) {
	_, _, client := pushing(t)
	a := admin.New(client())
	_, err := a.ResetOffset(t.Context(), "G", "T", rocketmq.Position{})
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	_, err = a.ResetOffset(t.Context(), "G", "Absent", rocketmq.Earliest())
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
}

// A group can be given its place before it exists: its first member begins there.
func TestResetOfAGroupThatDoesNotExistYet(t *testing.T) {
	for name, start := range map[string]func(t *testing.T) func() *rocketmq.Client{
		"noted by the broker": func(t *testing.T) func() *rocketmq.Client {
			b := testbroker.New(t, testbroker.Topic("T", 1))
			return func() *rocketmq.Client { return b.Client(t) }
		},
		"pushed to members": func(t *testing.T) func() *rocketmq.Client {
			b, _, client := pushing(t)
			require.NoError(t, b.CreateTopic(t.Context(), "T", 1))
			return client
		},
	} {
		for _, to := range []rocketmq.Position{rocketmq.AtOffset(3), rocketmq.StrictLatest()} {
			t.Run(name+"/"+to.String(), func(t *testing.T) {
				client := start(t)
				cl := client()
				send(t, cl, "T", 5)
				offs, err := admin.New(cl).ResetOffset(t.Context(), "New", "T", to)
				require.NoError(t, err)
				require.Len(t, offs, 1)
				send(t, cl, "T", 1)
				got := &seen{n: map[int64]int{}}
				p, err := consumer.NewPush(client(), "New", consumer.StartFrom(rocketmq.Earliest()), consumer.Subscribe("T", selector.All(), got.handler()))
				require.NoError(t, err)
				run(t, p, nil)
				want := map[int64]int{}
				for off := offs[0].Offset; off < 6; off++ {
					want[off] = 1
				}
				got.is(t, want)
			})
		}
	}
}
