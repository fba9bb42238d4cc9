package remoting

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What the server of leadPair does with a request.
const (
	doEcho = iota
	doDrop
	doClose
)

// leadPair returns both ends of a TCP connection.
func leadPair(t *testing.T) (client, server *Conn) {
	opened := make(chan *Conn, 1)
	_, addr := serveTCP(t, ServerConfig{OnOpen: func(c *Conn) { opened <- c }, Handler: func(r *Request) {
		switch r.Frame().Code {
		case doEcho:
			echo(r)
		case doDrop:
			r.Drop()
		case doClose:
			r.Conn().Close(nil)
		}
	}})
	return get(t, newPool(t, PoolConfig{Handler: echo}), addr), within(t, opened, "the connection")
}

func startReadOwn(c *Conn, code int32, body string) (*call, Token, error) {
	x := &call{command: command{&wire.Command{Code: code, Body: []byte(body)}, c.cfg, 0}, done: make(chan struct{})}
	token, err := c.Start(x, time.Now().Add(20*time.Second), ReadOwn)
	return x, token, err
}

func leadCall(c *Conn, code int32, body string) error {
	x, _, err := startReadOwn(c, code, body)
	if err != nil {
		return err
	}
	if <-x.done; x.err == nil && string(x.frame.Body) != body {
		return errors.New("the response is that of another call")
	}
	return x.err
}

// putToRest makes calls until callers lead.
func putToRest(t *testing.T, c *Conn) {
	for start := time.Now(); c.turn.role.Load() != nobodyReads; {
		require.NoError(t, leadCall(c, doEcho, "x"))
		require.Less(t, time.Since(start), time.Minute, "the reader does not rest")
	}
}

func TestWhileCallersRead(t *testing.T) {
	for name, f := range map[string]func(t *testing.T, client, server *Conn){
		"a call can be cancelled": func(t *testing.T, client, _ *Conn) {
			_, token, err := startReadOwn(client, doDrop, "")
			require.NoError(t, err)
			require.True(t, client.Cancel(token))
			require.NoError(t, leadCall(client, doEcho, "next"))
		},
		"the peer's request is served": func(t *testing.T, _, server *Conn) {
			require.NoError(t, leadCall(server, doEcho, "pushed"))
		},
		"other modes get their response": func(t *testing.T, client, _ *Conn) {
			require.Equal(t, "inline", string(call1(t, client, doEcho, "inline").Body))
		},
		"a large response arrives": func(t *testing.T, client, _ *Conn) {
			require.NoError(t, leadCall(client, doEcho, string(make([]byte, 1<<20))))
		},
		"a lost connection fails the call": func(t *testing.T, client, _ *Conn) {
			require.ErrorIs(t, leadCall(client, doClose, ""), ErrConnection)
		},
		"a lost connection is noticed without a call": func(t *testing.T, client, server *Conn) {
			server.Close(nil)
			within(t, client.Done(), "the end")
		},
		"calls may overlap in both directions": func(t *testing.T, client, server *Conn) {
			ends := map[string]*Conn{"a": client, "b": client, "c": server}
			for range 20 {
				putToRest(t, client)
				require.NoError(t, errors.Join(run.Each(t.Context(), []string{"a", "b", "c"}, func(_ context.Context, name string) error {
					return errors.Join(leadCall(ends[name], doEcho, name), leadCall(ends[name], doEcho, name+name))
				})...))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for range 5 {
				client, server := leadPair(t)
				putToRest(t, client)
				f(t, client, server)
			}
		})
	}
}

