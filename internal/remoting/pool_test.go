package remoting

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestCallersShareOneDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipeNet()
		s := NewServer(ServerConfig{Handler: echo})
		require.NoError(t, s.Serve(n))
		var dials atomic.Int32
		p := NewPool(PoolConfig{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials.Add(1)
			time.Sleep(time.Second)
			return n.Dial(ctx, network, addr)
		}})
		var wg sync.WaitGroup
		conns := make([]*Conn, 50)
		for i := range conns {
			wg.Go(func() {
				c, err := p.Get(t.Context(), "broker:1")
				assert.NoError(t, err)
				conns[i] = c
			})
		}
		// If one caller times out, the dial continues for the others.
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := p.Get(ctx, "broker:1")
		assert.ErrorIs(t, err, ErrTimeout)
		assert.ErrorIs(t, err, ErrConnection)
		assert.ErrorContains(t, err, "broker:1")
		wg.Wait()
		for _, c := range conns {
			assert.Same(t, conns[0], c)
		}
		assert.EqualValues(t, 1, dials.Load())
		assert.Equal(t, []string{"broker:1"}, p.Addrs())
		p.Close()
		require.NoError(t, s.Close(t.Context()))
	})
}

// A dead address does not delay dials to others.
func TestDialsAreIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipeNet()
		s := NewServer(ServerConfig{Handler: echo})
		require.NoError(t, s.Serve(n))
		p := NewPool(PoolConfig{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "hole:1" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return n.Dial(ctx, network, addr)
		}})
		start := time.Now()
		hole := make(chan error, 1)
		go func() {
			_, err := p.Get(t.Context(), "hole:1")
			hole <- err
		}()
		synctest.Wait()
		_, err := p.Call(t.Context(), "broker:1", &wire.Command{Code: codeEcho})
		assert.NoError(t, err)
		assert.Zero(t, time.Since(start))
		err = <-hole
		assert.ErrorIs(t, err, ErrTimeout)
		assert.ErrorContains(t, err, "no connection within 3s")
		assert.Equal(t, 3*time.Second, time.Since(start))
		p.Close()
		require.NoError(t, s.Close(t.Context()))
	})
}

// outage is a server whose dials are counted and can be made to fail.
type outage struct {
	n     *pipeNet
	dials atomic.Int32
	down  atomic.Bool
}

var errRefused = errors.New("refused")

func (o *outage) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	o.dials.Add(1)
	if o.down.Load() {
		return nil, errRefused
	}
	return o.n.Dial(ctx, network, addr)
}

// hurried calls Get with a deadline that is too short to wait for the next dial.
func hurried(t *testing.T, p *Pool) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := p.Get(ctx, "broker:1")
	return err
}

func TestFailedDialsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &outage{n: newPipeNet()}
		o.down.Store(true)
		s := NewServer(ServerConfig{Handler: echo})
		require.NoError(t, s.Serve(o.n))
		p := NewPool(PoolConfig{Dial: o.Dial})
		require.ErrorIs(t, hurried(t, p), errRefused)
		for range 10 {
			err := hurried(t, p)
			require.ErrorIs(t, err, errRefused)
			require.ErrorContains(t, err, "next attempt in")
			var ce *ConnError
			require.ErrorAs(t, err, &ce)
			require.InDelta(t, 100*time.Millisecond, ce.RetryIn, float64(20*time.Millisecond))
		}
		assert.EqualValues(t, 1, o.dials.Load(), "the address is left alone")
		for range 6000 { // ten minutes of a caller that never gives up
			time.Sleep(100 * time.Millisecond)
			require.Error(t, hurried(t, p))
		}
		assert.Greater(t, o.dials.Load(), int32(50))
		assert.Less(t, o.dials.Load(), int32(90), "an attempt each ten seconds or so")

		o.down.Store(false)
		time.Sleep(12 * time.Second)
		require.NoError(t, hurried(t, p))
		time.Sleep(time.Minute)
		o.down.Store(true)
		p.Lookup("broker:1").Close(nil)
		synctest.Wait()
		before := o.dials.Load()
		require.ErrorIs(t, hurried(t, p), errRefused)
		assert.Equal(t, before+1, o.dials.Load(), "a connection that has lasted is replaced at once")
		time.Sleep(150 * time.Millisecond)
		require.Error(t, hurried(t, p))
		assert.Equal(t, before+2, o.dials.Load(), "and the waiting times begin anew")
		p.Close()
		require.NoError(t, s.Close(t.Context()))
	})
}

