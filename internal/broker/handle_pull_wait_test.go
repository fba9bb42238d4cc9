package broker

import (
	"context"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// held waits until the broker holds n pulls.
func held(tb testing.TB, b *Broker, n int) {
	tb.Helper()
	require.Eventually(tb, func() bool { return b.Held() == n }, 30*time.Second, time.Millisecond)
}

func pollFixture(t *testing.T, opts ...func(*Config)) (*Broker, *peer, *clock.Manual) {
	c := clock.NewManual(testStart)
	b := startBroker(t, append(opts, withClock(c))...)
	require.NoError(t, b.CreateTopic(t.Context(), "T", 2))
	return b, dial(t, b), c
}

// heldFrom returns the offset of the only waiting pull, or -1 if there is none at the
// moment.
func heldFrom(b *Broker) int64 {
	n, from := 0, int64(-1)
	b.polls.Recheck(func(_ longpoll.Place, offset int64) bool {
		n++
		from = offset
		return false
	})
	if n != 1 {
		return -1
	}
	return from
}

// openRequest is a request whose client waits for the response, and the function that
// sends it.
func openRequest(tb testing.TB) (<-chan *wire.Frame, remoting.Replier) {
	tb.Helper()
	repliers := make(chan remoting.Replier, 1)
	s := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) { repliers <- r.Replier() }})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(tb, err)
	require.NoError(tb, s.Serve(ln))
	tb.Cleanup(func() { _ = s.Close(context.Background()) })
	got := dialAddr(tb, ln.Addr().String()).async(wire.ReqPullMessage, pullHeaderOf("CG", "T", 0, 0))
	return got, <-repliers
}

func TestArrivalAnswersAHeldPull(t *testing.T) {
	b, p, _ := pollFixture(t)
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	other := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 1, 0)))
	held(t, b, 2)
	p.send(b, "T", 0, "hello")
	f := <-got
	require.EqualValues(t, wire.RespSuccess, f.Code)
	require.Equal(t, []string{"hello"}, bodies(t, f))
	require.EqualValues(t, 1, pullResponse(t, f).NextOffset)
	held(t, b, 1)
	select {
	case <-other:
		t.Fatal("the pull of the other queue was answered")
	default:
	}
}

func TestArrivalBetweenReadAndParking(t *testing.T) {
	b, p, _ := pollFixture(t)
	// A message arrives between the read of a pull that found nothing and the moment
	// when the pull starts to wait. The test starts the wait with an outdated read.
	op := b.pulls.Get().(*pullOp)
	op.req = *holding(pullHeaderOf("CG", "T", 0, 0))
	require.True(t, op.check())
	op.read(p.conn(), false)
	require.EqualValues(t, wire.RespPullNotFound, op.code)
	p.send(b, "T", 0, "in between")
	got, r := openRequest(t)
	require.True(t, op.wait(r))
	require.Equal(t, []string{"in between"}, bodies(t, <-got))
	held(t, b, 0)
}

func TestResetBetweenReadAndParking(t *testing.T) {
	b, p, _ := pollFixture(t)
	p.send(b, "T", 0, "consumed")
	op := b.pulls.Get().(*pullOp)
	op.req = *holding(pullHeaderOf("CG", "T", 0, 1))
	require.True(t, op.check())
	op.read(p.conn(), false)
	require.EqualValues(t, wire.RespPullNotFound, op.code)
	b.resetQueue("CG", "T", 0, 0)
	got, r := openRequest(t)
	require.True(t, op.wait(r))
	held(t, b, 0)
	f := <-got
	require.EqualValues(t, wire.RespPullOffsetMoved, f.Code)
	require.Zero(t, pullResponse(t, f).NextOffset)
}

func TestSecondCheckOfAPullDoesNotRecreateItsGroup(t *testing.T) {
	b, _, _ := pollFixture(t)
	op := b.pulls.Get().(*pullOp)
	op.req = *holding(pullHeaderOf("CG", "T", 0, 0))
	require.True(t, op.check())
	require.True(t, b.groups.Delete("CG"))
	require.False(t, op.check())
	require.EqualValues(t, wire.RespSubscriptionGroupNotExist, op.code)
	require.Nil(t, b.groups.Lookup("CG"))
}

