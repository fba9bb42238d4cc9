// Package lograte limits how often similar lines are written to a log.
package lograte

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

const (
	// minInterval is the least time between two lines of one kind. It doubles
	// up to maxInterval while the failure lasts.
	minInterval = time.Second
	maxInterval = time.Minute
	// calm is how long a failure must not repeat to count as a new one.
	calm = 10 * time.Second
	// maxKinds bounds the memory. Beyond it, lines that differ only in their bound
	// attributes are of one kind, because clients choose some of those. Lines of other
	// new kinds are not limited.
	maxKinds = 1000
)

// Handler is a [slog.Handler] that limits the lines from a certain level on and
// hands all others on. Lines are of one kind if they have the same
// level, message, and attributes bound with [slog.Logger.With]. The first one
// is written at once; those that follow within the interval are only counted,
// and the next line that is written has their number as "suppressed". If none
// follows, a line of its own says how many were suppressed. Very long values are cut at every level.
type Handler struct {
	next  slog.Handler
	min   slog.Level
	from  slog.Level // the least that is limited
	bound string     // the attributes and groups bound so far, as a part of the key
	*limiter
}

// limiter is what a handler shares with those derived from it.
type limiter struct {
	g *run.Group

	mu     sync.Mutex // guards all below
	closed bool
	kinds  map[string]*kind
	timing bool // reportLeftovers is due
}

// kind is the state of one kind of line.
type kind struct {
	next       slog.Handler
	level      slog.Level
	message    string
	until      time.Time // lines before this are suppressed
	interval   time.Duration
	suppressed int
}

// paused reports whether no line has come although one could have been written
// for a whole interval.
func (k *kind) paused(now time.Time) bool { return now.Sub(k.until) >= k.interval }

// over reports whether the failure has ended.
func (k *kind) over(now time.Time) bool { return now.Sub(k.until) >= max(k.interval, calm) }

// New returns a handler that writes to next, drops what is below min, and limits
// the lines of level from and above. Close it to report what is still suppressed.
func New(next slog.Handler, min, from slog.Level) *Handler {
	return &Handler{next: next, min: min, from: from, limiter: &limiter{
		g:     run.NewGroup(context.Background()),
		kinds: make(map[string]*kind),
	}}
}

// Enabled implements [slog.Handler].
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	passes := level >= h.min || level == slog.LevelInfo && h.min <= slog.LevelWarn && ctx.Value(endsWarningKey{}) != nil
	return passes && h.next.Enabled(ctx, level)
}

type endsWarningKey struct{}

// EndsWarning returns a context for an Info line that says that the cause of a warning is gone. The line passes if the warning does.
func EndsWarning(ctx context.Context) context.Context {
	return context.WithValue(ctx, endsWarningKey{}, true)
}

type exemptKey struct{}

// Exempt returns a context for lines that must never be suppressed, such as records of changes.
func Exempt(ctx context.Context) context.Context { return context.WithValue(ctx, exemptKey{}, true) }

// Handle implements [slog.Handler].
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < h.from || ctx.Value(exemptKey{}) != nil {
		return h.next.Handle(ctx, shortened(r))
	}
	suppressed, ok := h.admit(h.next, h.bound, r.Level, r.Message)
	if !ok {
		return nil
	}
	r = shortened(r)
	if suppressed > 0 {
		r.AddAttrs(slog.Int("suppressed", suppressed))
	}
	return h.next.Handle(ctx, r)
}

// WithAttrs implements [slog.Handler].
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	var b strings.Builder
	b.WriteString(h.bound)
	for i, a := range attrs {
		attrs[i] = cut(a)
		b.WriteString("\x00" + attrs[i].String())
	}
	return &Handler{h.next.WithAttrs(attrs), h.min, h.from, b.String(), h.limiter}
}

// WithGroup implements [slog.Handler].
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.next.WithGroup(name), h.min, h.from, h.bound + "\x00" + name, h.limiter}
}

// Close reports how many lines are still suppressed. Lines that come later are not
// limited.
func (h *Handler) Close() {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.g.Stop()
	h.report(func(*kind) bool { return true })
}

// admit reports whether a line may be written, and how many like it were
// suppressed before it.
func (l *limiter) admit(next slog.Handler, bound string, level slog.Level, message string) (suppressed int, ok bool) {
	key := strconv.Itoa(int(level)) + message + bound
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.kinds[key]
	if k == nil && !l.room(now) {
		if bound == "" {
			return 0, true
		}
		key = strings.TrimSuffix(key, bound)
		k = l.kinds[key]
	}
	switch {
	case l.closed:
		return 0, true
	case k == nil || k.over(now):
		if k != nil {
			suppressed = k.suppressed
		}
		l.kinds[key] = &kind{next: next, level: level, message: message, until: now.Add(minInterval), interval: minInterval}
		return suppressed, true
	case now.Before(k.until):
		k.suppressed++
		if !l.timing {
			l.timing = true
			l.reportSoon()
		}
		return 0, false
	}
	suppressed, k.suppressed = k.suppressed, 0
	k.interval = min(2*k.interval, maxInterval)
	k.until = now.Add(k.interval)
	return suppressed, true
}

// room reports whether another kind may be added. It makes room by forgetting
// failures that have ended.
func (l *limiter) room(now time.Time) bool {
	if len(l.kinds) < maxKinds {
		return true
	}
	for key, k := range l.kinds {
		if k.suppressed == 0 && k.over(now) {
			delete(l.kinds, key)
		}
	}
	return len(l.kinds) < maxKinds
}

// reportSoon runs reportLeftovers after minInterval. No goroutine waits meanwhile,
// so tests that look for leaked goroutines find none.
func (l *limiter) reportSoon() {
	time.AfterFunc(minInterval, func() { l.g.Go(l.reportLeftovers) })
}

// reportLeftovers reports suppressed lines that no further line accounts for. It
// is repeated as long as any line is suppressed.
func (l *limiter) reportLeftovers(context.Context) {
	now := time.Now()
	if l.report(func(k *kind) bool { return k.paused(now) }) {
		l.reportSoon()
	}
}

// report writes how many lines were suppressed, for each kind that is due. It
// returns whether others have suppressed lines.
func (l *limiter) report(isDue func(k *kind) bool) (more bool) {
	var due []kind
	l.mu.Lock()
	for _, k := range l.kinds {
		switch {
		case k.suppressed == 0:
		case isDue(k):
			due = append(due, *k)
			k.suppressed = 0
		default:
			more = true
		}
	}
	l.timing = more
	l.mu.Unlock()
	for _, k := range due {
		r := slog.NewRecord(time.Now(), k.level, "repeated log lines were suppressed", 0)
		r.AddAttrs(slog.String("line", k.message), slog.Int("suppressed", k.suppressed))
		_ = k.next.Handle(context.Background(), r)
	}
	return more
}