// A load balancer without a backend accepts connections and closes them. Clients must back
// off, although each dial succeeds.
func TestConnectionsThatDoNotLastBackOff(t *testing.T) {
	goAway := func(r *Request) { r.Reply(wire.RespGoAway, "", nil, nil) }
	for name, tt := range map[string]struct {
		answers int32 // of a connection, before it is closed
		answer  Handler
	}{
		"closed at once":                 {0, echo},
		"closed by the first request":    {1, echo},
		"closed by the second request":   {2, echo},
		"GO_AWAY is all that it answers": {1000, goAway},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &outage{n: newPipeNet()}
				var seen sync.Map // by connection: how often it was counted
				count := func(c *Conn) {
					before, _ := seen.Load(c)
					n, _ := before.(int32)
					seen.Store(c, n+1)
					if n == tt.answers {
						c.Close(nil)
					}
				}
				s := NewServer(ServerConfig{OnOpen: count, Handler: func(r *Request) {
					count(r.Conn())
					tt.answer(r)
				}})
				require.NoError(t, s.Serve(o.n))
				p := NewPool(PoolConfig{Dial: o.Dial, Reconnect: retry.Policy{Max: time.Second}})
				calls := 0
				for start := time.Now(); time.Since(start) < time.Minute; {
					_, _ = p.Call(t.Context(), "broker:1", &wire.Command{Code: codeEcho})
					calls++
				}
				assert.Less(t, o.dials.Load(), int32(80), "one a second, and some at first")
				assert.Greater(t, o.dials.Load(), int32(45))
				assert.Less(t, calls, 200, "callers wait with it")
				p.Close()
				require.NoError(t, s.Close(t.Context()))
			})
		})
	}
}

// Get waits for the next dial if the deadline allows, so calls succeed as soon as a
// server has restarted.
func TestGetWaitsForTheNextDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &outage{n: newPipeNet()}
		o.down.Store(true)
		s := NewServer(ServerConfig{Handler: echo})
		require.NoError(t, s.Serve(o.n))
		p := NewPool(PoolConfig{Dial: o.Dial, Backoff: retry.Policy{Max: time.Second}})
		for start := time.Now(); time.Since(start) < 5*time.Second; {
			began, before := time.Now(), o.dials.Load()
			_, err := p.Get(t.Context(), "broker:1")
			require.ErrorIs(t, err, errRefused)
			require.NotContains(t, err.Error(), "next attempt", "it was tried")
			require.Equal(t, before+1, o.dials.Load())
			require.LessOrEqual(t, time.Since(began), 1200*time.Millisecond)
		}
		o.down.Store(false)
		start := time.Now()
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() {
				_, err := p.Get(t.Context(), "broker:1")
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		require.LessOrEqual(t, time.Since(start), 1200*time.Millisecond)
		p.Close()
		require.NoError(t, s.Close(t.Context()))
	})
}

// A dial continues after the deadlines of its callers, otherwise a slow one would never
// succeed. It ends if all callers are cancelled.
func TestCancelledDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		p := NewPool(PoolConfig{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		}})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				_, err := p.Get(ctx, "hole:1")
				assert.ErrorIs(t, err, context.Canceled)
			})
		}
		synctest.Wait()
		start := time.Now()
		cancel()
		wg.Wait()
		require.ErrorIs(t, <-ended, context.Canceled)
		require.Zero(t, time.Since(start))

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := p.Get(short, "hole:1")
		require.ErrorIs(t, err, ErrTimeout)
		require.ErrorIs(t, <-ended, context.DeadlineExceeded)
		require.InDelta(t, 3*time.Second, time.Since(start), float64(200*time.Millisecond), "the dial had its own time")
		p.Close()
	})
}

