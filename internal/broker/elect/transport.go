package elect

import (
	"context"
	"errors"
	"math"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Each member connects to all others and sends its requests there. Responses return over the
// connection of the request, so a new member can answer a leader that it does not know yet.

// maxQueued is how many bytes may wait for a member. Further messages are dropped, and raft repeats them.
const maxQueued = 32 << 20

// Up to directBytes of records are written at once, before the leader flushes. They usually fit into
// the buffers of the system. A follower that hangs can delay the leader once, by at most 100 ms.
const directBytes = 192 << 10

// maxConnections limits the connections to the port for members.
const maxConnections = 128

var errNotConnected = errors.New("not connected")

func (n *Node) openTransport() {
	cfg := remoting.Config{
		Handler: n.serve, OnClose: n.disconnected, Logger: n.cfg.Logger, Encoding: wire.Binary,
		// An entry is limited by its file. Memory is allocated as the bytes arrive.
		MaxFrame:  int(min(n.cfg.Store.LogFileSize()+maxQueued, math.MaxInt32)),
		HighWater: maxQueued, MaxOutput: math.MaxInt32, ReadBuffer: 2 * batchBytes,
	}
	pause := retry.Policy{Min: n.tickInterval(), Max: n.tickInterval()}
	guard := remoting.NewGuard(remoting.Limits{Connections: maxConnections, Memory: int64(cfg.MaxFrame) + 2*maxQueued})
	n.server = remoting.NewServer(remoting.ServerConfig{Config: cfg, TLS: n.cfg.TLS.Accept, TLSOnly: n.cfg.TLS.Required, Guard: guard})
	n.pool = remoting.NewPool(remoting.PoolConfig{
		Config: cfg, Dial: n.cfg.Dial, TLS: n.cfg.TLS.Dial, ConnectTimeout: n.helloTimeout(), Backoff: pause, Reconnect: pause,
	})
}

// serve runs on the reader of a connection, and blocks it for the disk. That slows the leader down.
func (n *Node) serve(r *remoting.Request) {
	switch r.Frame().Code {
	case codeHello:
		n.noteMoved(r.Frame().Body)
		h := *n.hello.Load()
		h.Time = n.cfg.Clock.Now()
		r.Reply(wire.RespSuccess, "", nil, toJSON(h))
	case codeRaft:
		r.Drop()
		m, received, err := decodeMessage(r.Frame().Body)
		if err != nil {
			n.cfg.Logger.Warn("closing the connection of another member", "addr", r.Conn().Remote(), "err", err)
			r.Conn().Close(err)
			return
		}
		_ = n.handle(context.Background(), func() error { return n.step(r.Conn(), m, received) })
	default:
		r.Reply(wire.RespRequestCodeNotSupported, "this port is for the members of a group; clients use "+n.cfg.ClientAddr, nil, nil)
	}
}

func (n *Node) disconnected(conn *remoting.Conn, _ error) {
	_ = n.handle(context.Background(), func() error {
		leader := n.callers[n.soft.Lead] == conn
		for id, c := range n.callers {
			if c == conn {
				delete(n.callers, id)
			}
		}
		if !leader || n.raft == nil {
			return nil
		}
		n.startEarlyElection()
		return n.advance(records{}, false)
	})
}

// send queues messages. It copies their records, which the next leader may replace.
func (n *Node) send(messages []*pb.Message, quiet bool) {
	for _, m := range messages {
		if quiet && m.GetType() == pb.MsgApp && len(m.Entries) == 0 {
			continue
		}
		// A failed heartbeat counts, too, because entries in flight may be lost with the connection.
		if n.sendOne(m) != nil && (m.GetType() == pb.MsgApp || m.GetType() == pb.MsgHeartbeat) {
			n.raft.ReportUnreachable(m.GetTo())
		}
		if m.GetType() == pb.MsgSnap { // if it is lost, the next entry is rejected, and raft sends it again
			n.raft.ReportSnapshot(m.GetTo(), raft.SnapshotFinish)
		}
	}
}

func (n *Node) sendOne(m *pb.Message) error {
	var conn *remoting.Conn
	if isResponse(m.GetType()) {
		conn = n.callers[m.GetTo()]
	} else if to, ok := n.storage.Members.withID(m.GetTo()); ok {
		conn = n.pool.Lookup(to.Addr)
	}
	if conn == nil {
		return errNotConnected
	}
	n.out.m = m
	defer n.out.release()
	size, mode := 0, remoting.Now
	for _, e := range m.Entries {
		if sp, ok := spanOf(e); ok {
			c, err := n.storage.log.Read(sp.from, sp.to)
			if err != nil { // removed just now
				return err
			}
			n.out.chunks = append(n.out.chunks, c)
			size += len(c.Data)
		}
	}
	if size > directBytes {
		mode = remoting.Try
	}
	return conn.Oneway(&n.out, time.Time{}, mode)
}
