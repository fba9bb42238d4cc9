package longpoll

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// fakeConn is a connection that can end.
type fakeConn struct{ ended atomic.Bool }

func (c *fakeConn) Err() error {
	if c.ended.Load() {
		return errors.New("closed")
	}
	return nil
}

// request notes what becomes of it.
type request struct {
	wait   Wait
	name   string
	wants  func(a store.Arrival) bool
	events chan<- string
	again  func(r *request) bool // parks it again; nil: it is answered
}

func (r *request) Wants(a store.Arrival) bool { return r.wants == nil || r.wants(a) }
func (r *request) Discard()                   { r.events <- "discarded " + r.name }
func (r *request) Retry() {
	if r.again == nil || !r.again(r) {
		r.events <- "answered " + r.name
	}
}

// fixture is a table with requests that all report to one channel.
type fixture struct {
	*Table
	t      testing.TB
	clock  *clock.Manual
	events chan string
	conn   *fakeConn
}

func newFixture(t testing.TB, change func(*Config)) *fixture {
	x := &fixture{t: t, clock: clock.NewManual(start), events: make(chan string, 1000), conn: &fakeConn{}}
	cfg := Config{Clock: x.clock}
	if change != nil {
		change(&cfg)
	}
	x.Table = New(cfg)
	x.Start()
	t.Cleanup(x.Stop)
	return x
}

func oneAtATime(c *Config) {
	c.OneAtATime = true
	c.RetryTopics = func(topic, group string) []string { return []string{"RETRY-" + group + "-" + topic} }
}

func (x *fixture) request(name string, p Place, wait time.Duration) *request {
	return &request{name: name, events: x.events, wait: Wait{Place: p, Until: x.clock.Now().Add(wait), Conn: x.conn}}
}

func (x *fixture) park(name string, p Place) *request {
	x.t.Helper()
	r := x.request(name, p, time.Minute)
	require.Equal(x.t, Parked, x.Park(r, &r.wait))
	return r
}

// expect waits for the events, in any order, and checks that no other request left.
func (x *fixture) expect(want ...string) {
	x.t.Helper()
	got := make([]string, 0, len(want))
	for range want {
		select {
		case e := <-x.events:
			got = append(got, e)
		case <-time.After(30 * time.Second):
			require.ElementsMatch(x.t, want, got, "nothing more happens")
		}
	}
	require.ElementsMatch(x.t, want, got)
	require.Empty(x.t, x.events)
}

func arrival(topic string, queue int32, offset int64) store.Arrival {
	return store.Arrival{Topic: []byte(topic), QueueID: queue, Offset: offset}
}

func TestArrivalWakesAllWhoWantIt(t *testing.T) {
	x := newFixture(t, nil)
	x.park("a", Place{"T", "G", 0})
	x.park("b", Place{"T", "G", 0})
	x.park("other group", Place{"T", "G2", 0})
	x.park("other queue", Place{"T", "G", 1})
	x.park("other topic", Place{"U", "G", 0})
	behind := x.request("behind", Place{"T", "G", 0}, time.Minute)
	behind.wait.Offset = 8
	require.Equal(t, Parked, x.Park(behind, &behind.wait))
	picky := x.request("picky", Place{"T", "G", 0}, time.Minute)
	picky.wants = func(a store.Arrival) bool { return a.TagsCode == 5 }
	require.Equal(t, Parked, x.Park(picky, &picky.wait))

	x.Arrived(arrival("T", 0, 7))
	x.expect("answered a", "answered b", "answered other group")
	require.Equal(t, 4, x.Len())
	a := arrival("T", 0, 8)
	a.TagsCode = 5
	x.Arrived(a)
	x.expect("answered behind", "answered picky")
}

// Records that arrive together wake the same requests as one after the other.
func TestArrivalOfSeveralRecords(t *testing.T) {
	x := newFixture(t, oneAtATime)
	picky := x.request("picky", Place{"T", "G2", 0}, time.Minute)
	picky.wants = func(a store.Arrival) bool { return a.Offset == 1 }
	require.Equal(t, Parked, x.Park(picky, &picky.wait))
	for _, name := range []string{"1", "2", "3", "4", "5"} {
		x.park(name, Place{"T", "G", 0})
	}
	x.Arrived(arrival("T", 0, 0), arrival("T", 0, 1))
	x.expect("answered 1", "answered 2", "answered picky")
	x.Arrived(arrival("RETRY-G-T", 0, 0), arrival("RETRY-G-T", 0, 1))
	x.expect("answered 3", "answered 4")
}

