package consumer_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// replicatedBroker is broker "b" as a master and a replica with the same messages. Both
// record their requests. A script can answer pulls.
type replicatedBroker struct {
	*fake
	servers map[string]*remoting.Server // by role

	mu       sync.Mutex // guards all below
	requests []recordedRequest
	script   func(role string, h *wire.PullRequest) *pullAnswer // nil result: answer like fake
	suggest  int64                                              // broker id that successful pulls suggest
	frozen   string                                             // role whose requests wait
	thawed   chan struct{}                                      // closed when that role runs again
}

// recordedRequest is a request to one of the two.
type recordedRequest struct {
	role   string
	code   int32
	offset int64 // of a pull
	commit bool
	at     time.Time
}

type pullAnswer struct {
	code int32
	h    wire.PullResponse
	end  bool // close the connection
}

const (
	master  = "master"
	replica = "replica"
)

// newReplicatedBroker serves both roles on the listeners that listen returns.
func newReplicatedBroker(t *testing.T, b *fake, listen func(role string) (net.Listener, string)) *replicatedBroker {
	p := &replicatedBroker{fake: b, servers: map[string]*remoting.Server{}}
	addrs := map[string]string{}
	for _, role := range []string{master, replica} {
		ln, addr := listen(role)
		p.start(t, role, ln)
		addrs[role] = addr
	}
	b.setRoute("T", routeTo(1, "b="+addrs[master]+","+addrs[replica]))
	return p
}

// start serves a role on a listener.
func (p *replicatedBroker) start(t *testing.T, role string, ln net.Listener) {
	t.Helper()
	srv := remoting.NewServer(remoting.ServerConfig{
		Handler: func(r *remoting.Request) { p.serve(role, r) }, OnClose: p.closed})
	require.NoError(t, srv.Serve(ln))
	t.Cleanup(func() { _ = srv.Close(context.Background()) })
	p.servers[role] = srv
}

func (p *replicatedBroker) serve(role string, r *remoting.Request) {
	p.mu.Lock()
	frozen := p.frozen == role
	thawed := p.thawed
	p.mu.Unlock()
	if frozen {
		<-thawed
	}
	q := recordedRequest{role: role, code: r.Frame().Code, at: time.Now()}
	if q.code != wire.ReqPullMessage {
		p.record(q)
		p.fake.serve(r)
		return
	}
	var h wire.PullRequest
	_ = h.DecodeExt(r.Frame())
	if string(h.Topic) != "T" {
		p.fake.serve(r)
		return
	}
	q.offset, q.commit = h.Offset, h.SysFlag&wire.PullCommitOffset != 0
	p.record(q)
	p.mu.Lock()
	script, suggest := p.script, p.suggest
	p.mu.Unlock()
	if script != nil {
		if a := script(role, &h); a != nil {
			if a.end {
				r.Conn().Close(nil)
				return
			}
			r.Reply(a.code, "", &a.h, nil)
			return
		}
	}
	p.fake.mu.Lock()
	code, res, body := p.lookLocked(wire.MessageQueue{Topic: "T", Broker: "b"}, h.Offset)
	p.fake.mu.Unlock()
	if code == wire.RespSuccess {
		res.SuggestBrokerID = suggest
		r.Reply(code, "", res, body)
		return
	}
	p.fake.serve(r)
}

func (p *replicatedBroker) record(q recordedRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = append(p.requests, q)
}

func (p *replicatedBroker) set(suggest int64, script func(role string, h *wire.PullRequest) *pullAnswer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suggest, p.script = suggest, script
}

// pulls returns the role and the offset of each pull.
func (p *replicatedBroker) pulls() (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.requests {
		if q.code == wire.ReqPullMessage {
			out = append(out, fmt.Sprint(q.role, " ", q.offset))
		}
	}
	return out
}

// roles returns which of the two have received requests with one of the codes.
func (p *replicatedBroker) roles(codes ...int32) (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.requests {
		if slices.Contains(codes, q.code) && !slices.Contains(out, q.role) {
			out = append(out, q.role)
		}
	}
	slices.Sort(out)
	return out
}

