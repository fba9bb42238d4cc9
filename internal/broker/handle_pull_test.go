package broker

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestPullStatuses(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	require.NoError(t, b.CreateTopic(t.Context(), "T", 2))
	for _, body := range []string{"one", "two", "three"} {
		p.send(b, "T", 0, body, "TAGS", "TagA")
	}
	for name, c := range map[string]struct {
		queue  int32
		offset int64
		tags   string
		code   int32
		remark string
		next   int64
	}{
		"found":              {0, 0, "*", wire.RespSuccess, "FOUND", 3},
		"found from middle":  {0, 1, "TagA", wire.RespSuccess, "FOUND", 3},
		"nothing yet":        {0, 3, "*", wire.RespPullNotFound, "OFFSET_OVERFLOW_ONE", 3},
		"beyond":             {0, 1000, "*", wire.RespPullOffsetMoved, "OFFSET_OVERFLOW_BADLY", 3},
		"filtered":           {0, 0, "TagNone", wire.RespPullRetryImmediately, "NO_MATCHED_MESSAGE", 3},
		"empty queue":        {1, 0, "*", wire.RespPullNotFound, "", 0},
		"empty queue, not 0": {1, 5, "*", wire.RespPullOffsetMoved, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := pullHeaderOf("CG", "T", c.queue, c.offset)
			h.Subscription = []byte(c.tags)
			f := p.call(wire.ReqPullMessage, h, nil)
			require.Equal(t, c.code, f.Code, "%s", f.Remark)
			if c.remark != "" {
				require.Equal(t, c.remark, string(f.Remark))
			}
			require.Equal(t, c.next, pullResponse(t, f).NextOffset)
			for _, key := range []string{"suggestWhichBrokerId", "minOffset", "maxOffset", "topicSysFlag", "groupSysFlag"} {
				_, ok := f.Lookup(key)
				require.True(t, ok, key)
			}
		})
	}
	f := p.must(wire.ReqLitePullMessage, pullHeaderOf("CG", "T", 0, 0), nil)
	require.Equal(t, []string{"one", "two", "three"}, bodies(t, f))
}

func TestPullRefusals(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	require.NoError(t, b.CreateTopic(t.Context(), "T", 2))
	closed := wire.NewTopicConfig("Closed")
	closed.Perm = wire.PermWrite
	require.NoError(t, b.PutTopics(t.Context(), closed))
	off := wire.NewSubscriptionGroup("Off")
	off.ConsumeEnable = false
	require.NoError(t, b.PutGroup(off))
	p.heartbeat("Online", "id", 10, "Other")

	change := func(f func(h *wire.PullRequest)) *wire.PullRequest {
		h := pullHeaderOf("CG", "T", 0, 0)
		f(h)
		return h
	}
	for name, c := range map[string]struct {
		header    *wire.PullRequest
		code      int32
		forbidden int64
	}{
		"no topic":         {change(func(h *wire.PullRequest) { h.Topic = []byte("None") }), wire.RespTopicNotExist, 0},
		"queue":            {change(func(h *wire.PullRequest) { h.QueueID = 2 }), wire.RespInvalidParameter, 0},
		"negative queue":   {change(func(h *wire.PullRequest) { h.QueueID = -1 }), wire.RespInvalidParameter, 0},
		"write-only topic": {change(func(h *wire.PullRequest) { h.Topic = []byte("Closed") }), wire.RespNoPermission, 3},
		"group off":        {change(func(h *wire.PullRequest) { h.Group = []byte("Off") }), wire.RespNoPermission, 2},
		"bad group name":   {change(func(h *wire.PullRequest) { h.Group = []byte("no spaces") }), wire.RespSubscriptionGroupNotExist, 0},
		"bad tags":         {change(func(h *wire.PullRequest) { h.Subscription = []byte("||") }), wire.RespSubscriptionParseFailed, 0},
		"sql":              {change(func(h *wire.PullRequest) { h.ExpressionType, h.Subscription = []byte("SQL92"), []byte("a = 1") }), wire.RespSystemError, 0},
		"bad sql":          {change(func(h *wire.PullRequest) { h.ExpressionType = []byte("SQL92") }), wire.RespSubscriptionParseFailed, 0},
		"offline":          {change(func(h *wire.PullRequest) { h.SysFlag = 0 }), wire.RespSubscriptionNotExist, 0},
		"not subscribed":   {change(func(h *wire.PullRequest) { h.SysFlag, h.Group = 0, []byte("Online") }), wire.RespSubscriptionNotExist, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := p.call(wire.ReqPullMessage, c.header, nil)
			require.Equal(t, c.code, f.Code, "%s", f.Remark)
			n, err := f.Int64("forbiddenType")
			require.NoError(t, err)
			require.Equal(t, c.forbidden, n)
		})
	}
	require.EqualValues(t, wire.RespSystemError, p.call(wire.ReqPullMessage, wire.ExtFields{"topic": "T"}, nil).Code)
}