func TestOneAtATime(t *testing.T) {
	x := newFixture(t, oneAtATime)
	for _, name := range []string{"1", "2", "3"} {
		x.park("any "+name, Place{"T", "G", AnyQueue})
		x.park("queue 4 "+name, Place{"T", "G", 4})
	}
	x.Arrived(arrival("T", 4, 0))
	x.expect("answered any 1", "answered queue 4 1")
	x.Arrived(arrival("T", 3, 0))
	x.expect("answered any 2")
	x.Arrived(arrival("RETRY-G-T", 0, 0))
	x.expect("answered queue 4 2") // it has waited longest
	x.Wake(Place{"T", "G", 4})
	x.expect("answered queue 4 3")
	x.Wake(Place{"T", "G", 4})
	x.Wake(Place{"T", "G2", AnyQueue})
	x.WakeReaders(Place{"T", "G", 4})
	x.expect("answered any 3")
}

func TestWakeReaders(t *testing.T) {
	x := newFixture(t, oneAtATime)
	x.park("any", Place{"T", "G", AnyQueue})
	x.park("0", Place{"T", "G", 0})
	x.park("1", Place{"T", "G", 1})
	x.WakeReaders(Place{"T", "G", 1})
	x.expect("answered any", "answered 1")
	x.park("1 again", Place{"T", "G", 1})
	x.WakeReaders(Place{"RETRY-G-T", "G", 0})
	x.expect("answered 0", "answered 1 again")
}

func TestDeadline(t *testing.T) {
	x := newFixture(t, nil)
	for i, d := range []time.Duration{3 * time.Second, time.Second, 2 * time.Second} {
		r := x.request(strconv.Itoa(i), Place{"T", "G", 0}, d)
		again := x.Park
		r.again = func(r *request) bool { return again(r, &r.wait) == Parked }
		require.Equal(t, Parked, x.Park(r, &r.wait))
	}
	x.clock.Advance(time.Second - time.Millisecond)
	x.expect()
	x.clock.Advance(time.Millisecond)
	x.expect("answered 1") // it was not parked again
	x.clock.Advance(2 * time.Second)
	x.expect("answered 0", "answered 2")
	late := x.request("late", Place{"T", "G", 0}, 0)
	require.Equal(t, Refused, x.Park(late, &late.wait))
}

func TestExpire(t *testing.T) {
	x := newFixture(t, nil)
	r := x.park("mine", Place{"T", "G", 0})
	r.again = func(r *request) bool { return x.Park(r, &r.wait) == Parked }
	x.park("other", Place{"T", "G2", 0})
	x.Expire("T", "G")
	x.expect("answered mine")
}

func TestRecheck(t *testing.T) {
	x := newFixture(t, nil)
	a := x.request("a", Place{"T", "G", 0}, time.Minute)
	a.wait.Offset = 3
	require.Equal(t, Parked, x.Park(a, &a.wait))
	x.park("b", Place{"T", "G", 1})
	seen := map[Place]int64{}
	x.Recheck(func(p Place, offset int64) bool {
		seen[p] = offset
		return p.Queue == 0
	})
	require.Equal(t, map[Place]int64{{"T", "G", 0}: 3, {"T", "G", 1}: 0}, seen)
	x.expect("answered a")
}

func TestTopicDeleted(t *testing.T) {
	x := newFixture(t, oneAtATime)
	x.park("a", Place{"T", "G", 0})
	x.park("b", Place{"T", "G", AnyQueue})
	x.park("c", Place{"T", "G2", AnyQueue})
	x.park("other", Place{"U", "G", 0})
	x.TopicDeleted("RETRY-G-T")
	x.expect("answered a", "answered b")
	x.TopicDeleted("T")
	x.expect("answered c")
	require.Len(t, x.groups, 1)
	require.Len(t, x.topics, 2)
}

func TestConnectionEnds(t *testing.T) {
	x := newFixture(t, nil)
	x.park("a", Place{"T", "G", 0})
	x.park("b", Place{"T", "G", 1})
	other := x.request("other", Place{"T", "G", 0}, time.Minute)
	other.wait.Conn = &fakeConn{}
	require.Equal(t, Parked, x.Park(other, &other.wait))
	x.conn.ended.Store(true)
	x.Disconnected(x.conn)
	x.expect("discarded a", "discarded b")
	x.park("too late", Place{"T", "G", 0})
	x.expect("discarded too late")
	require.Equal(t, 1, x.Len())
	require.Len(t, x.conns, 1)
}

func TestLimits(t *testing.T) {
	x := newFixture(t, func(c *Config) { c.Max, c.MaxPerPlace = 3, 2 })
	p := Place{"T", "G", 0}
	x.park("a", p)
	x.park("b", p)
	r := x.request("c", p, time.Minute)
	require.Equal(t, Full, x.Park(r, &r.wait))
	require.Equal(t, 2, x.Count(p))
	x.park("d", Place{"T", "G", 1})
	r = x.request("e", Place{"T", "G2", 0}, time.Minute)
	require.Equal(t, Full, x.Park(r, &r.wait))
	require.Zero(t, x.Count(Place{"T", "G2", 0}))
}

