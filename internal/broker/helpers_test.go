package broker

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/vnet"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

var testStart = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// testConfig returns the configuration of a broker on a free port with files in memory.
func testConfig(opts ...func(*Config)) Config {
	c := config.Default()
	c.Name, c.Listen, c.FastPort = "broker-a", "127.0.0.1:0", false
	c.Store.Dir, c.Store.FS = "/store", mfile.NewMemory()
	c.Store.SyncFlush = false                                           // tests turn it on where it matters
	c.Store.DiskUsage = func(string) (float64, error) { return 0, nil } // do not depend on the disk of this machine
	for _, o := range opts {
		o(&c)
	}
	return c
}

// withClock sets a clock that the test controls.
func withClock(c *clock.Manual) func(*Config) { return func(cfg *Config) { cfg.Clock = c } }

// startBroker starts a broker that is closed at the end of the test.
func startBroker(tb testing.TB, opts ...func(*Config)) *Broker {
	tb.Helper()
	return startWith(tb, testConfig(opts...))
}

// startVirtual starts a broker and a client on a virtual network, for tests in virtual time.
func startVirtual(t *testing.T, opts ...func(*Config)) (*Broker, *peer) {
	t.Helper()
	const addr = "10.0.0.1:10911"
	network := new(vnet.Network)
	ln, err := network.Listen(addr)
	require.NoError(t, err)
	b := startBroker(t, append(opts, func(c *Config) { c.Listener, c.Dial = ln, network.Dial })...)
	pool := remoting.NewPool(remoting.PoolConfig{Dial: network.Dial})
	t.Cleanup(pool.Close)
	return b, &peer{tb: t, addr: addr, pool: pool}
}

func startWith(tb testing.TB, cfg Config) *Broker {
	tb.Helper()
	b, err := Start(context.Background(), cfg)
	require.NoError(tb, err)
	tb.Cleanup(func() { b.Kill() })
	return b
}

// stateFiles returns the directory of the broker's tables.
func stateFiles(b *Broker) persist.Files { return persist.In(b.cfg.Store.FS, configDir(&b.cfg)) }

func stateFile(b *Broker, name string) ([]byte, error) { return stateFiles(b).ReadFile(name) }

// peer is a client without a library: a connection and the requests that the broker
// sends over it.
type peer struct {
	tb     testing.TB
	pool   *remoting.Pool
	addr   string
	pushed chan *wire.Frame
}

// dial connects a client. It answers requests of the broker with code 0 and passes them
// to pushed.
func dial(tb testing.TB, b *Broker, opts ...func(*remoting.Config)) *peer {
	tb.Helper()
	return dialAddr(tb, b.Addr(), opts...)
}

func dialAddr(tb testing.TB, addr string, opts ...func(*remoting.Config)) *peer {
	p := &peer{tb: tb, addr: addr, pushed: make(chan *wire.Frame, 100)}
	cfg := remoting.Config{Encoding: wire.Binary, CallTimeout: 40 * time.Second, Handler: func(r *remoting.Request) {
		p.pushed <- r.Frame().Clone()
		r.Reply(wire.RespSuccess, "", nil, []byte("answer"))
	}}
	for _, o := range opts {
		o(&cfg)
	}
	p.pool = remoting.NewPool(remoting.PoolConfig{Config: cfg})
	tb.Cleanup(p.close)
	return p
}

func (p *peer) close() { p.pool.Close() }

func (p *peer) conn() *remoting.Conn {
	p.tb.Helper()
	c, err := p.pool.Get(p.tb.Context(), p.addr)
	require.NoError(p.tb, err)
	return c
}

func (p *peer) call(code int32, ext wire.ExtEncoder, body []byte) *wire.Frame {
	p.tb.Helper()
	f, err := p.conn().Call(p.tb.Context(), &wire.Command{Code: code, Ext: ext, Body: body})
	require.NoError(p.tb, err)
	return f
}

// must is like call, and expects success.
func (p *peer) must(code int32, ext wire.ExtEncoder, body []byte) *wire.Frame {
	p.tb.Helper()
	f := p.call(code, ext, body)
	require.EqualValues(p.tb, wire.RespSuccess, f.Code, "code %d: %s", code, f.Remark)
	return f
}

// push waits for the next request of the broker.
func (p *peer) push() *wire.Frame {
	p.tb.Helper()
	select {
	case f := <-p.pushed:
		return f
	case <-p.tb.Context().Done():
		p.tb.Fatal("no request came")
		return nil
	}
}

// async sends a request. The channel receives its response.
func (p *peer) async(code int32, ext wire.ExtEncoder) <-chan *wire.Frame {
	p.tb.Helper()
	x := &answer{cmd: wire.Command{Code: code, Ext: ext}, ch: make(chan *wire.Frame, 1)}
	_, err := p.conn().Start(x, time.Time{}, remoting.Inline)
	require.NoError(p.tb, err)
	return x.ch
}

type answer struct {
	cmd wire.Command
	ch  chan *wire.Frame
}

func (x *answer) AppendFrame(dst []byte, opaque int32) []byte {
	return x.cmd.Append(dst, wire.Head{Opaque: opaque, Encoding: wire.Binary})
}

func (x *answer) Done(f *wire.Frame, err error) {
	if err == nil {
		x.ch <- f.Clone()
	}
	close(x.ch)
}

func sendHeader(topic string, queue int32, props ...string) *wire.SendRequest {
	h := &wire.SendRequest{
		Group: []byte("PG"), Topic: []byte(topic), DefaultTopic: []byte(wire.TopicDefault), DefaultTopicQueues: 4, QueueID: queue,
		BornTime: testStart.UnixMilli(),
	}
	for i := 0; i < len(props); i += 2 {
		h.Properties = wire.AppendProperty(h.Properties, props[i], props[i+1])
	}
	return h
}