func TestPullByHeartbeatSubscription(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	p.send(b, "T", 0, "a", "TAGS", "TagA")
	p.send(b, "T", 0, "x", "TAGS", "TagX")
	s := wire.TagSubscription("T", "TagA")
	s.Version = 10
	hb := wire.Heartbeat{ClientID: "id", Consumers: []wire.ConsumerData{{
		Group: "CG", ConsumeType: wire.ConsumePassively, Model: wire.Broadcasting, Subscriptions: []wire.Subscription{s},
	}}}
	p.must(wire.ReqHeartBeat, nil, hb.AppendJSON(nil))

	h := pullHeaderOf("CG", "T", 0, 0)
	h.SysFlag, h.SubVersion = 0, 10
	require.Equal(t, []string{"a"}, bodies(t, p.must(wire.ReqPullMessage, h, nil)))
	h.SysFlag = wire.PullClassFilter
	require.Equal(t, []string{"a", "x"}, bodies(t, p.must(wire.ReqPullMessage, h, nil)))
	h.SysFlag, h.SubVersion = 0, 11
	require.EqualValues(t, wire.RespSubscriptionNotLatest, p.call(wire.ReqPullMessage, h, nil).Code)

	g := wire.NewSubscriptionGroup("CG")
	g.ConsumeBroadcastEnable = false
	require.NoError(t, b.PutGroup(g))
	f := p.call(wire.ReqPullMessage, h, nil)
	require.EqualValues(t, wire.RespNoPermission, f.Code)
	require.Equal(t, "4", f.Text("forbiddenType"))
	require.EqualValues(t, wire.RespNoPermission, p.call(wire.ReqPullMessage, pullHeaderOf("CG", "T", 0, 0), nil).Code, "with its own filter")
}

func TestPullCommits(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	p.send(b, "T", 0, "x")
	h := pullHeaderOf("CG", "T", 0, 1)
	h.CommitOffset = 1
	p.call(wire.ReqPullMessage, h, nil)
	_, ok := b.Offset("CG", "T", 0)
	require.False(t, ok, "without the flag it is not stored")
	h.SysFlag |= wire.PullCommitOffset
	p.call(wire.ReqPullMessage, h, nil)
	off, ok := b.Offset("CG", "T", 0)
	require.True(t, ok)
	require.EqualValues(t, 1, off)
}

// Only pulls for more than 32 messages get large pages, and limits that are set apply to them too.
func TestPullPages(t *testing.T) {
	slow.Test(t)
	old := func(c *store.Config) { c.MemoryBytes = 1 }
	for name, test := range map[string]struct {
		change          func(*store.Config)
		size            int // of a body
		msgs, bytes     int32
		want, wantBytes int // one of them
	}{
		"usual":            {size: 10, msgs: 32, bytes: 1, want: 32},
		"usual bytes":      {size: 20_000, msgs: 32, bytes: 1 << 20, wantBytes: 256 << 10},
		"usual, old":       {change: old, size: 10, msgs: 32, want: 8},
		"usual bytes, old": {change: old, size: 20_000, msgs: 32, wantBytes: 64 << 10},
		"large":            {size: 10, msgs: 33, want: 33},
		"largest":          {size: 10, msgs: math.MaxInt32, want: 1024},
		"most bytes":       {size: 20_000, msgs: 256, bytes: math.MaxInt32, wantBytes: 1 << 20},
		"bytes asked for":  {size: 20_000, msgs: 256, bytes: 100_000, wantBytes: 100_000},
		"one at least":     {size: 10, msgs: 256, bytes: 1, want: 1},
		"large, old":       {change: old, size: 10, msgs: 1000, want: 256},
		"count set":        {change: func(c *store.Config) { c.MemoryTransferCount = 32 }, size: 10, msgs: 256, want: 32},
		"count set, old":   {change: func(c *store.Config) { c.MemoryBytes, c.MemoryTransferCount = 1, 40 }, size: 10, msgs: 256, want: 40},
		"count of old set": {change: func(c *store.Config) { c.MemoryBytes, c.DiskTransferCount = 1, 8 }, size: 10, msgs: 256, want: 8},
		"bytes set":        {change: func(c *store.Config) { c.MemoryTransferBytes = 1<<20 + 50_000 }, size: 20_000, msgs: 256, wantBytes: 1<<20 + 50_000},
		"bytes of old set": {change: func(c *store.Config) { c.MemoryBytes, c.DiskTransferBytes = 1, 50_000 }, size: 20_000, msgs: 256, wantBytes: 50_000},
	} {
		t.Run(name, func(t *testing.T) {
			b := startBroker(t, func(c *Config) {
				if test.change != nil {
					test.change(&c.Store)
				}
			})
			p := dial(t, b)
			p.must(wire.ReqSendBatchMessage, batchHeader("T", 0), sameItems(min(1100, 1_500_000/test.size), test.size))
			require.NoError(t, b.Store().WaitDispatched(t.Context()))
			h := pullHeaderOf("CG", "T", 0, 0)
			h.MaxMsgs, h.MaxMsgBytes = test.msgs, test.bytes
			f := p.must(wire.ReqPullMessage, h, nil)
			n := len(bodies(t, f))
			require.Equal(t, cmp.Or(test.want, test.wantBytes/(len(f.Body)/n)), n)
			require.EqualValues(t, n, pullResponse(t, f).NextOffset)
		})
	}
}