// TestStartAgain drains and stops a table, and uses it again after each.
func TestStartAgain(t *testing.T) {
	x := newFixture(t, nil)
	refused := func() {
		t.Helper()
		r := x.request("closed", Place{"T", "G", 0}, time.Minute)
		require.Equal(t, Refused, x.Park(r, &r.wait))
	}
	for range 2 {
		r := x.park("drained", Place{"T", "G", 0})
		r.again = func(r *request) bool { return x.Park(r, &r.wait) == Parked }
		x.Drain()
		x.expect("answered drained")
		refused()
		x.Start()
		x.park("stopped", Place{"T", "G", 0})
		x.Stop()
		x.expect("discarded stopped")
		refused()
		x.Stop()
		x.Drain()
		x.Start()
		x.Start()
		x.park("again", Place{"T", "G", 0})
		x.Arrived(arrival("T", 0, 0))
		x.expect("answered again")
	}
}

func TestGroupsThatDoNotComeBackAreForgotten(t *testing.T) {
	x := newFixture(t, oneAtATime)
	x.park("stays", Place{"T", "G0", 3})
	for i := range 50 {
		x.park("goes", Place{"T", "G" + strconv.Itoa(i+1), 0})
	}
	x.Arrived(arrival("T", 0, 0))
	x.expect(slices.Repeat([]string{"answered goes"}, 50)...)
	require.Len(t, x.groups, 51)
	for range forgetAfter + 1 {
		x.Arrived(arrival("T", 0, 0))
	}
	require.Len(t, x.groups, 1)
	require.Len(t, x.topics, 2)
	x.Arrived(arrival("T", 3, 0))
	x.expect("answered stays")
}

// TestTableAgainstList compares the table with a plain list under random work.
func TestTableAgainstList(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		x := New(Config{Clock: clock.NewManual(start)})
		x.open = true // without goroutines: what is released stays in ready
		conns := []*fakeConn{{}, {}, {}}
		events := make(chan string, 1000)
		var model []*request
		for i := range rapid.IntRange(1, 100).Draw(rt, "steps") {
			p := Place{rapid.SampledFrom([]string{"T", "U"}).Draw(rt, "topic"), rapid.SampledFrom([]string{"G", "H"}).Draw(rt, "group"), rapid.Int32Range(-1, 1).Draw(rt, "queue")}
			switch rapid.IntRange(0, 5).Draw(rt, "step") {
			case 0, 1, 2:
				r := &request{name: strconv.Itoa(i), events: events, wait: Wait{
					Place: p, Until: start.Add(time.Duration(rapid.IntRange(1, 100).Draw(rt, "seconds")) * time.Second),
					Conn: rapid.SampledFrom(conns).Draw(rt, "conn"),
				}}
				require.Equal(rt, Parked, x.Park(r, &r.wait))
				model = append(model, r)
			case 3:
				x.Wake(p)
				model = slices.DeleteFunc(model, func(r *request) bool { return r.wait.Place == p })
			case 4:
				x.Arrived(arrival(p.Topic, max(p.Queue, 0), 0))
				model = slices.DeleteFunc(model, func(r *request) bool {
					return r.wait.Topic == p.Topic && (r.wait.Queue == AnyQueue || r.wait.Queue == max(p.Queue, 0))
				})
			case 5:
				c := rapid.SampledFrom(conns).Draw(rt, "conn")
				x.Disconnected(c)
				model = slices.DeleteFunc(model, func(r *request) bool { return r.wait.Conn == c })
			}
			require.Equal(rt, len(model), x.Len())
			require.Equal(rt, len(model), x.heap.Len())
			n := 0
			for _, c := range x.conns {
				n += len(c.waits)
			}
			require.Equal(rt, len(model), n)
			if len(model) > 0 {
				first := slices.MinFunc(model, func(a, b *request) int { return a.wait.Until.Compare(b.wait.Until) })
				require.Equal(rt, first.wait.Until, x.heap.First().Until)
			}
		}
		x.Stop()
	})
}

// TestNothingIsLost has messages arrive while requests are parked: each request that
// looks once more after it was parked is answered.
func TestNothingIsLost(t *testing.T) {
	x := newFixture(t, nil)
	var limit atomic.Int64 // of the queue
	p := Place{"T", "G", 0}
	const messages = 2000
	var wg sync.WaitGroup
	wg.Go(func() {
		for range messages {
			x.Arrived(arrival("T", 0, limit.Add(1)-1))
		}
	})
	for offset := range int64(messages) {
		r := x.request("r", p, time.Minute)
		r.wait.Offset = offset
		if limit.Load() > offset {
			continue
		}
		require.Equal(t, Parked, x.Park(r, &r.wait))
		if limit.Load() > offset {
			x.Wake(p)
		}
		x.expect("answered r")
	}
	wg.Wait()
}

func TestOwn(t *testing.T) {
	frame := []byte("grouptopic")
	a, b, none := frame[:5], frame[5:], []byte(nil)
	buf := Own(nil, &a, &none, &b)
	copy(frame, "xxxxxxxxxx")
	require.Equal(t, "group", string(a))
	require.Equal(t, "topic", string(b))
	require.Empty(t, none)
	_ = append(a, '!')
	require.Equal(t, "grouptopic", string(buf))
}
