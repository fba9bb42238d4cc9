package readahead

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A record of the model is its offset, its size and padding.
func recordsOf(body []byte) (offsets []int64, sizes []int64) {
	for len(body) > 0 {
		size := int64(binary.BigEndian.Uint32(body[4:]))
		offsets, sizes = append(offsets, int64(binary.BigEndian.Uint32(body))), append(sizes, size)
		body = body[size:]
	}
	return offsets, sizes
}

// line is a connection whose requests the test answers.
type line struct{ m *model }

func (l *line) Start(x remoting.Exchange, _ time.Time, _ remoting.Mode) (remoting.Token, error) {
	m := l.m
	if m.congested && m.rand.IntN(50) == 0 {
		return remoting.Token{}, remoting.ErrBusy
	}
	var f wire.Frame
	require.NoError(m.t, f.Decode(x.AppendFrame(nil, 1)))
	var req wire.PullRequest
	require.NoError(m.t, req.DecodeExt(&f))
	require.Zero(m.t, req.SysFlag&(wire.PullSuspend|wire.PullCommitOffset))
	require.Less(m.t, req.Offset, int64(len(m.sizes)), "beyond the end, a broker would move the offset")
	m.open = append(m.open, request{x, req})
	return remoting.Token{}, nil
}

type request struct {
	x remoting.Exchange // nil for the reader's own
	wire.PullRequest
}

// model is a broker with one queue, and a reader of it.
type model struct {
	t      *testing.T
	rand   *rand.Rand
	w      *Window
	budget *budget.Budget
	conn   *line
	open   []request

	congested bool // the connection refuses some requests

	sizes              []int // of the messages; 0 if the filter skips one
	count, bytes, scan int   // limits of a page
	file               int64 // a page ends at each multiple of this offset; 0: never
	sent               int   // bytes

	room    Room
	cache   []int64 // sizes
	next    int64
	busy    bool // the reader waits for its pull or for the window
	got     []int64
	resets  []int64
	own     int // pulls of the reader
	pulls   int
	mostOut int
}

func (m *model) Room() Room             { return m.room }
func (m *model) OffsetReset(next int64) { m.resets = append(m.resets, next) }
func (m *model) Ready() {
	require.True(m.t, m.busy)
	m.busy = false
}

func newModel(t *testing.T, seed uint64, messages, cacheLimit int) *model {
	rt, err := client.New(client.Config{NameServers: []string{"ns:1"}, CacheLimit: cacheLimit})
	require.NoError(t, err)
	m := &model{
		t: t, rand: rand.New(rand.NewPCG(seed, 1)), budget: rt.Budget(), sizes: slices.Repeat([]int{100}, messages),
		count: 32, bytes: 256 << 10, scan: 800, room: Room{MaxMessages: 1000, MaxBytes: 1 << 20, MaxPage: 250},
	}
	m.conn = &line{m}
	m.w = New(Config{Runtime: rt, Reader: m, Budget: m.budget, Count: func(body []byte) int {
		offsets, _ := recordsOf(body)
		return len(offsets)
	}})
	return m
}

func frame(t *testing.T, c wire.Command) *wire.Frame {
	f := new(wire.Frame)
	require.NoError(t, f.Decode(c.Append(nil, wire.Head{Flag: wire.FlagResponse})))
	return f
}

// answer answers the open request i as Apache's store would.
func (m *model) answer(i int) {
	r := m.open[i]
	m.open = slices.Delete(m.open, i, i+1)
	m.pulls++
	h := wire.PullResponse{NextOffset: r.Offset, MaxOffset: int64(len(m.sizes))}
	var body []byte
	for n := 0; h.NextOffset < min(h.MaxOffset, r.Offset+int64(m.scan)); h.NextOffset++ {
		if m.file > 0 && h.NextOffset > r.Offset && h.NextOffset%m.file == 0 {
			break
		}
		size := m.sizes[h.NextOffset]
		if n > 0 && (n >= min(m.count, int(r.MaxMsgs)) || len(body)+size > m.bytes) {
			break
		}
		if size > 0 {
			body = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(body, uint32(h.NextOffset)), uint32(size))
			body, n = append(body, make([]byte, size-8)...), n+1
		}
	}
	m.sent += len(body)
	if r.x == nil {
		m.w.Answered(m.conn, &r.PullRequest, &h, body, 0)
		m.store(&Page{From: r.Offset, Header: h, Body: body})
		m.busy = false
		return
	}
	code := wire.RespSuccess
	if body == nil {
		code = wire.RespPullRetryImmediately
	}
	r.x.Done(frame(m.t, wire.Command{Code: code, Ext: &h, Body: body}), nil)
}

