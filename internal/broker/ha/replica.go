package ha

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// pace is how long a small frame waits for the acknowledgement of the one before. Meanwhile
// more messages arrive, so that many producers share a frame. Over a distance, where
// acknowledgements take longer, a message is delayed by no more than this.
const pace = time.Millisecond

// replica is a connected replica, as the master sees it.
type replica struct {
	s     *Sender
	l     *link
	addr  string
	host  string // addr without the port, which differs each time
	log   *slog.Logger
	since time.Time

	start int64        // the first byte to send
	sent  atomic.Int64 // everything before has been sent, or is being sent
	acked atomic.Int64
	ack   chan struct{} // receives a value when acked has changed

	lagging bool // only for the sending goroutine

	// Only for the reading goroutine.
	in        []byte
	buffered  int   // bytes in in
	reported  int64 // the last report
	announced bool  // the log says that it is connected
	confirmed bool  // it has sent a second report, so it accepts what it gets
}

func newReplica(s *Sender, l *link) *replica {
	addr := l.conn.RemoteAddr().String()
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}
	return &replica{
		s: s, l: l, addr: addr, host: host, log: s.cfg.Logger.With("replica", host), since: s.cfg.Liveness.Now(),
		ack: make(chan struct{}, 1), in: make([]byte, 64*wire.LogReportSize),
	}
}

// begin waits for the first report: the position of the first byte that the replica needs.
func (r *replica) begin() error {
	pos, err := r.read()
	if err != nil {
		return &refusal{"the peer did not say from where to replicate", []any{"cause", err}}
	}
	log := r.s.cfg.Log.LogRange()
	switch {
	case pos>>56 != 0: // text, for example
		return &refusal{"the peer is not a replica", nil}
	case pos > max(log.End, firstByteKnown) || r.s.peers.wasAhead(r.host, pos):
		r.s.peers.setAhead(r.host, pos)
		return &refusal{"the replica has messages that this master does not have; keep the better log, and empty the store of the other broker",
			[]any{"replicaEnd", pos, "end", log.End}}
	case pos > 0 && pos < log.Begin:
		return &refusal{"the replica needs messages that have been removed here; empty its store", []any{"replicaEnd", pos, "begin", log.Begin}}
	}
	r.start, r.reported = pos, pos
	if pos == 0 {
		r.start = log.LastFile
		if r.s.cfg.FromFirstFile {
			r.start = log.Begin
		}
	}
	r.sent.Store(r.start)
	r.acked.Store(r.start)
	r.s.peers.begun(r)
	return nil
}

// follow reads acknowledgements until the connection ends.
func (r *replica) follow() error {
	for {
		pos, err := r.read()
		if err != nil {
			return err
		}
		if pos != r.reported && (pos < r.reported || pos > r.sent.Load()) {
			return &refusal{"the replica acknowledged what it did not get", []any{"position", pos, "before", r.reported, "sent", r.sent.Load()}}
		}
		r.reported = pos
		if !r.confirmed {
			r.confirmed = true
			r.s.peers.confirmed(r)
		}
		if pos > r.acked.Load() {
			r.acked.Store(pos)
			notify(r.ack)
			r.s.publish()
		}
	}
}

// read returns the newest report.
func (r *replica) read() (int64, error) {
	for {
		n, err := r.l.Read(r.in[r.buffered:])
		if err != nil {
			return 0, err
		}
		r.buffered += n
		if pos, size := wire.LastLogReport(r.in[:r.buffered]); size > 0 {
			r.buffered = copy(r.in, r.in[size:r.buffered])
			return pos, nil
		}
	}
}

// send sends the log from start on until the connection ends.
func (r *replica) send() error {
	cfg := &r.s.cfg
	grown, idle := make(chan struct{}, 1), make(chan struct{}, 1)
	stopWatching := cfg.Log.WatchLog(func() { notify(grown) })
	defer stopWatching()
	heartbeat := cfg.Liveness.AfterFunc(cfg.Heartbeat, func() { notify(idle) })
	defer heartbeat.Stop()

	head := make([]byte, 0, wire.LogFrameHead)
	write := func(pos int64, data []byte) error {
		r.sent.Store(pos + int64(len(data))) // before the replica can acknowledge it
		err := r.l.write(wire.AppendLogFrameHead(head, pos, len(data)), data)
		heartbeat.Reset(cfg.Heartbeat)
		return err
	}
	for pos := r.start; ; {
		r.awaitAck(pos)
		var err error
		if cfg.Log.LogRange().End > pos {
			var c store.LogChunk
			if c, err = cfg.Log.ReadLog(pos, cfg.BatchBytes); err != nil {
				return err
			}
			err = write(pos, c.Data)
			pos += int64(len(c.Data))
			c.Release()
		} else {
			select {
			case <-grown:
			case <-idle:
				err = write(pos, nil)
			case <-r.l.ctx.Done():
				err = context.Cause(r.l.ctx)
			}
		}
		if err != nil {
			return err
		}
	}
}

// awaitAck waits until the replica has everything before pos, or for the duration of pace.
// It does not wait if there is enough for a full frame.
func (r *replica) awaitAck(pos int64) {
	behind := r.s.cfg.Log.LogRange().End - pos
	r.noteLag(behind)
	if behind >= int64(r.s.cfg.BatchBytes) || r.acked.Load() >= pos {
		return
	}
	late := make(chan struct{})
	timer := r.s.cfg.Liveness.AfterFunc(pace, func() { close(late) })
	defer timer.Stop()
	for r.acked.Load() < pos {
		select {
		case <-r.ack:
		case <-late:
			return
		case <-r.l.ctx.Done():
			return
		}
	}
}

// noteLag logs when the replica falls far behind, and when it has caught up.
func (r *replica) noteLag(behind int64) {
	switch {
	case !r.lagging && behind > r.s.cfg.MaxLag:
		r.lagging = true
		r.log.Warn("replica is far behind", "addr", r.addr, "bytes", behind)
	case r.lagging && behind < int64(r.s.cfg.BatchBytes):
		r.lagging = false
		r.log.Info("replica has caught up", "addr", r.addr)
	}
}

// notify sends a value to a channel that has room for one, unless it has one.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
