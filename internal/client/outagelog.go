package client

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// While a broker is down, heartbeats, rebalances, locks and pulls all fail. Only its probe logs that: one warning
// with the cause, rare reminders, and one line at the end.

const (
	// remindEvery is the time between two warnings about the same outage.
	remindEvery = 5 * time.Minute
	// minOutageGap is the least time between the warnings about two outages of a broker. It doubles up to
	// maxOutageGap while the broker comes and goes.
	minOutageGap = 2 * time.Second
	maxOutageGap = time.Minute
)

// outageLog is what the log has been told about one server. serverRecord.mu guards it.
type outageLog struct {
	since    time.Time // zero unless an outage has been reported, and its end has not
	warnedAt time.Time
	gap      time.Duration
}

// nextGap returns the gap after a warning about a new outage.
func (l outageLog) nextGap(now time.Time) time.Duration {
	if now.Sub(l.warnedAt) > l.gap+2*maxProbePause {
		return minOutageGap
	}
	return min(2*l.gap, maxOutageGap)
}

// outages counts the brokers that are being probed.
type outages struct {
	open    atomic.Int32
	endedAt atomic.Pointer[time.Time] // of the last outage
}

// logOutage is called after each failed probe. began is the time of the first.
func (r *Runtime) logOutage(ctx context.Context, addr string, began time.Time, cause error) {
	s, now := r.server(addr), time.Now()
	s.mu.Lock()
	before := s.outage
	first := before.since.IsZero() && now.Sub(before.warnedAt) >= before.gap
	due := first || now.Sub(before.warnedAt) >= remindEvery
	if first {
		s.outage.since = began
		s.outage.gap = before.nextGap(now)
	}
	if due {
		s.outage.warnedAt = now
	}
	s.mu.Unlock()
	ctx = lograte.Exempt(ctx) // each line about an end needs its warning
	log := r.cfg.Logger.With("addr", addr)
	switch {
	case first:
		log.WarnContext(ctx, "broker does not answer", "err", cause)
	case due:
		log.WarnContext(ctx, "broker still does not answer", "for", now.Sub(before.since).Round(time.Second), "err", cause)
	}
}

// logEndOfOutage writes a line if an outage of the server has been reported.
func (r *Runtime) logEndOfOutage(addr string) {
	s, now := r.server(addr), time.Now()
	s.mu.Lock()
	since := s.outage.since
	s.outage.since = time.Time{}
	s.mu.Unlock()
	if !since.IsZero() {
		r.outages.endedAt.Store(&now)
		r.cfg.Logger.InfoContext(lograte.EndsWarning(r.group.Context()), "broker answers again", "addr", addr, "after", now.Sub(since).Round(time.Millisecond))
	}
}

// SuspectBehindProxy is [Runtime.Suspect] for a broker behind the remoting port of a proxy. It only affects the log.
func (l *Liveness) SuspectBehindProxy(topic string) {
	if l.broker == "" || !l.r.IsProxy(l.addr) || l.r.IsLink(l.addr) || l.suspected.Swap(true) {
		return
	}
	l.r.group.Go(func(ctx context.Context) {
		defer l.suspected.Store(false)
		l.reportOutage(ctx, topic)
	})
}

// reportOutage probes the broker until it responds, or has been missing from the route for long.
func (l *Liveness) reportOutage(ctx context.Context, topic string) {
	r, name := l.r, l.broker+" behind "+l.addr
	r.outages.open.Add(1)
	defer r.outages.open.Add(-1)
	began, failed := time.Now(), false
	pause := retry.Policy{Max: maxProbePause}.New()
	for listedAt := began; time.Since(listedAt) < remindEvery; {
		sent := time.Now()
		probing, cancel := context.WithTimeout(ctx, 2*r.probeTimeout())
		err := l.Probe(probing, topic)
		cancel()
		route, known := r.routes.get(topic)
		switch {
		case ctx.Err() != nil, !known:
			return
		case l.reached(&l.responded, sent):
			r.logEndOfOutage(name)
			return
		case !failed && (err == nil || r.probeOnce(ctx, r.probeTimeout(), l.addr, topic) != nil):
			return // the proxy refuses probes, or is down itself
		case err != nil:
			failed = true
			r.logOutage(ctx, name, began, err)
		}
		if route.MasterOf(l.broker) != "" {
			listedAt = sent
		}
		clock.Sleep(ctx, clock.Real(), pause.Next())
	}
}

// inOutage reports whether a broker is being probed, or requests from the time of its outage may still be failing.
func (r *Runtime) inOutage() bool {
	ended := r.outages.endedAt.Load()
	return r.outages.open.Load() > 0 || ended != nil && time.Since(*ended) < r.cfg.RequestTimeout
}

// forgottenInOutage reports whether the name servers do not know a topic because all its brokers are down.
func (r *Runtime) forgottenInOutage(topic string, err error) bool {
	route, known := r.routes.get(topic)
	if !known || len(route.Brokers) == 0 || !errors.Is(err, ErrTopicNotFound) {
		return false
	}
	for _, b := range route.Brokers {
		if r.server(b.Any(MasterID)).is(serverUp) {
			return false
		}
	}
	return true
}

// LevelOf returns the level at which to log a failed request that will be repeated. That is Debug
// if the outage of a broker explains err, and otherwise Warn.
func (r *Runtime) LevelOf(err error) slog.Level {
	if r.inOutage() && onlyUnreachable(err) {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// onlyUnreachable reports whether err, and each error that is joined in it, says that a broker was not reached.
func onlyUnreachable(err error) bool {
	unreachable := func(err error) bool {
		return MasterGone(err) || errors.Is(err, ErrTimeout) || errors.Is(err, context.DeadlineExceeded)
	}
	if !unreachable(err) || errors.Is(err, ErrNameServer) {
		return false
	}
	// errors.Join puts each error on a line. Other errors with several causes describe a single failure.
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok || !strings.Contains(err.Error(), "\n") {
		return true
	}
	return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !onlyUnreachable(err) })
}
