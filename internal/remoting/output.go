package remoting

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/errno"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// output is the write side of a connection. Frames are appended to buf under mu.
// At most one goroutine is the writer (writing is true). It swaps buf for the spare
// buffer and writes that without the lock, until buf stays empty. A caller hands the
// role of the writer to the flusher through the connection's kick channel.
type output struct {
	memory *account
	ticks  atomic.Int32 // how long the writer has been busy with its buffer, in ticks of the sweeper

	mu      sync.Mutex // guards the fields below
	buf     []byte     // frames that no writer has taken yet
	spare   []byte     // the buffer written last, empty
	rest    []byte     // what the writer has taken and not yet written
	taken   []byte     // the buffer that rest is the end of
	writing bool       // somebody is the writer, or the flusher was kicked
	inWrite bool       // a write is under way
	caller  bool       // it is a caller's, who must get out
	expired bool       // the sweeper ended it
	closed  bool
	counted int           // the capacity of the buffers, as memory knows it
	moves   uint64        // writes that moved bytes; for the sweeper
	room    chan struct{} // closed when there is room again; nil: nobody waits
	urgent  int           // requests in the mode Urgent since the buffer has been full
	drained chan struct{} // closed when all is written; nil: nobody waits
	notices notices

	// large holds the buffers beyond keepBuffer, as *[]byte. They are reused while large requests follow
	// each other, and the collector frees them afterwards. It is nil until the first such request.
	large *sync.Pool
}

const (
	keepBuffer  = 1 << 20 // larger buffers are left to the collector after use
	headerRoom  = 4 << 10 // enough for a usual header
	callerTurns = 4       // writes a caller does before the flusher takes over
	tlsChunk    = 256 << 10
)

// longAgo returns a write deadline that interrupts a running write.
func longAgo() time.Time { return time.Unix(1, 0) }

// queued returns the number of bytes to be written. The caller holds mu.
func (o *output) queued() int { return len(o.buf) + len(o.rest) }

// count reports the size of the buffers to the account. The caller holds mu.
func (o *output) count() {
	size := cap(o.buf) + cap(o.spare) + cap(o.taken)
	o.memory.add(size - o.counted)
	o.counted = size
}

// recycle keeps the buffer that has been written, if that is affordable. The caller holds mu.
func (o *output) recycle() {
	keep := keepBuffer
	if o.memory.scarce() {
		keep = firstBuffer
	}
	if cap(o.taken) <= keep {
		o.spare = o.taken[:0]
	} else if o.large != nil && !o.memory.scarce() {
		o.large.Put(new(o.taken[:0]))
	}
	if cap(o.buf) == 0 { // one buffer is enough until frames are added during a write
		o.buf, o.spare = o.spare, nil
	}
	if len(o.buf) == 0 && cap(o.buf) > keep {
		o.buf = nil
	}
	o.rest, o.taken = nil, nil
	o.ticks.Store(0)
	o.count()
}

// reserve makes room for a frame with a large body. The caller holds mu.
func (o *output) reserve(body int) {
	need := len(o.buf) + headerRoom + body
	if need <= max(cap(o.buf), keepBuffer) {
		return
	}
	if o.large == nil {
		o.large = new(sync.Pool)
	}
	b, _ := o.large.Get().(*[]byte)
	if b == nil || cap(*b) < need {
		b = new(make([]byte, 0, need+need/4)) // the next body may be a little larger
	}
	o.buf = append(*b, o.buf...)
}

// request adds the frame of a and returns its size. If writer is true, the caller has become the writer: it
// must write, or kick the flusher. If the encoder panics, the buffer is unchanged.
func (o *output) request(limit int, a Appender, opaque int32) (size int, writer bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return 0, false, ErrClosed
	}
	if s, ok := a.(Sized); ok && s.BodySize() < limit {
		o.reserve(s.BodySize())
	}
	b := a.AppendFrame(o.buf, opaque)
	if size = len(b) - len(o.buf); size > limit {
		return 0, false, ErrFrameTooLarge
	}
	o.buf = b
	o.count()
	writer = !o.writing
	o.writing = true
	return size, writer, nil
}

// reply adds the frame of r and returns the number of queued bytes. The caller does not
// become the writer, see claim.
func (o *output) reply(limit int, r Responder, h wire.Head) (queued int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return 0, ErrClosed
	}
	had := len(o.buf)
	b := r.AppendResponse(o.buf, h)
	if len(b)-had > limit {
		return 0, ErrFrameTooLarge
	}
	o.buf = b
	o.count()
	return o.queued(), nil
}

// claim makes the caller the writer if there is output and no writer.
func (o *output) claim() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writing || o.closed || len(o.buf) == 0 {
		return false
	}
	o.writing = true
	return true
}

// takeOutput returns the next bytes to write. If there are none, it returns nil and the
// caller is no longer the writer.
func (o *output) takeOutput(caller bool) []byte {
	o.mu.Lock()
	if o.closed || len(o.rest) == 0 && len(o.buf) == 0 {
		o.writing = false
		wake := o.drained
		o.drained = nil
		o.mu.Unlock()
		signal(wake)
		return nil
	}
	defer o.mu.Unlock()
	if len(o.rest) == 0 {
		o.taken = o.buf
		o.rest = o.taken
		o.buf, o.spare = o.spare[:0], nil
	}
	o.caller, o.inWrite = caller, true
	return o.rest
}

