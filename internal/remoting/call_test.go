package remoting

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestCallEchoes(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: echo})
	for _, enc := range []wire.Encoding{wire.JSON, wire.Binary} {
		p := newPool(t, PoolConfig{Encoding: enc})
		f, err := p.Call(t.Context(), addr, &wire.Command{Code: codeEcho, Body: []byte("hello")})
		require.NoError(t, err)
		assert.Equal(t, "hello", string(f.Body))
		assert.Equal(t, enc, f.Encoding, "the answer has the request's encoding")
		assert.Equal(t, wire.Version479, f.Version)
		assert.Zero(t, get(t, p, addr).Pending())
	}
}

// The codes of POP requests do not fit into the 16 bits of the binary header.
func TestLargeCodesGoAsJSON(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: func(r *Request) {
		r.Reply(0, "", nil, []byte(wire.RequestName(r.Frame().Code)))
	}})
	p := newPool(t, PoolConfig{Encoding: wire.Binary})
	f, err := p.Call(t.Context(), addr, &wire.Command{Code: wire.ReqPopMessage})
	require.NoError(t, err)
	assert.Equal(t, "POP_MESSAGE", string(f.Body))
}

func TestCallTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := pipeEnds(t, ServerConfig{Handler: (*Request).Drop}, PoolConfig{})
		defer end()
		for _, limit := range []time.Duration{300 * time.Millisecond, 0} {
			ctx, want := t.Context(), DefaultCallTimeout
			if limit > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, limit)
				defer cancel()
				want = limit
			}
			start := time.Now()
			_, err := c.Call(ctx, &wire.Command{Code: codeEcho})
			assert.ErrorIs(t, err, ErrTimeout)
			assert.ErrorIs(t, err, context.DeadlineExceeded)
			assert.NotErrorIs(t, err, ErrConnection)
			assert.InDelta(t, want.Seconds(), time.Since(start).Seconds(), (2 * tick).Seconds())
			assert.Zero(t, c.Pending())
		}
	})
}

func TestCallIsCancelled(t *testing.T) {
	arrived := make(chan struct{}, 1)
	_, addr := serveTCP(t, ServerConfig{Handler: func(r *Request) {
		r.Drop()
		arrived <- struct{}{}
	}})
	c := get(t, newPool(t, PoolConfig{}), addr)
	stop := errors.New("changed my mind")
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		<-arrived
		cancel(stop)
	}()
	_, err := c.Call(ctx, &wire.Command{Code: codeEcho})
	assert.ErrorIs(t, err, stop)
	assert.Zero(t, c.Pending())
	assert.NoError(t, c.Err(), "the connection lives on")

	_, err = c.Call(ctx, &wire.Command{Code: codeEcho})
	assert.ErrorIs(t, err, stop, "nothing is sent for a context that has ended")
}

func TestOnewayGetsNoAnswer(t *testing.T) {
	got := make(chan int32, 3)
	_, addr := serveTCP(t, ServerConfig{Handler: func(r *Request) {
		got <- r.Frame().Flag
		r.Reply(0, "", nil, []byte("unwanted"))
		r.Replier().Reply(0, "", nil, []byte("unwanted"))
	}})
	c := get(t, newPool(t, PoolConfig{}), addr)
	require.NoError(t, c.CallOneway(&wire.Command{Code: codeEcho}))
	require.NoError(t, c.Oneway(oneway{}, time.Time{}, Inline))
	assert.Equal(t, wire.FlagOneway, within(t, got, "first one-way"))
	assert.Equal(t, wire.FlagOneway, within(t, got, "second one-way"))
	before := c.received.Load()
	_, err := c.Call(t.Context(), &wire.Command{Code: codeEcho})
	require.NoError(t, err)
	assert.Equal(t, before+1, c.received.Load(), "the first thing to arrive is the answer to the call")
}

type oneway struct{}

func (oneway) AppendFrame(dst []byte, opaque int32) []byte {
	e := wire.Begin(dst, wire.Head{Code: codeEcho, Opaque: opaque, Flag: wire.FlagOneway})
	return e.Finish(nil)
}

type needless struct{}

func (needless) AppendFrame(dst []byte, _ int32) []byte { return dst }

// A one-way frame that appends nothing changes neither the stream nor the state of the
// writer.
func TestNeedlessOneway(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: echo})
	c := get(t, newPool(t, PoolConfig{}), addr)
	for _, m := range []Mode{Inline, Later, Try} {
		require.NoError(t, c.Oneway(needless{}, time.Time{}, m))
		require.NoError(t, c.Flush(t.Context()))
		call1(t, c, codeEcho, "x")
	}
}

// If a request cannot be encoded, only this request fails.
func TestRequestThatCannotBeEncoded(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: echo})
	c := get(t, newPool(t, PoolConfig{MaxFrame: 4096}), addr)
	_, err := c.Call(t.Context(), &wire.Command{Code: codeEcho, Body: make([]byte, 5000)})
	assert.ErrorIs(t, err, ErrFrameTooLarge)
	assert.Panics(t, func() {
		_, _ = c.Call(t.Context(), &wire.Command{Code: codeEcho, Ext: panicking{}})
	})
	assert.Zero(t, c.Pending())
	f, err := c.Call(t.Context(), &wire.Command{Code: codeEcho, Body: []byte("still here")})
	require.NoError(t, err)
	assert.Equal(t, "still here", string(f.Body))
}

type panicking struct{}

func (panicking) EncodeExt(e *wire.Encoder) {
	e.Text("half", "written")
	panic("encoder is broken")
}

type signer struct{}