// sameItems returns a batch of n bodies of one size.
func sameItems(n, size int) []byte {
	return bytes.Repeat(wire.AppendBatchItem(nil, 0, make([]byte, size), nil), n)
}

// A large page fits into a frame, and is no larger than a usual one after a wait.
func TestLargePageLimits(t *testing.T) {
	b := startBroker(t, func(c *Config) { c.MaxFrame = 1 << 20 })
	p := dial(t, b)
	p.send(b, "T", 0, "first")
	h := pullHeaderOf("CG", "T", 0, 1)
	h.MaxMsgs = 1024
	held := p.async(wire.ReqPullMessage, holding(h))
	for range 2 { // on the same connection, so the pull waits by now
		p.must(wire.ReqSendBatchMessage, batchHeader("T", 0), sameItems(250, 3000))
	}
	require.InDelta(t, 254<<10, len((<-held).Body), 2<<10)
	require.NoError(t, b.Store().WaitDispatched(t.Context()))
	require.InDelta(t, 1018<<10, len(p.must(wire.ReqPullMessage, h, nil).Body), 2<<10)
}

// Pulls of one group for one queue on one connection are all answered, whether they wait or not.
func TestSeveralPullsOfAQueue(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	p.must(wire.ReqSendBatchMessage, batchHeader("T", 0), items("0", "1", "2"))
	require.NoError(t, b.Store().WaitDispatched(t.Context()))
	var answers []<-chan *wire.Frame
	offsets := []int64{0, 1, 2, 3, 3}
	for _, offset := range offsets {
		h := pullHeaderOf("CG", "T", 0, offset)
		if h.MaxMsgs, h.CommitOffset = 1, offset; offset == 3 {
			holding(h)
		}
		answers = append(answers, p.async(wire.ReqPullMessage, h))
	}
	p.send(b, "T", 0, "3")
	for i, offset := range offsets {
		require.Equal(t, []string{fmt.Sprint(offset)}, bodies(t, <-answers[i]))
	}
	_, committed := b.Offset("CG", "T", 0)
	require.False(t, committed)
}

func TestPullIsToldOfAReset(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	p.send(b, "T", 0, "one")
	p.send(b, "T", 0, "two")
	b.offsets.Reset([]byte("CG"), []byte("T"), 0, 1)
	f := p.call(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 2)), nil)
	require.EqualValues(t, wire.RespPullOffsetMoved, f.Code)
	require.Equal(t, "OFFSET_RESET", string(f.Remark))
	require.Equal(t, wire.PullResponse{NextOffset: 1, MaxOffset: 2}, pullResponse(t, f))
	require.Equal(t, []string{"two"}, bodies(t, p.must(wire.ReqPullMessage, pullHeaderOf("CG", "T", 0, 1), nil)))
}

func TestDrainedBrokerIsNotRead(t *testing.T) {
	b := startBroker(t, func(c *Config) { c.Permission = wire.PermWrite })
	f := dial(t, b).call(wire.ReqPullMessage, pullHeaderOf("CG", "T", 0, 0), nil)
	require.EqualValues(t, wire.RespNoPermission, f.Code)
	require.Equal(t, "1", f.Text("forbiddenType"))
}

// The broker suggests the replica only if it can be read, the requested messages are
// older than those in the master's memory, and the group's settings allow it.
func TestSuggestedBroker(t *testing.T) {
	for name, test := range map[string]struct {
		slaveRead bool
		memory    int64 // bytes
		near, far int64 // the group's brokerId and whichBrokerWhenConsumeSlowly
		offset    int64
		want      int64
	}{
		"far back":                       {true, 1, 0, 1, 0, 1},
		"far back, the group's choice":   {true, 1, 0, 2, 0, 2},
		"far back, it may not be read":   {false, 1, 0, 1, 0, 0},
		"in memory":                      {true, 1 << 20, 0, 1, 0, 0},
		"in memory, the group's choice":  {true, 1 << 20, 3, 1, 0, 3},
		"in memory, it may not be read":  {false, 1 << 20, 3, 1, 0, 0},
		"nothing there":                  {true, 1, 0, 1, 2, 0},
		"outside":                        {true, 1, 3, 1, 9, 3},
		"the last one is near, though 1": {true, 1 << 10, 0, 1, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := startBroker(t, func(c *Config) { c.SlaveRead, c.Store.MemoryBytes = test.slaveRead, test.memory })
			p := dial(t, b)
			p.send(b, "T", 0, "one")
			p.send(b, "T", 0, "two")
			g := wire.NewSubscriptionGroup("CG")
			g.BrokerID, g.WhichBrokerWhenConsumeSlowly = test.near, test.far
			require.NoError(t, b.PutGroup(g))
			f := p.call(wire.ReqPullMessage, pullHeaderOf("CG", "T", 0, test.offset), nil)
			require.Equal(t, test.want, pullResponse(t, f).SuggestBrokerID)
		})
	}
}