// noteWritten records that n bytes of the output have been written. If the sweeper ended
// the write, reset removes its deadline; that happens under mu, so that the sweeper cannot
// set the next one at the same time. more reports whether there is more output.
func (o *output) noteWritten(n, highWater int, reset func()) (expired, more bool) {
	o.mu.Lock()
	o.inWrite = false
	if expired = o.expired; expired {
		o.expired = false
		reset()
	}
	if n > 0 {
		o.moves++
		o.rest = o.rest[n:]
	}
	if len(o.rest) == 0 {
		o.recycle()
	}
	var wake chan struct{}
	if o.room != nil && o.queued() < highWater {
		wake, o.room = o.room, nil
	}
	more = o.queued() > 0
	due := o.notices.advance(n)
	o.mu.Unlock()
	signal(wake)
	for _, notice := range due {
		notice.call()
	}
	return expired, more
}

// full returns nil if there is room, else a channel that is closed when there is, or when
// the connection is closed.
func (o *output) full(highWater int) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || o.queued() < highWater {
		return nil
	}
	if o.room == nil {
		o.room, o.urgent = make(chan struct{}), 0
	}
	return o.room
}

// maxUrgent is how many requests may exceed a full buffer.
const maxUrgent = 16

// admitUrgent reports whether another request may exceed the buffer, which is full.
func (o *output) admitUrgent() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.urgent = min(o.urgent, maxUrgent) + 1
	return o.urgent <= maxUrgent
}

// busy returns nil if all output is written, else a channel that is closed when it is, or
// when the connection is closed.
func (o *output) busy() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || !o.writing && o.queued() == 0 {
		return nil
	}
	if o.drained == nil {
		o.drained = make(chan struct{})
	}
	return o.drained
}

// close drops the queued output and wakes all waiting callers.
func (o *output) close() {
	o.mu.Lock()
	o.closed = true
	o.buf, o.spare = nil, nil
	room, drained := o.room, o.drained
	o.room, o.drained = nil, nil
	o.mu.Unlock()
	signal(room)
	signal(drained)
}

func signal(ch chan struct{}) {
	if ch != nil {
		close(ch)
	}
}

// progress is the state of a running write at the last tick of the sweeper.
type progress struct {
	watching bool
	moves    uint64
	since    int64 // when moves was first seen, nanoseconds
}

// stuck checks the running write for the sweeper. It ends a caller's write that made no
// progress since the last tick, so that the caller can leave the rest to the flusher.
// It ends a write of the flusher after limit (0: never), to see whether any bytes were
// written. If end returns false, the write cannot be ended without breaking the stream,
// and the connection is dead.
func (o *output) stuck(p *progress, now int64, limit time.Duration, end func() bool) (dead bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.rest) == 0 || o.closed {
		p.watching = false
		return false
	}
	o.ticks.Add(1)
	if !p.watching || p.moves != o.moves {
		*p = progress{watching: true, moves: o.moves, since: now}
		return false
	}
	tooLong := limit > 0 && now-p.since >= int64(limit)
	if !o.inWrite || o.expired || !o.caller && !tooLong {
		return false
	}
	if !end() {
		return true
	}
	o.expired = true
	return false
}

// shrink releases the buffers of an idle connection.
func (o *output) shrink() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.writing && len(o.buf) == 0 {
		o.buf, o.spare = nil, nil
		o.count()
	}
}

// unwritten reports whether there is output for the sweeper to watch.
func (o *output) unwritten() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.closed && o.queued() > 0
}

// write runs on the writer until the buffer is empty. Any goroutine other than the
// flusher passes caller: it leaves the rest to the flusher after its share, or when it
// is stuck. With yield it lets other goroutines run first, which may add frames.
func (c *Conn) write(caller, yield bool) {
	c.watch()
	for turn := 0; ; turn++ {
		if yield {
			runtime.Gosched()
		}
		if caller && turn == callerTurns {
			c.kick <- struct{}{}
			return
		}
		out := c.out.takeOutput(caller)
		if out == nil {
			return
		}
		if !c.resumable && len(out) > tlsChunk {
			out = out[:tlsChunk] // progress is only seen between writes
		}
		n, err := c.nc.Write(out)
		if n > 0 {
			c.sent.Add(uint64(n))
		}
		if err != nil && c.guard != nil && errno.PeerClosed(err) {
			// Requests may wait in the socket. The reader serves them, and then closes the connection.
			n, err = len(out), nil
		}
		expired, more := c.out.noteWritten(n, c.cfg.HighWater, c.clearDeadline)
		switch {
		case err == nil:
		case !expired || !errors.Is(err, os.ErrDeadlineExceeded):
			c.fail("write", err)
		case caller:
			c.kick <- struct{}{}
			return
		case n == 0:
			c.fail("write", ErrStalled)
		}
		yield = more // else the next turn only finds that all is done
	}
}

// flush is the flusher goroutine.
func (c *Conn) flush() {
	for {
		select {
		case <-c.kick:
			c.write(false, true)
		case <-c.done:
			return
		}
	}
}

// endWrite makes the running write return, unless that would break the stream.
func (c *Conn) endWrite() bool {
	return c.resumable && c.nc.SetWriteDeadline(longAgo()) == nil
}

func (c *Conn) clearDeadline() { _ = c.nc.SetWriteDeadline(time.Time{}) }