func TestOnlyTheMatchingTagAnswers(t *testing.T) {
	b, p, c := pollFixture(t)
	h := holding(pullHeaderOf("CG", "T", 0, 0))
	h.Subscription = []byte("TagA || TagB")
	got := p.async(wire.ReqPullMessage, h)
	held(t, b, 1)
	for range 3 {
		p.send(b, "T", 0, "not asked for", "TAGS", "TagX")
	}
	// The periodic check skips filtered messages and continues to wait after them.
	advanceUntil(t, c, time.Second, func() bool { return heldFrom(b) == 3 })
	select {
	case f := <-got:
		t.Fatalf("answered with %d %s", f.Code, f.Remark)
	default:
	}
	p.send(b, "T", 0, "wanted", "TAGS", "TagB")
	f := <-got
	require.Equal(t, []string{"wanted"}, bodies(t, f))
	require.EqualValues(t, 4, pullResponse(t, f).NextOffset)
}

func TestWhatTheBrokerStoresItselfAnswersToo(t *testing.T) {
	// Delayed messages and committed transactions wake pulls, too. They are stored by
	// the broker itself.
	b, p, c := pollFixture(t)
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	held(t, b, 1)
	res, later := b.Store().Put(&store.Message{Topic: []byte("T"), Body: []byte("delivered"), BornHost: b.host}, nil)
	require.False(t, later)
	require.True(t, res.Status.Stored())
	require.Equal(t, []string{"delivered"}, bodies(t, <-got))

	got = p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 1)))
	held(t, b, 1)
	p.send(b, "T", 0, "delayed", wire.PropDelay, "2")
	held(t, b, 1)
	pass(t, b, c, 5*time.Second)
	require.Equal(t, []string{"delayed"}, bodies(t, <-got))
}

func TestNothingUntilTheTimeIsOver(t *testing.T) {
	b, p, c := pollFixture(t)
	p.send(b, "T", 0, "old")
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 1)))
	held(t, b, 1)
	c.Advance(20*time.Second - time.Millisecond)
	held(t, b, 1)
	c.Advance(time.Millisecond)
	f := <-got
	require.EqualValues(t, wire.RespPullNotFound, f.Code)
	require.Equal(t, "OFFSET_OVERFLOW_ONE", string(f.Remark))
	require.Equal(t, wire.PullResponse{NextOffset: 1, MaxOffset: 1}, pullResponse(t, f))
	held(t, b, 0)
}

func TestDisconnectFreesTheSlot(t *testing.T) {
	b, p, _ := pollFixture(t)
	other := dial(t, b)
	for q := range int32(2) {
		p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", q, 0)))
		other.async(wire.ReqPullMessage, holding(pullHeaderOf("CG2", "T", q, 0)))
	}
	held(t, b, 4)
	p.close()
	held(t, b, 2)
}

func TestFilteredOutUntilTimeoutMovesOn(t *testing.T) {
	b, p, c := pollFixture(t)
	h := holding(pullHeaderOf("CG", "T", 0, 0))
	h.Subscription = []byte("TagA")
	got := p.async(wire.ReqPullMessage, h)
	held(t, b, 1)
	p.send(b, "T", 0, "no", "TAGS", "TagX")
	c.Advance(20 * time.Second)
	f := <-got
	require.Contains(t, []int32{wire.RespPullNotFound, wire.RespPullRetryImmediately}, f.Code)
	require.EqualValues(t, 1, pullResponse(t, f).NextOffset)
}

func TestHeldPullOfADeletedTopicIsTold(t *testing.T) {
	b, p, _ := pollFixture(t)
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	held(t, b, 1)
	require.NoError(t, b.DeleteTopic(t.Context(), "T"))
	require.EqualValues(t, wire.RespTopicNotExist, (<-got).Code)
}

func TestShortPolling(t *testing.T) {
	c := clock.NewManual(testStart)
	b := startBroker(t, withClock(c), func(c *Config) { c.LongPolling = false })
	require.NoError(t, b.CreateTopic(t.Context(), "T", 1))
	p := dial(t, b)
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	held(t, b, 1)
	c.Advance(time.Second)
	require.EqualValues(t, wire.RespPullNotFound, (<-got).Code)
}

func TestCloseAnswersHeldPulls(t *testing.T) {
	b, p, _ := pollFixture(t)
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	held(t, b, 1)
	require.NoError(t, b.Close(t.Context()))
	require.EqualValues(t, wire.RespPullNotFound, (<-got).Code)
}

func TestHeldPullsDoNotCostGoroutines(t *testing.T) {
	b, p, _ := pollFixture(t)
	p.send(b, "T", 0, "the connection is up")
	before := runtime.NumGoroutine()
	for range 500 {
		p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 1)))
	}
	held(t, b, 500)
	require.Less(t, runtime.NumGoroutine(), before+10, "the broker's own come and go")
	p.send(b, "T", 0, "for all of them")
	held(t, b, 0)
}
