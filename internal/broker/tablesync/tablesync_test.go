package tablesync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/groups"
	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

var (
	errDown = errors.New("connection refused")
	start   = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
)

// master is the other side: a function for each request code.
type master struct {
	t *testing.T

	mu      sync.Mutex // guards all below
	answers map[int32]func(f *wire.Frame) wire.Command
	calls   []int32
	down    bool
}

func (m *master) set(code int32, answer func(f *wire.Frame) wire.Command) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answers[code] = answer
}

// body makes the master answer with a body.
func (m *master) body(code int32, body string) {
	m.set(code, func(*wire.Frame) wire.Command { return wire.Command{Body: []byte(body)} })
}

func (m *master) setDown(down bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.down = down
}

func (m *master) call(_ context.Context, cmd *wire.Command) (*wire.Frame, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls = append(m.calls, cmd.Code)
	if m.down {
		return nil, errDown
	}
	answer := m.answers[cmd.Code]
	if answer == nil {
		return frame(m.t, &wire.Command{Code: wire.RespRequestCodeNotSupported, Remark: "not supported"}), nil
	}
	resp := answer(frame(m.t, cmd))
	return frame(m.t, &resp), nil
}

func frame(t *testing.T, c *wire.Command) *wire.Frame {
	var f wire.Frame
	require.NoError(t, f.Decode(c.Append(nil, wire.Head{})))
	return &f
}

// slave is a syncer with the tables of a slave.
type slave struct {
	*Syncer
	t       *testing.T
	clock   *clock.Manual
	log     logtest.Log
	logEnd  int64
	master  *master
	topics  *topics.Table
	groups  *groups.Table
	offsets *offsets.Table
	levels  *delay.Offsets
	modes   string
}

// newSlave returns a slave whose master has a topic, a group, and offsets, and whose log ends
// at 1000.
func newSlave(t *testing.T) *slave {
	c := clock.NewManual(start)
	s := &slave{
		t: t, clock: c, logEnd: 1000, master: &master{t: t, answers: map[int32]func(*wire.Frame) wire.Command{}},
		topics: topics.New(c), groups: groups.New(c, true), offsets: offsets.New(c), levels: delay.NewOffsets(c),
	}
	s.offsets.SetSlave(true)
	decode := func(f func([]byte) error) func([]byte, int64) error {
		return func(doc []byte, _ int64) error { return f(doc) }
	}
	s.Syncer = New(Config{
		Clock: c, Logger: s.log.Logger(slog.LevelInfo), Call: s.master.call, Ready: func(context.Context) bool { return true },
		LogEnd: func() int64 { return s.logEnd }, Offsets: s.offsets, OnMaster: func() {},
		Tables: []Table{
			{Name: "topics", Request: wire.ReqGetAllTopicConfig, Apply: decode(s.topics.Decode)},
			{Name: "groups", Request: wire.ReqGetAllSubscriptiongroupConfig, Apply: decode(s.groups.Decode)},
			{Name: "modes", Request: wire.ReqGetAllMessageRequestMode, Optional: true, Apply: func(doc []byte, _ int64) error {
				s.modes = string(doc)
				return nil
			}},
			{Name: "offsets", Request: wire.ReqGetAllConsumerOffset, AfterLog: true, Apply: s.offsets.Merge},
			{Name: "levels", Request: wire.ReqGetAllDelayOffset, AfterLog: true, Apply: decode(s.levels.Decode)},
		},
	})
	s.master.body(wire.ReqGetAllTopicConfig, `{"topicConfigTable":{"T":{"perm":6}}}`)
	s.master.body(wire.ReqGetAllSubscriptiongroupConfig, `{"subscriptionGroupTable":{"CG":{"retryMaxTimes":3}}}`)
	s.master.body(wire.ReqGetAllConsumerOffset, `{"offsetTable":{"T@CG":{0:5}}}`)
	s.master.body(wire.ReqGetAllDelayOffset, `{"offsetTable":{1:7}}`)
	s.master.body(wire.ReqGetBrokerRuntimeInfo, `{"table":{"commitLogMaxOffset":"1000"}}`)
	t.Cleanup(s.Stop)
	return s
}

// sync copies the tables once.
func (s *slave) sync() {
	s.t.Helper()
	s.Start()
	require.NoError(s.t, s.Sync(s.t.Context()))
	s.Stop()
}

// state is what the slave has of the tables of newSlave.
func (s *slave) state() string {
	off, _ := s.offsets.Offset([]byte("CG"), []byte("T"), 0)
	return fmt.Sprint(s.topics.Names(), s.groups.Lookup("CG") != nil, off, s.levels.Offset(0))
}

