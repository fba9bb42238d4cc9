package send

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/compress"
)

// way is how a record comes to share a request. Records of different ways share none.
type way uint8

const (
	automatic way = iota // with those that pile up for its queue or behind its key
	lingering            // with those that come within Config.Linger
	given                // with the others of its SendBatch
)

// call is what the records of one call have in common. Only a SendBatch has several.
type call struct {
	ctx      context.Context
	opts     Options
	way      way
	start    time.Time
	deadline time.Time // for all attempts
	latest   time.Time // beyond which deadline is not renewed; zero: none
	batch    *batch    // nil unless way is given
	oneway   bool
	reported bool // hooks and traces know of it already, or will not

	// A goroutine waits for ended while the record is not its own: a synchronous caller, or middleware.
	// It receives nil, or the operation that it must continue.
	awaited bool
	ended   chan *operation // has one slot, and is reused

	// Of asynchronous sends.
	async    bool
	done     func(rocketmq.SendResult, error)
	room     int // reserved in the window
	epoch    *epoch
	admitted bool   // it has entered the gate
	flushes  uint32 // buffers.flushes when it began
	behind   error  // why it must not be sent, see behind.go

	unreported orderID // the key that fails until its callback begins; usually zero

	// outer is the order in which its call has the turn at the middleware, until it is launched. Usually nil.
	outer *keyOrder

	// Memory for a call with one message.
	result  rocketmq.SendResult
	message rocketmq.Message // see detach
}

// record is a message while it is being sent. It is pooled.
type record struct {
	*call
	m *rocketmq.Message

	// All attempts have the same.
	id      [idLen]byte
	props   []byte // usually empty in a SendBatch, which encodes them straight into its requests
	body    []byte // that of the message, or in buf
	buf     []byte
	sysFlag int32
	givenID string // replaces id, see rocketmq.Verbatim
	flag    int32

	onWritten func() // see writeNotice

	compressible bool // the body is large, and compress has not been called
	shareable    bool
	kind         uint8 // see kindOf
	size         int   // in a batch, with the body as it is sent

	to    *queue    // nil until it is chosen
	order *keyOrder // in which it has the turn
	// owed is set from when an asynchronous record waits for a busy queue until an attempt fails. Alone
	// it would have been sent at once, so a cancelled context does not keep it from that attempt.
	owed bool
	// abandoned is set if its context has ended it while it waited for its key. The order still refers to
	// it, so it is not reused. Pipeline.mu guards it.
	abandoned gap

	overdue    []overdueCopy // its requests that have timed out, see overdue.go
	storedLate bool          // one of them has completed it

	res      *rocketmq.SendResult // empty unless the message is stored
	err      error
	attempts int     // that have failed
	origin   *origin // nil unless the message is stored
}

// idLen is the length of a message id.
const idLen = 32

// IDLen is the length of the ids in [Options].
const IDLen = idLen

// newRecord returns the record of a call with one message.
func (p *Pipeline) newRecord(ctx context.Context, m *rocketmq.Message, o *Options) *record {
	r, _ := p.pools.records.Get().(*record)
	if r == nil {
		r = &record{call: &call{ended: make(chan *operation, 1)}}
	}
	r.m, r.res, r.flushes = m, &r.result, p.buffers.flushes.Load()
	r.begin(ctx, o, time.Now(), p.cfg.Total)
	return r
}

// maxKept is the size of the largest buffer that goes back to a pool, except those for batches.
const maxKept = 64 << 10

// kept returns b without its content, or nil if it is too large to keep.
func kept(b []byte) []byte {
	if cap(b) > maxKept {
		return nil
	}
	return b[:0]
}

// recycle drops all references to the message, and returns r to the pool.
func (p *Pipeline) recycle(r *record) {
	if r.abandoned.cause != nil {
		r.m, r.body, r.buf, r.done = nil, nil, nil, nil
		return
	}
	*r.call = call{ended: r.ended}
	*r = record{call: r.call, props: kept(r.props), buf: kept(r.buf)}
	p.pools.records.Put(r)
}

// begin sets the deadline.
func (c *call) begin(ctx context.Context, o *Options, now time.Time, total time.Duration) {
	c.ctx, c.opts, c.start = ctx, *o, now
	if c.latest, _ = ctx.Deadline(); !o.By.IsZero() && (c.latest.IsZero() || o.By.Before(c.latest)) {
		c.latest = o.By
	}
	c.deadline = time.Time{}
	c.renew(now, total)
}

// renew lets the total timeout begin again when a message before this one has ended, so that a long line
// alone fails no send.
func (c *call) renew(from time.Time, total time.Duration) {
	if d := from.Add(total); d.After(c.deadline) {
		if c.deadline = d; !c.latest.IsZero() && c.latest.Before(d) {
			c.deadline = c.latest
		}
	}
}

// deadline returns that of a call without messages that begins now.
func (p *Pipeline) deadline(ctx context.Context) time.Time {
	var c call
	c.begin(ctx, &Options{}, time.Now(), p.cfg.Total)
	return c.deadline
}