// Over real connections: the consumer follows the broker's suggestion to the replica
// and back. The replica gets nothing but pulls, and when it fails, the master is used.
func TestReadFromReplica(t *testing.T) {
	t.Parallel()
	b := newFake(t)
	b.topic("T", 1)
	listen := func(string) (net.Listener, string) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return ln, ln.Addr().String()
	}
	ns, addr := listen("")
	require.NoError(t, b.srv.Serve(ns))
	p := newReplicatedBroker(t, b, listen)
	p.set(1, func(role string, h *wire.PullRequest) *pullAnswer {
		if h.Offset == 64 && role == replica { // these records are still in the master's memory
			return &pullAnswer{code: wire.RespPullRetryImmediately, h: wire.PullResponse{NextOffset: 64, MaxOffset: 64}}
		}
		return nil
	})
	for i := range 64 {
		b.put("T", 0, fmt.Sprint(i))
	}
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(addr))
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close(context.Background())) }()
	got := newCounter(64)
	c := start(t, newPush(t, cl, consumer.StartFrom(rocketmq.StrictLatest()), subscribeT(got.handle)))
	require.NoError(t, c.stop())
	require.Equal(t, []string{master}, p.roles(wire.ReqQueryConsumerOffset, wire.ReqGetMaxOffset), "only the master is asked for the start position")
	require.Equal(t, []string{master, replica}, p.roles(wire.ReqUnregisterClient))
	b.setOffset(0, 0)
	p.mu.Lock()
	p.requests = nil
	p.mu.Unlock()

	c = start(t, newPush(t, cl, subscribeT(got.handle)))
	got.wait(t)
	require.Eventually(t, func() bool { return len(p.pulls()) == 4 }, eventTimeout, time.Millisecond)
	require.Equal(t, []string{"master 0", "replica 32", "replica 64", "master 64"}, p.pulls())
	p.mu.Lock()
	for _, q := range p.requests {
		require.False(t, q.role == replica && q.commit, "offsets are not committed to a replica")
	}
	p.mu.Unlock()

	// The replica closes the connection during a pull.
	p.set(1, func(role string, _ *wire.PullRequest) *pullAnswer {
		if role == replica {
			return &pullAnswer{end: true}
		}
		return nil
	})
	b.put("T", 0, "64")
	require.Eventually(t, func() bool { return got.bodies()["64"] == 1 }, eventTimeout, time.Millisecond)
	b.put("T", 0, "65")
	require.Eventually(t, func() bool { return got.bodies()["65"] == 1 }, eventTimeout, time.Millisecond)
	require.NoError(t, c.stop())
	require.EqualValues(t, 66, b.stored("T", 0))
	require.Equal(t, []string{master}, p.roles(wire.ReqUpdateConsumerOffset, wire.ReqQueryConsumerOffset))
	require.Equal(t, []string{master, replica}, p.roles(wire.ReqHeartBeat))
	// The replica is informed only if the consumer has reconnected to it.
	require.Contains(t, p.roles(wire.ReqUnregisterClient), master)
}

// If a pull from the replica fails for any reason, the master is asked at once, and the
// replica is avoided for a while.
func TestReplicaFails(t *testing.T) {
	for name, fails := range map[string]*pullAnswer{
		"unreachable":              nil,
		"the connection ends":      {end: true},
		"slaveReadEnable is false": {code: wire.RespSystemBusy},
		"it is behind":             {code: wire.RespPullOffsetMoved, h: wire.PullResponse{NextOffset: 0}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				p := newReplicatedBroker(t, b, func(role string) (net.Listener, string) {
					addr := role + ":10999"
					ln, err := b.net.Listen(addr)
					require.NoError(t, err)
					return ln, addr
				})
				p.set(1, func(role string, _ *wire.PullRequest) *pullAnswer {
					if role == replica {
						return fails
					}
					return nil
				})
				if fails == nil {
					require.NoError(t, p.servers[replica].Close(context.Background()))
				}
				var got received
				c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
				synctest.Wait()
				want := []string{"master 0"}
				also := func(roles ...string) {
					t.Helper()
					for _, role := range roles {
						if fails != nil || role == master {
							want = append(want, fmt.Sprint(role, " ", len(got.bodies())))
						}
					}
					require.Equal(t, want, p.pulls())
				}
				put := func(body string) {
					t.Helper()
					before := time.Now()
					b.put("T", 0, body)
					synctest.Wait()
					require.Equal(t, 1, got.bodies()[body])
					require.Zero(t, time.Since(before))
				}
				also()
				put("one") // the response to the waiting pull has no suggestion
				also(master)
				synctest.Sleep(16 * time.Second) // the waiting pull times out
				want = p.pulls()
				p.suggestBroker(b, 1)
				put("two")
				also(replica, master)
				if fails != nil { // a replica that is known to be down is not asked
					require.Error(t, c.Health().Queues[0].LastError, "Health reports the failed pull")
				}
				p.suggestBroker(b, 1)
				put("three")
				also(master)
				require.NoError(t, c.Health().Queues[0].LastError)
				require.NoError(t, c.stop())
				require.EqualValues(t, 3, b.stored("T", 0))
			})
		})
	}
}

// suggestBroker makes the responses to waiting pulls suggest a broker.
func (p *replicatedBroker) suggestBroker(b *fake, id int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, x := range b.polls {
		x.suggest = id
	}
}