const copied = "[T] true 5 7"

func TestCopy(t *testing.T) {
	s := newSlave(t)
	s.sync()
	require.Equal(t, copied, s.state())
	require.EqualValues(t, 3, s.groups.Lookup("CG").RetryMaxTimes)
	require.Empty(t, s.modes, "a master of 4.9 has none")
	require.Empty(t, s.log.String())
	require.EqualValues(t, 1000, s.offsets.LogEnd())
}

// Whatever goes wrong, no table loses anything, and the others are copied.
func TestFailures(t *testing.T) {
	codes := []int32{
		wire.ReqGetAllTopicConfig, wire.ReqGetAllSubscriptiongroupConfig, wire.ReqGetAllConsumerOffset, wire.ReqGetAllDelayOffset,
		wire.ReqGetBrokerRuntimeInfo,
	}
	for _, bad := range []string{"", "{}", "null", "x", `{"topicConfigTable":{}}`, `{"offsetTable":{"T@CG":{0:6}`, `{"topicConfigTable":{"U":{}`, "code"} {
		for _, code := range codes {
			t.Run(bad+wire.RequestName(code), func(t *testing.T) {
				s := newSlave(t)
				s.sync()
				s.master.set(code, func(*wire.Frame) wire.Command {
					if bad == "code" {
						return wire.Command{Code: wire.RespSystemError, Remark: "out of order"}
					}
					return wire.Command{Body: []byte(bad)}
				})
				s.sync()
				require.Equal(t, copied, s.state())
				require.Equal(t, 1, strings.Count(s.log.String(), "level=WARN"), s.log.String())
			})
		}
	}
}

// A master that is down is tried every second, logged once, and copied from when it is back.
func TestMasterDown(t *testing.T) {
	s := newSlave(t)
	s.master.setDown(true)
	s.Start()
	require.NoError(t, s.Sync(t.Context()))
	for range 3 {
		s.clock.Advance(retryInterval)
		require.NoError(t, s.runner.Settle(t.Context()))
	}
	require.False(t, s.MasterReachable())
	require.Equal(t, "[] false 0 0", s.state())
	s.master.setDown(false)
	s.clock.Advance(retryInterval)
	require.NoError(t, s.runner.Settle(t.Context()))
	require.True(t, s.MasterReachable())
	require.Equal(t, copied, s.state())
	s.Stop()
	require.Equal(t, 1, strings.Count(s.log.String(), "level=WARN"))
	require.Equal(t, 1, strings.Count(s.log.String(), "from the master again"))
}

func TestInterval(t *testing.T) {
	s := newSlave(t)
	s.Start()
	require.NoError(t, s.runner.Settle(t.Context()))
	n := len(s.master.calls)
	s.clock.Advance(interval - time.Millisecond)
	require.NoError(t, s.runner.Settle(t.Context()))
	require.Len(t, s.master.calls, n)
	s.clock.Advance(time.Millisecond)
	require.NoError(t, s.runner.Settle(t.Context()))
	require.Len(t, s.master.calls, 2*n)
	s.Request()
	s.clock.Advance(retryInterval - time.Millisecond)
	require.NoError(t, s.runner.Settle(t.Context()))
	require.Len(t, s.master.calls, 2*n, "at most once a second")
	s.clock.Advance(time.Millisecond)
	require.NoError(t, s.runner.Settle(t.Context()))
	require.Len(t, s.master.calls, 3*n)
}

// Progress waits until the slave has the log that it depends on. Meanwhile newer progress does not
// replace it.
func TestProgressWaitsForTheLog(t *testing.T) {
	s := newSlave(t)
	s.logEnd = 999
	s.Start()
	require.NoError(t, s.Sync(t.Context()))
	s.master.body(wire.ReqGetAllConsumerOffset, `{"offsetTable":{"T@CG":{0:6}}}`)
	s.master.body(wire.ReqGetBrokerRuntimeInfo, `{"table":{"commitLogMaxOffset":"2000"}}`)
	require.NoError(t, s.Sync(t.Context()))
	require.Equal(t, "[T] true 0 0", s.state())
	s.Stop()

	s.Start()
	require.NoError(t, s.Sync(t.Context()))
	s.logEnd = 2000 // only read in a round
	s.clock.Advance(logInterval)
	require.NoError(t, s.runner.Settle(t.Context()))
	require.Equal(t, "[T] true 6 7", s.state())
}

// The tables of a master whose log does not continue the slave's are not copied.
func TestNotReady(t *testing.T) {
	s := newSlave(t)
	s.cfg.Ready = func(context.Context) bool { return false }
	s.sync()
	require.Empty(t, s.master.calls)
	require.Equal(t, "[] false 0 0", s.state())
}