// If a dialer ignores its context and returns late, its connection must not replace a newer
// one.
func TestLateDialDoesNotReplaceConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipeNet()
		s := NewServer(ServerConfig{Handler: echo})
		require.NoError(t, s.Serve(n))
		dials := 0
		p := NewPool(PoolConfig{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials++; dials == 1 {
				time.Sleep(time.Second)
			}
			return n.Dial(context.WithoutCancel(ctx), network, addr)
		}})
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			cancel()
		}()
		_, err := p.Get(ctx, "broker:1")
		require.ErrorIs(t, err, context.Canceled)
		c := get(t, p, "broker:1")
		time.Sleep(2 * time.Second)
		assert.True(t, c == p.Lookup("broker:1"), "the late one has replaced it")
		p.mu.Lock()
		assert.Len(t, p.conns, 1, "the late one is closed")
		p.mu.Unlock()
		p.Close()
		require.NoError(t, s.Close(t.Context()))
	})
}

func TestPoolFollowsGoAway(t *testing.T) {
	var first atomic.Pointer[Conn]
	_, addr := serveTCP(t, ServerConfig{
		OnOpen: func(c *Conn) { first.CompareAndSwap(nil, c) },
		Handler: func(r *Request) {
			if r.Conn() == first.Load() {
				r.Reply(wire.RespGoAway, "", nil, nil)
				return
			}
			echo(r)
		}})
	p := newPool(t, PoolConfig{})
	old := get(t, p, addr)
	f, err := p.Call(t.Context(), addr, &wire.Command{Code: codeEcho, Body: []byte("again")})
	require.NoError(t, err)
	assert.Equal(t, "again", string(f.Body))
	assert.NotSame(t, old, get(t, p, addr))
	within(t, old.Done(), "the retired connection to close")
	assert.ErrorIs(t, old.Err(), ErrGoAway)
}

// If the response is always GO_AWAY, a call is tried only twice.
func TestGoAwayIsRepeatedOnce(t *testing.T) {
	var calls atomic.Int32
	_, addr := serveTCP(t, ServerConfig{Handler: func(r *Request) {
		calls.Add(1)
		r.Reply(wire.RespGoAway, "", nil, nil)
	}})
	_, err := newPool(t, PoolConfig{}).Call(t.Context(), addr, &wire.Command{Code: codeEcho})
	assert.ErrorIs(t, err, ErrGoAway)
	assert.EqualValues(t, 2, calls.Load())
}

func TestClosedPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(PoolConfig{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		errs := make(chan error, 1)
		go func() {
			_, err := p.Get(t.Context(), "hole:1")
			errs <- err
		}()
		synctest.Wait()
		start := time.Now()
		p.Close()
		p.Close()
		assert.Zero(t, time.Since(start), "a dial under way is abandoned")
		assert.ErrorIs(t, <-errs, ErrClosed)
		_, err := p.Get(t.Context(), "broker:1")
		assert.ErrorIs(t, err, ErrClosed)
	})
}

func TestEndBackoffAndCancelDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &outage{}
		o.down.Store(true)
		p := NewPool(PoolConfig{Dial: o.Dial, Backoff: retry.Policy{Min: time.Minute, Max: time.Minute}})
		defer p.Close()
		require.ErrorIs(t, hurried(t, p), errRefused)
		start := time.Now()

		time.AfterFunc(time.Second, func() { p.EndBackoff("broker:1") })
		_, err := p.Get(t.Context(), "broker:1")
		require.ErrorIs(t, err, errRefused)

		moved := errors.New("moved")
		time.AfterFunc(time.Second, func() { p.CancelDial("broker:1", moved) })
		_, err = p.Get(t.Context(), "broker:1")
		require.ErrorIs(t, err, moved)
		require.Equal(t, 2*time.Second, time.Since(start))
		require.EqualValues(t, 2, o.dials.Load())
	})
}