func TestRecallKeepsPartialFrame(t *testing.T) {
	proceed := make(chan struct{})
	c := get(t, newPool(t, PoolConfig{}), rawServer(t, func(nc net.Conn) {
		in := input{max: DefaultReadBuffer}
		for {
			var f wire.Frame
			b, err := in.next(nc, 0, func() {})
			if err != nil || f.Decode(b) != nil {
				return
			}
			out := (&wire.Command{Body: f.Body}).Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: f.Opaque})
			if string(f.Body) == "split" {
				_, _ = nc.Write(out[:20])
				out = out[20:]
				<-proceed
			}
			_, _ = nc.Write(out)
		}
	}))
	defer c.Close(nil)
	putToRest(t, c)
	x, _, err := startReadOwn(c, doEcho, "split")
	close(proceed)
	require.NoError(t, err)
	within(t, x.done, "the response")
	require.NoError(t, x.err)
	require.Equal(t, "split", string(x.frame.Body))
}

func TestTricklingResponseDoesNotHoldItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, peer := net.Pipe()
		c := &Conn{cfg: new(Config), nc: nc, spin: spinReader{nc: nc}, in: input{max: firstBuffer}}
		c.turn.resume = make(chan struct{}, 1)
		tasks := run.NewGroup(t.Context())
		defer tasks.Stop()
		defer nc.Close()
		tasks.Go(func(context.Context) { c.rest() })
		tasks.Go(func(context.Context) {
			for _, b := range (&wire.Command{}).Append(nil, wire.Head{Flag: wire.FlagResponse}) {
				time.Sleep(restTick / 3)
				_, _ = peer.Write([]byte{b})
			}
		})
		synctest.Wait()
		start := time.Now()
		c.pend.add(&named{}, noDeadline, turn{})
		c.expectResponse(ReadOwn)
		require.Equal(t, 2*restTick, time.Since(start))
	})
}

// Reads that find nothing are not counted, because their number depends on timing.
func TestSystemCallsOfSingleCaller(t *testing.T) {
	const calls = 1000
	client, server := leadPair(t)
	for range calls {
		require.NoError(t, leadCall(client, doEcho, "x"))
	}
	for _, c := range []*Conn{client, server} {
		require.NoError(t, c.Flush(t.Context()))
		require.EqualValues(t, calls, c.out.moves, "writes")
		require.EqualValues(t, calls, c.received.Load(), "reads")
	}
}

func TestSystemCallsOfPipelinedRequests(t *testing.T) {
	client, server := leadPair(t)
	batch := append(requests(replyBatch-1), (&wire.Command{Code: doEcho}).Append(nil, wire.Head{Opaque: client.pend.next() + 1})...)
	require.Less(t, len(batch), firstBuffer)
	last := &call{done: make(chan struct{})}
	client.pend.add(last, noDeadline, turn{})
	_, err := client.nc.Write(batch)
	require.NoError(t, err)
	within(t, last.done, "the last response")
	require.NoError(t, server.Flush(t.Context()))
	require.EqualValues(t, 1, server.received.Load(), "reads")
	require.EqualValues(t, 1, server.out.moves, "writes")
}

type reused struct{ done chan error }

func (x *reused) Done(_ *wire.Frame, err error) { x.done <- err }

func (*reused) AppendFrame(dst []byte, opaque int32) []byte {
	e := wire.Begin(dst, wire.Head{Opaque: opaque})
	return e.Finish(nil)
}

func BenchmarkReadOwnAllocations(b *testing.B) {
	b.ReportMetric(0, "ns/op") // it only checks limits
	_, addr := serveTCP(b, ServerConfig{Handler: func(r *Request) { r.ReplyAppend(sendResponse{}) }})
	c, x := get(b, newPool(b, PoolConfig{}), addr), &reused{make(chan error, 1)}
	for start := time.Now(); c.turn.turns.Load() < 100; { // on a busy machine, calls may be too slow for that
		require.Less(b, time.Since(start), time.Minute, "callers do not lead")
		require.Zero(b, testing.AllocsPerRun(500, func() {
			if _, err := c.Start(x, time.Time{}, ReadOwn); err != nil || <-x.done != nil {
				b.Error("the call failed")
			}
		}))
	}
}