// serveOffsets makes the master answer requests for its offsets, which it has by topic@group.
func (m *master) serveOffsets(t *offsets.Table) {
	m.set(wire.ReqGetAllConsumerOffset, func(*wire.Frame) wire.Command { return wire.Command{Body: t.Encode()} })
	m.set(wire.ReqQueryConsumerOffset, func(f *wire.Frame) wire.Command {
		var req wire.QueryOffsetRequest
		require.NoError(m.t, req.DecodeExt(f))
		off, ok := t.Offset([]byte(req.Group), []byte(req.Topic), req.QueueID)
		if !ok {
			return wire.Command{Code: wire.RespQueryNotFound}
		}
		return wire.Command{Ext: &wire.OffsetResponse{Offset: off}}
	})
	m.set(wire.ReqUpdateConsumerOffset, func(f *wire.Frame) wire.Command {
		var req wire.UpdateOffsetRequest
		require.NoError(m.t, req.DecodeExt(f))
		if req.Topic == "Deleted" {
			return wire.Command{Code: wire.RespTopicNotExist}
		}
		t.Commit([]byte(req.Group), []byte(req.Topic), req.QueueID, req.Offset)
		return wire.Command{}
	})
}

// Consumers have committed to the slave while the master was down.
func TestOffsetsReturnToTheMaster(t *testing.T) {
	s := newSlave(t)
	of := offsets.New(s.clock)
	group, topic := []byte("CG"), []byte("T")
	of.Commit(group, topic, 0, 5)
	of.Commit(group, topic, 1, 5)
	s.master.serveOffsets(of)
	s.sync()

	s.offsets.Commit(group, topic, 0, 50)
	s.offsets.Commit(group, topic, 1, 50)
	s.offsets.Commit(group, topic, 2, 50)
	s.offsets.Commit(group, []byte("Deleted"), 0, 50)
	s.master.setDown(true)
	s.sync()
	require.Len(t, s.offsets.Ahead(), 4)

	s.master.setDown(false)
	of.Commit(group, topic, 1, 60) // a consumer was faster
	s.sync()
	require.Empty(t, s.offsets.Ahead())
	for _, table := range []*offsets.Table{of, s.offsets} {
		for id, want := range []int64{50, 60, 50} {
			off, _ := table.Offset(group, topic, int32(id))
			require.Equal(t, want, off, "queue %d", id)
		}
		require.Equal(t, []string{"T"}, table.Topics("CG"))
	}
	require.Equal(t, 1, strings.Count(s.log.String(), "offsets=2"), s.log.String())
}

// A group is reset at the master while the slave has a higher offset that the master does not
// know: the master ignores that, and the slave does not send it again.
func TestResetWins(t *testing.T) {
	s := newSlave(t)
	of := offsets.New(s.clock)
	s.master.serveOffsets(of)
	s.offsets.Commit([]byte("CG"), []byte("T"), 0, 50)
	of.Reset([]byte("CG"), []byte("T"), 0, 2)
	s.sync()
	require.Equal(t, "[T] true 2 7", s.state())
	require.Empty(t, s.offsets.Ahead())
}

// pagedTopics serves topics like masters of Apache after 5.3.3.
func (m *master) pagedTopics(names []string, version func() int64) {
	m.set(wire.ReqGetAllTopicConfig, func(f *wire.Frame) wire.Command {
		var req wire.TopicPageRequest
		require.NoError(m.t, req.DecodeExt(f))
		d := wire.TopicConfigs{Version: wire.DataVersion{Counter: version()}, Topics: map[string]wire.TopicConfig{}}
		first := int(req.First)
		if req.Version != string(d.Version.AppendJSON(nil)) {
			first = 0
		}
		for _, name := range names[first:min(first+2, len(names))] {
			d.Topics[name] = wire.NewTopicConfig(name)
		}
		return wire.Command{Ext: &wire.TopicPageResponse{Total: int32(len(names))}, Body: d.AppendJSON(nil)}
	})
}

func TestPages(t *testing.T) {
	names := []string{"A", "B", "C", "D", "E"}
	s := newSlave(t)
	calls := int64(0)
	s.master.pagedTopics(names, func() int64 {
		calls++
		return min(calls/3, 1) // it changes before the third page
	})
	s.sync()
	require.Equal(t, names, s.topics.Names())
	require.GreaterOrEqual(t, calls, int64(6), "the first page twice")

	s.master.pagedTopics(names[:4], func() int64 { calls++; return calls })
	s.sync()
	require.Equal(t, names, s.topics.Names())
	require.Contains(t, s.log.String(), "changes too often")
}