// encode prepares what all attempts of a record have in common. i is its index in the call. It fails if
// the message is too large as it would be stored.
func (p *Pipeline) encode(r *record, i int) error {
	m := r.m
	if ids := r.opts.IDs; ids != nil {
		copy(r.id[:], ids[i])
	} else {
		p.rt.AppendID(r.id[:0], r.start)
	}
	if v := m.Verbatim; v != nil {
		r.givenID, r.flag = v.ID, v.Flag
	}
	r.body, r.sysFlag = compress.Sendable(m.Body, r.opts.SysFlag)
	r.compressible = p.encoder.compressor.Wants(m.Body) && !p.rt.OnlyGRPC()
	p.classify(r)
	if r.way != given || IsTimer(m) {
		r.props = appendProperties(r.props, m, r.id[:], r.opts.Extra)
	}
	if r.way == automatic {
		p.compress(r) // callers do that in parallel; batches of the other ways are not compressed
	}
	if IsTimer(m) {
		if err := p.checkTimerSize(r); err != nil {
			return p.notSent(m, err)
		}
	}
	return nil
}

// compress compresses the body, unless it is small or that was tried.
func (p *Pipeline) compress(r *record) {
	if !r.compressible {
		return
	}
	var smaller bool
	r.compressible = false
	if r.buf, smaller = p.encoder.compressor.Compress(r.buf[:0], r.body); smaller {
		r.size -= len(r.body) - len(r.buf)
		r.body = r.buf
		r.sysFlag |= p.encoder.compressor.SysFlag()
	}
}

// detach gives a synchronous record a copy of what others need of its message, so that its caller may
// leave when its context ends. They never look into the slices and maps of the copy.
func (r *record) detach() {
	r.message, r.awaited = *r.m, true
	r.m = &r.message
	if r.sysFlag == r.opts.SysFlag { // otherwise it is compressed, and so is not the memory of the caller
		r.buf = append(r.buf[:0], r.body...)
		r.body = r.buf
	}
}

// attach undoes detach.
func (r *record) attach(m *rocketmq.Message) { r.m, r.awaited = m, false }

// hasQueueIn reports whether the queue of r has been chosen from tb. It is not chosen again without a
// reason, because a selector may have a state.
func (r *record) hasQueueIn(tb *table) bool { return r.to != nil && r.to.tb == tb }

var errWaitedTooLong = fmt.Errorf("%w: the message was still waiting to be sent", rocketmq.ErrTimeout)

// late returns why r may make no further attempt, or nil.
func (r *record) late(now time.Time) error {
	switch {
	case !r.owed && r.ctx.Err() != nil:
		return contextError(r.ctx)
	case r.behind != nil:
		return r.behind
	case now.Before(r.deadline):
		return nil
	}
	return errWaitedTooLong
}

// quick reports whether a send has spent its time on the network rather than in some queue. One with a
// key may have waited for a round trip.
func (r *record) quick() bool {
	return r.err == nil && r.to != nil && time.Since(r.start) < 3*r.to.broker.roundTrip()+maxWait
}

// notSent returns the error of a send that has made no attempt.
func (p *Pipeline) notSent(m *rocketmq.Message, cause error) error {
	return &rocketmq.SendError{Topic: p.rt.Unwrap(m.Topic), Cause: cause}
}

// Reject tells the hooks that ms are not sent because they are invalid, and returns err.
func (p *Pipeline) Reject(ctx context.Context, err error, ms ...*rocketmq.Message) error {
	for _, m := range ms {
		if m != nil {
			p.callHooks(ctx, rocketmq.SendInfo{Topic: p.rt.Unwrap(m.Topic), Bytes: len(m.Body), Err: err})
		}
	}
	return err
}

// report tells hooks and traces the outcome of a record.
func (p *Pipeline) report(r *record) {
	if p.hooks == nil && p.cfg.Observe == nil || r.reported {
		return
	}
	info := rocketmq.SendInfo{
		Topic: p.rt.Unwrap(r.m.Topic), MessageID: r.res.MessageID, Bytes: len(r.m.Body),
		Attempts: r.attempts, Took: time.Since(r.start), Err: r.err,
	}
	if r.to != nil {
		if info.Queue, info.Addr = r.to.Queue, r.to.addr; info.MessageID == "" {
			info.MessageID = cmp.Or(r.givenID, string(r.id[:]))
		}
	}
	if r.err == nil {
		info.Attempts++
	}
	p.callHooks(r.ctx, info)
	if p.cfg.Observe != nil {
		o := &Outcome{
			Message: r.m, ID: info.MessageID, Result: *r.res, Oneway: r.oneway, Half: isHalf(&r.opts), Addr: info.Addr,
			Born: r.start, Took: info.Took, Err: r.err,
		}
		if r.origin != nil {
			o.Region, o.NoTrace = r.origin.region, !r.origin.traceOn
		}
		p.cfg.Observe(o)
	}
}

func (p *Pipeline) callHooks(ctx context.Context, info rocketmq.SendInfo) {
	bridge.CallHooksInline(p.cfg.Handle.Logger, p.hooks, func(h rocketmq.HookSend) { h.OnSend(ctx, info) })
}

// writeNotice returns a function that calls [Options.OnWritten] once, however many attempts the record has.
func (r *record) writeNotice(log *slog.Logger) func() {
	if r.onWritten == nil {
		f := r.opts.OnWritten
		r.onWritten = sync.OnceFunc(func() {
			guard.Log(log, guard.Inline[guard.Panic](func() error {
				f()
				return nil
			}), "the function of OnWritten panicked")
		})
	}
	return r.onWritten
}