func (m *model) store(p *Page) {
	require.LessOrEqual(m.t, p.From, m.next, "a gap")
	require.Greater(m.t, p.Header.NextOffset, m.next)
	offsets, sizes := recordsOf(p.Body)
	for i, offset := range offsets {
		if offset >= m.next {
			m.got, m.cache = append(m.got, offset), append(m.cache, sizes[i])
			m.room.Messages, m.room.Bytes = m.room.Messages+1, m.room.Bytes+sizes[i]
		}
	}
	m.next = p.Header.NextOffset
	m.budget.Release(p.Charge)
}

// read takes pages until the reader has to wait.
func (m *model) read() {
	for !m.busy && !m.done() && m.room.Messages < m.room.MaxMessages && m.room.Bytes < m.room.MaxBytes {
		p, wait := m.w.Take(m.conn, m.next)
		if m.busy = p == nil; p != nil {
			m.store(p)
		} else if !wait {
			m.own++
			m.open = append(m.open, request{
				Group: []byte("g"), Topic: []byte("T"), Offset: m.next, MaxMsgs: m.w.Ask(), SysFlag: wire.PullSuspend | wire.PullCommitOffset})
		}
		m.w.Fill()
	}
	m.mostOut = max(m.mostOut, len(m.open))
}

func (m *model) handle(n int) {
	for ; n > 0 && len(m.cache) > 0; n-- {
		m.room.Messages, m.room.Bytes, m.cache = m.room.Messages-1, m.room.Bytes-m.cache[0], m.cache[1:]
	}
	m.w.Fill()
}

func (m *model) done() bool { return m.next == int64(len(m.sizes)) }

// trips reads the queue with quick handlers, and returns the number of round trips. In each, the broker
// answers at most perTrip requests.
func (m *model) trips(handled, perTrip int) (trips int) {
	for m.read(); !m.done(); trips++ {
		require.Less(m.t, trips, 1_000_000)
		due := min(len(m.open), perTrip)
		time.Sleep(20 * time.Millisecond)
		for range due {
			m.answer(0)
			m.read()
			m.handle(handled)
		}
		m.handle(handled)
		m.read()
	}
	m.check()
	return trips
}

func (m *model) check() {
	var want []int64
	for offset, size := range m.sizes {
		if size > 0 {
			want = append(want, int64(offset))
		}
	}
	require.Equal(m.t, want, m.got)
}

// Whatever the broker does, the reader gets each wanted message once and in order, and the limits hold.
func TestNoGapAndNoDuplicate(t *testing.T) {
	slow.Test(t)
	own, pulls := 0, 0
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Log("seed", seed)
				}
			}()
			const cacheLimit = 200 << 10
			m := newModel(t, seed, 8000, int(seed%2)*cacheLimit)
			pick := func(of ...int) int { return of[m.rand.IntN(len(of))] }
			m.room.MaxMessages, m.room.MaxBytes = int64(pick(100, 1000, 5000)), int64(pick(30<<10, 1<<20))
			m.congested = true
			every, largest := 1, 0
			for i := range m.sizes {
				if m.rand.IntN(1500) == 0 {
					every, largest = pick(1, 1, 2, 10, 1000), pick(0, 0, 100, 3000)
				}
				if m.sizes[i] = 8 + m.rand.IntN(largest+1); m.rand.IntN(every) > 0 {
					m.sizes[i] = 0
				}
			}
			for step := 0; !m.done(); step++ {
				require.Less(t, step, 1_000_000, "the reader is stuck")
				m.disturb(pick)
				require.LessOrEqual(t, m.w.heldMessages, m.room.MaxMessages)
				require.LessOrEqual(t, m.w.heldBytes, m.room.MaxBytes)
				require.True(t, seed%2 == 0 || m.w.heldBytes <= cacheLimit/2)
			}
			m.check()
			m.w.Close()
			for len(m.open) > 0 {
				m.answer(0)
			}
			require.Zero(t, m.w.heldBytes)
			require.Zero(t, m.w.cfg.Runtime.PullsAhead().Load())
			require.True(t, m.budget.TakeSpare(m.budget.Limit()/2), "the budget is free")
			own, pulls = own+m.own, pulls+m.pulls
		})
	}
	require.Less(t, own, pulls*3/4, "many pulls were sent ahead")
}

// disturb does one thing at random.
func (m *model) disturb(pick func(...int) int) {
	i := m.rand.IntN(max(len(m.open), 1))
	switch n := m.rand.IntN(1000); {
	case n < 2 && len(m.open) > 0 && m.open[i].x != nil:
		x := m.open[i].x
		m.open = slices.Delete(m.open, i, i+1)
		if n == 0 {
			x.Done(nil, remoting.ErrTimeout)
		} else {
			code := int32(pick(215, int(wire.RespPullNotFound), int(wire.RespPullOffsetMoved)))
			x.Done(frame(m.t, wire.Command{Code: code, Ext: &wire.PullResponse{NextOffset: 1 << 30}}), nil)
		}
		time.Sleep(time.Duration(pick(0, 1, 1)) * pause)
	case n < 4:
		m.conn = &line{m}
		time.Sleep(pause)
	case n < 12:
		m.count, m.bytes, m.scan = pick(1, 8, 32, 1024), pick(4<<10, 256<<10), pick(50, 800)
	case n < 400 && len(m.open) > 0:
		m.answer(i)
	case n < 700:
		m.handle(pick(1, 30, 1000))
	default:
		m.read()
	}
}