func (signer) Sign() (string, string, func([]byte) string) {
	return "key", "", func(content []byte) string { return "signed " + string(content) }
}

func TestCallsAreSigned(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: func(r *Request) {
		f := r.Frame()
		r.Reply(0, "", nil, []byte(f.Text("AccessKey")+" "+f.Text("Signature")))
	}})
	p := newPool(t, PoolConfig{Signer: signer{}})
	f, err := p.Call(t.Context(), addr, &wire.Command{Code: codeEcho, Body: []byte("body")})
	require.NoError(t, err)
	assert.Equal(t, "key signed keybody", string(f.Body))
}

// If a peer stops responding, the first call that times out closes the connection. TCP
// would take a quarter of an hour.
func TestSilentPeerLosesItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := pipeEnds(t, ServerConfig{Handler: (*Request).Drop}, PoolConfig{})
		defer end()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Call(ctx, &wire.Command{Code: codeEcho})
		require.ErrorIs(t, err, ErrTimeout)
		require.NoError(t, c.Err(), "a short timeout proves nothing")
		_, err = c.Call(t.Context(), &wire.Command{Code: codeEcho})
		require.ErrorIs(t, err, ErrTimeout)
		<-c.Done()
		assert.ErrorIs(t, c.Err(), ErrSilent)
	})
}

// observedCall reports its error and then that of its connection, as they are during Done.
type observedCall struct {
	once
	conn *Conn
	errs chan error
}

func (x *observedCall) Done(_ *wire.Frame, err error) {
	x.errs <- err
	x.errs <- x.conn.Err()
}

// Otherwise the caller could send its next request on that connection, where it would fail at once.
func TestSilentConnectionIsClosedBeforeItsCallTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := pipeEnds(t, ServerConfig{Handler: (*Request).Drop}, PoolConfig{})
		defer end()
		x := &observedCall{conn: c, errs: make(chan error, 2)}
		_, err := c.Start(x, time.Now().Add(10*time.Second), Later)
		require.NoError(t, err)
		require.ErrorIs(t, <-x.errs, ErrTimeout)
		require.ErrorIs(t, <-x.errs, ErrSilent)
	})
}

// Short timeouts of several calls to a silent peer add up until the connection is closed.
// Otherwise a connection to a silent name server would be kept forever.
func TestShortCallsToASilentPeerAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := pipeEnds(t, ServerConfig{Handler: (*Request).Drop}, PoolConfig{IdleTimeout: -1})
		defer end()
		for i := range 2 {
			require.NoError(t, c.Err(), "call %d", i)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := c.Call(ctx, &wire.Command{Code: codeEcho})
			cancel()
			require.ErrorIs(t, err, ErrTimeout)
			time.Sleep(30 * time.Second)
		}
		assert.ErrorIs(t, c.Err(), ErrSilent)
	})
}

// A peer keeps its connection if it is holding a long poll, responds late, or if callers
// cancel their calls.
func TestSlowPeerKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := pipeEnds(t, ServerConfig{Handler: func(r *Request) {
			reply := r.Replier()
			if wait, err := time.ParseDuration(string(r.Frame().Body)); err == nil {
				time.AfterFunc(wait, func() { reply.Reply(0, "", nil, nil) })
			}
		}}, PoolConfig{})
		defer end()
		poll := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := c.Call(ctx, &wire.Command{Code: codeEcho, Body: []byte("40s")})
			poll <- err
		}()
		time.Sleep(10 * time.Second)
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			_, err := c.Call(ctx, &wire.Command{Code: codeEcho, Body: []byte("60ms")})
			cancel()
			require.ErrorIs(t, err, ErrTimeout)
			time.Sleep(time.Second)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(2*time.Second, cancel)
		_, err := c.Call(ctx, &wire.Command{Code: codeEcho, Body: []byte("never")})
		require.ErrorIs(t, err, context.Canceled)
		require.NoError(t, <-poll)
		require.NoError(t, c.Err())
	})
}

// jumpingClock is the clock of a process that is suspended for a time: its timers fire late.
type jumpingClock struct {
	clock.Clock
	skipped atomic.Int64
}

func (c *jumpingClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

// The responses of its peers may be waiting in its sockets, and a member that reconnects loses its queues.
func TestSuspendedProcessKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := &jumpingClock{Clock: clock.Real()}
		c, end := pipeEnds(t, ServerConfig{Handler: (*Request).Drop}, PoolConfig{Clock: own})
		defer end()
		x := &observedCall{conn: c, errs: make(chan error, 2)}
		_, err := c.Start(x, time.Now().Add(30*time.Second), Later)
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		own.skipped.Store(int64(time.Minute))
		require.ErrorIs(t, <-x.errs, ErrTimeout)
		require.NoError(t, <-x.errs)
	})
}

// Large requests share buffers, and large responses are not copied. Each caller must still get its own bytes, and keep them.
func TestLargeCallsKeepTheirBodies(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: echo})
	c := get(t, newPool(t, PoolConfig{CallTimeout: time.Minute}), addr)
	sizes := []int{keepBuffer, 10, keepBuffer + 1, DefaultReadBuffer, 2 * keepBuffer, 1000, keepBuffer, keepBuffer}
	responses := make([]*wire.Frame, len(sizes))
	var wg sync.WaitGroup
	for first := range 2 {
		wg.Go(func() {
			for i := first; i < len(sizes); i += 2 {
				var err error
				responses[i], err = c.Call(t.Context(), big(byte(i), sizes[i]))
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	for i, f := range responses {
		require.NotNil(t, f)
		require.True(t, bytes.Equal(big(byte(i), sizes[i]).Body, f.Body), "response %d", i)
	}
}
