package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// probeGap is the shortest time between two probes of a [Liveness].
	probeGap = 250 * time.Millisecond
	// markStep is the precision of a mark. Without it, all senders would write to one word all the time.
	markStep = 10 * time.Millisecond
)

// Liveness records up to which request a broker is known to respond. Unlike [Runtime.Down], it tells
// the brokers behind a proxy apart. It is safe for concurrent use.
type Liveness struct {
	r *Runtime
	brokerAt
	base      time.Time   // of the marks
	suspected atomic.Bool // reportOutage is running

	// Each mark is the time at which a request was sent.
	responded      atomic.Int64 // the latest to which the broker has responded
	proxyResponded atomic.Int64 // the latest probe that a proxy has answered itself
	probed         atomic.Int64 // the latest probe
	guessed        atomic.Int64 // the first of some attempts that were made blindly, see LossCheck.mustGuess
	lastGuess      atomic.Int64 // the latest of them
}

type brokerAt struct{ addr, broker string }

// Liveness returns that of a broker at an address. For a link, the name is empty and stands for all brokers behind it.
func (r *Runtime) Liveness(addr, broker string) *Liveness {
	at := brokerAt{addr, broker}
	l, ok := r.liveness.Load(at)
	if !ok {
		// The base is far enough in the past for a mark of 0 to mean never.
		l, _ = r.liveness.LoadOrStore(at, &Liveness{r: r, brokerAt: at, base: time.Now().Add(-time.Hour)})
	}
	return l.(*Liveness)
}

// NoteResponse records that the broker has responded to a request that was sent at the given time.
func (l *Liveness) NoteResponse(sent time.Time) { l.advance(&l.responded, sent, markStep) }

// advance moves a mark to t if that is at least one step later, and reports whether it has.
func (l *Liveness) advance(mark *atomic.Int64, t time.Time, step time.Duration) bool {
	to := int64(t.Sub(l.base))
	for {
		old := mark.Load()
		if to-old < int64(step) {
			return false
		}
		if mark.CompareAndSwap(old, to) {
			return true
		}
	}
}

func (l *Liveness) reached(mark *atomic.Int64, t time.Time) bool {
	return mark.Load() >= int64(t.Sub(l.base))
}

// probeSoon probes the broker in the background, unless that was just done. It does not wait for earlier probes,
// because Apache's proxy leaves those unanswered for ever that it could not deliver.
func (l *Liveness) probeSoon(topic string, now time.Time) {
	if l.addr != "" && l.advance(&l.probed, now, probeGap) {
		l.r.group.Go(func(ctx context.Context) { _ = l.Probe(ctx, topic) }) // the marks have the result
		l.SuspectBehindProxy(topic)
	}
}

// Probe returns nil when the broker, or a proxy in its place, has responded to a request about one of its topics.
// The request takes the connection of sends, so it does not overtake them on a slow line.
func (l *Liveness) Probe(ctx context.Context, topic string) error {
	sent := time.Now()
	by := sent.Add(l.r.limitFor(ctx))
	c, err := l.r.ConnBy(ctx, l.addr, by)
	if err != nil {
		return err
	}
	f, err := c.CallBy(ctx, by, probeRequest(topic, l.broker))
	switch {
	case err != nil:
		return err
	case f.Code == wire.RespSuccess, !l.r.IsProxy(l.addr) && !l.r.IsLink(l.addr):
		l.advance(&l.responded, sent, 0)
	case RefusalOf(f.Code, string(f.Remark)) == Unreachable:
		return l.r.BrokerError(wire.ReqGetMaxOffset, l.addr, f.Code, string(f.Remark))
	default:
		l.advance(&l.proxyResponded, sent, 0)
	}
	return nil
}

func probeRequest(topic, broker string) *wire.Command {
	return &wire.Command{Code: wire.ReqGetMaxOffset, Ext: &wire.QueueRequest{Topic: topic, BrokerName: broker}}
}

// checkConnection finds out whether a connection is silent because it is dead, or because its server pauses.
// It closes the connection unless a second one to the server is silent, too.
func (r *Runtime) checkConnection(c *remoting.Conn) {
	addr := c.Dialed()
	s := r.server(addr)
	if s.checking.Swap(true) {
		return
	}
	reads := c.Reads()
	r.group.Go(func(ctx context.Context) {
		defer s.checking.Store(false)
		probing, cancel := r.Limited(ctx)
		defer cancel()
		probe := probeRequest(r.topicAt(addr), "")
		second, err := r.conn(probing, addr, (*remoting.Pool).GetSecond)
		if err == nil {
			_, err = second.Call(probing, probe)
			if second.Pending() == 0 {
				second.Close(nil) // by the next check it could have died with the first
			}
		}
		if errors.Is(err, ErrTimeout) || errors.Is(err, remoting.ErrSilent) {
			return
		}
		lastChance, cancel := context.WithTimeout(ctx, r.probeTimeout())
		defer cancel()
		_, _ = c.Call(lastChance, probe) // any byte will do
		if ctx.Err() == nil && c.Reads() == reads {
			c.Close(remoting.ErrSilent)
		}
	})
}