func TestRoundTripsAreSaved(t *testing.T) {
	for name, tt := range map[string]struct {
		count int
		every func(m *model, i int) bool
		times int // faster than one pull at a time
		waste int // percent of the pulls
	}{
		"in memory":      {32, func(*model, int) bool { return true }, 20, 0},
		"cold":           {8, func(*model, int) bool { return true }, 40, 0},
		"every tenth":    {32, func(_ *model, i int) bool { return i%10 == 0 }, 12, 2},
		"a random tenth": {32, func(m *model, _ int) bool { return m.rand.IntN(10) == 0 }, 8, 60},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, 1, 100_000, 0)
				m.count = tt.count
				for i := range m.sizes {
					if m.sizes[i] = 8; !tt.every(m, i) {
						m.sizes[i] = 0
					}
				}
				trips := m.trips(1000, 1000)
				pages := (len(m.got) + tt.count - 1) / tt.count
				t.Logf("%d pages, %d pulls, %d round trips", pages, m.pulls, trips)
				require.LessOrEqual(t, trips*tt.times, pages)
				require.LessOrEqual(t, m.pulls, pages+pages*tt.waste/100+1)
			})
		})
	}
}

func TestLargePagesAreAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1, 25_000, 0)
		m.count = 1024
		m.trips(1000, 1000)
		require.Less(t, m.pulls, 105)
	})
}

func TestFewPullsIfMoreWouldNotHelp(t *testing.T) {
	for name, tt := range map[string]struct{ handled, perTrip, most int }{
		"slow handlers": {4, 1000, 5},
		"slow broker":   {1000, 2, 10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, 1, 32*300, 0)
				m.trips(tt.handled, tt.perTrip)
				require.Equal(t, 300, m.pulls)
				require.LessOrEqual(t, m.mostOut, tt.most)
			})
		})
	}
}

// The ranges that are left out when messages become larger need many more pulls than were planned for them.
func TestLargerMessagesDoNotMultiplyThePulls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1, 8300, 0)
		m.count, m.room.MaxBytes = 1024, 4<<20
		for i := range m.sizes[8000:] {
			m.sizes[8000+i] = 140 << 10
		}
		m.trips(1000, 1000)
		require.LessOrEqual(t, m.mostOut*140<<10, 4<<20)
	})
}

func TestShortPagesDoNotMultiplyTheBytes(t *testing.T) {
	for _, every := range []int{1, 2, 10} {
		synctest.Test(t, func(t *testing.T) {
			m := newModel(t, 1, 50_000, 0)
			m.count, m.file = 1024, 2000
			for i := range m.sizes {
				if i%every != 0 {
					m.sizes[i] = 0
				}
			}
			trips := m.trips(1000, 1000)
			t.Logf("every %d: %d round trips, %d bytes for each message of 100", every, trips, m.sent/len(m.got))
			require.Less(t, m.sent/len(m.got), 150)
		})
	}
}

func TestNothingIsPulledBeyondTheReadersEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1, 100_000, 0)
		m.w.cfg.End = 3200
		for m.read(); m.next < 3200; m.read() {
			m.answer(0)
			m.handle(1000)
		}
		require.Len(t, m.open, 1, "the reader's own")
	})
}

// rampUp reads until several pulls are on their way.
func (m *model) rampUp() {
	for m.read(); len(m.open) < 8; m.read() {
		m.answer(0)
		m.handle(1000)
	}
}

func TestFlowControlEndsReadingAheadForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1, 100_000, 0)
		m.rampUp()
		x := m.open[0].x
		m.open = m.open[1:]
		x.Done(frame(t, wire.Command{Code: 215}), nil)
		for len(m.open) > 0 {
			m.answer(0)
		}
		for range 100 {
			m.read()
			require.Len(t, m.open, 1)
			m.answer(0)
			m.handle(1000)
		}
		time.Sleep(pause)
		m.read()
		require.Greater(t, len(m.open), 1)
	})
}

func TestResetArrivesAlsoWithADroppedPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1, 100_000, 0)
		m.rampUp()
		m.w.Reset()
		m.open[3].x.Done(frame(t, wire.Command{Code: wire.RespPullOffsetMoved, Remark: wire.RemarkOffsetReset, Ext: &wire.PullResponse{NextOffset: 7}}), nil)
		require.Equal(t, []int64{7}, m.resets)
	})
}