// send stores a message and waits until it can be consumed.
func (p *peer) send(b *Broker, topic string, queue int32, body string, props ...string) wire.SendResponse {
	p.tb.Helper()
	f := p.must(wire.ReqSendMessageV2, sendHeader(topic, queue, props...), []byte(body))
	var resp wire.SendResponse
	require.NoError(p.tb, resp.DecodeExt(f))
	require.NoError(p.tb, b.Store().WaitDispatched(p.tb.Context()))
	return resp
}

func pullHeaderOf(group, topic string, queue int32, offset int64) *wire.PullRequest {
	return &wire.PullRequest{
		Group: []byte(group), Topic: []byte(topic), QueueID: queue, Offset: offset, MaxMsgs: 32,
		SysFlag: wire.PullSubscription, Subscription: []byte("*"), SuspendMillis: 20_000,
	}
}

// holding makes a pull wait for messages.
func holding(h *wire.PullRequest) *wire.PullRequest {
	h.SysFlag |= wire.PullSuspend
	return h
}

// bodies returns the bodies of the records in a response.
func bodies(tb testing.TB, f *wire.Frame) []string {
	tb.Helper()
	var out []string
	for b := f.Body; len(b) > 0; {
		var rec wire.Record
		n, err := wire.DecodeRecord(b, &rec)
		require.NoError(tb, err)
		out = append(out, string(rec.Body))
		b = b[n:]
	}
	return out
}

func pullResponse(tb testing.TB, f *wire.Frame) wire.PullResponse {
	tb.Helper()
	var resp wire.PullResponse
	require.NoError(tb, resp.DecodeExt(f))
	return resp
}

// heartbeat makes p a member of a group.
func (p *peer) heartbeat(group, id string, version int64, topics ...string) {
	p.tb.Helper()
	hb := wire.Heartbeat{ClientID: id, Consumers: []wire.ConsumerData{{
		Group: group, ConsumeType: wire.ConsumePassively, Model: wire.Clustering, From: wire.FromLastOffset,
	}}}
	for _, t := range topics {
		s := wire.TagSubscription(t, "*")
		s.Version = version
		hb.Consumers[0].Subscriptions = append(hb.Consumers[0].Subscriptions, s)
	}
	p.must(wire.ReqHeartBeat, nil, hb.AppendJSON(nil))
}

// nameServerStub answers registrations and records them.
type nameServerStub struct {
	addr   string
	server *remoting.Server

	mu       sync.Mutex // guards all below
	requests []registered
	answer   int32
	body     []byte
	members  map[int64]string // addresses of broker-a
	came     chan struct{}
}

// registered is a request of a broker to a name server.
type registered struct {
	code   int32
	header wire.RegisterBrokerRequest
	body   wire.RegisterBrokerBody
}

func startNameServer(tb testing.TB, listen string) *nameServerStub {
	tb.Helper()
	ln, err := net.Listen("tcp", listen)
	require.NoError(tb, err)
	s := &nameServerStub{addr: ln.Addr().String(), came: make(chan struct{}, 1000)}
	s.server = remoting.NewServer(remoting.ServerConfig{Handler: s.serve})
	require.NoError(tb, s.server.Serve(ln))
	tb.Cleanup(s.stop)
	return s
}

func (s *nameServerStub) stop() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.server.Close(ctx)
}

func (s *nameServerStub) serve(r *remoting.Request) {
	f := r.Frame()
	x := registered{code: f.Code}
	switch f.Code {
	default:
		r.Drop() // name servers of 4.9 do not answer requests that they do not know
		return
	case wire.ReqGetBrokerClusterInfo:
		s.mu.Lock()
		info := wire.ClusterInfo{Brokers: map[string]wire.BrokerData{"broker-a": {Addrs: s.members}}}
		s.mu.Unlock()
		r.Reply(wire.RespSuccess, "", nil, info.AppendJSON(nil))
		return
	case wire.ReqGetRouteInfoByTopic, wire.ReqUnregisterBroker:
	case wire.ReqRegisterBroker:
		if err := x.header.DecodeExt(f); err != nil {
			r.Reply(wire.RespSystemError, err.Error(), nil, nil)
			return
		}
		if crc := int32(wire.BodyCRC(f.Body)); crc != x.header.BodyCRC32 {
			r.Reply(wire.RespSystemError, "crc32 not match", nil, nil)
			return
		}
		body, err := wire.DecodeRegisterBrokerBody(f.Body)
		if err != nil {
			r.Reply(wire.RespSystemError, err.Error(), nil, nil)
			return
		}
		x.body = body
	}
	s.mu.Lock()
	s.requests = append(s.requests, x)
	code, body := s.answer, s.body
	s.mu.Unlock()
	r.Reply(code, "", nil, body)
	s.came <- struct{}{}
}

// all returns the requests so far.
func (s *nameServerStub) all() []registered {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]registered(nil), s.requests...)
}

func (s *nameServerStub) last() registered {
	all := s.all()
	return all[len(all)-1]
}

// next waits for another request and returns the latest one.
func (s *nameServerStub) next(tb testing.TB) registered {
	tb.Helper()
	select {
	case <-s.came:
	case <-tb.Context().Done():
		tb.Fatal("no registration came")
	}
	return s.last()
}

// advanceUntil moves the clock in steps until ok returns true. Between steps it waits
// for the goroutines that the clock has woken.
func advanceUntil(tb testing.TB, c *clock.Manual, step time.Duration, ok func() bool) {
	tb.Helper()
	require.Eventually(tb, func() bool {
		if ok() {
			return true
		}
		c.Advance(step)
		return ok()
	}, 10*time.Second, 2*time.Millisecond)
}
