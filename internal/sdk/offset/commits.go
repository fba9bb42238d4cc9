package offset

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Commits is what a broker has been told of the offset of one pass over a queue. That offset only grows: a reader that
// moves back begins with new Commits. The invariant is that offsets reach the connection in ascending order, because the
// broker keeps what comes last. Apache's servers handle requests in parallel, so [Request.Send] also waits for the response
// to the commit before. All methods are safe for concurrent use, and only those with a context block.
type Commits struct {
	rt *client.Runtime

	// highest is the highest offset in any frame that was encoded; see Raise.
	highest atomic.Int64
	voided  atomic.Bool

	mu sync.Mutex // guards all below
	// own is the highest offset that the reader has found at the broker or sent there in earlier passes.
	// An offset beyond it and beyond this pass is the work of somebody else.
	own int64
	// began is the offset that the broker had before this reader, or None.
	began int64
	// sent is the offset of the last commit that was passed to a connection, or None. A commit can be lost,
	// so only confirmed proves that the broker has it.
	sent, confirmed int64
	sentAt          time.Time
	addr            string         // of the broker that has it
	conn            *remoting.Conn // of the last commit, else of the first pull
	latest          *flight        // the last commit, also of an earlier pass; nil before the first
	// earlierAddr and earlierConn are those of an earlier pass, until this one reads or sends an offset.
	earlierAddr string
	earlierConn *remoting.Conn
	// pulled is the offset that the last pull with an offset has carried.
	pulled   int64
	pulledAt time.Time
	sought   bool // the application has chosen where the pass begins
	late     bool // the last commit is repeated, and another member may have the queue by now

	mark      Mark
	clearMark bool // the broker may have a mark that is wrong
}

// NewCommits returns those of a new pass. previous is nil unless the reader has had one in this queue.
func NewCommits(rt *client.Runtime, previous *Commits) *Commits {
	c := &Commits{rt: rt, own: None, began: None, sent: None, confirmed: None}
	if previous != nil {
		previous.mu.Lock()
		defer previous.mu.Unlock()
		c.own = max(previous.own, previous.highest.Load())
		c.latest = previous.latest
		c.earlierAddr, c.earlierConn = cmp.Or(previous.addr, previous.earlierAddr), cmp.Or(previous.conn, previous.earlierConn)
	}
	return c
}

// NoteStart notes that the broker at addr has the offset at which the pass begins.
func (c *Commits) NoteStart(start Start, addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !start.Chosen {
		c.began = start.Offset
	}
	c.own = max(c.own, start.Offset)
	c.sent, c.confirmed = start.Offset, start.Offset
	c.sentAt, c.addr, c.earlierConn = time.Now(), addr, nil
	if start.New { // Apache's brokers can lose one of a group's first commits if they handle several at once.
		c.sentAt = time.Time{} // The next round repeats it.
	}
}

// FollowsAbsence reports whether an earlier pass has lost its connection, so that others may have read the queue.
func (c *Commits) FollowsAbsence() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.followsAbsenceLocked()
}

func (c *Commits) followsAbsenceLocked() bool {
	return c.earlierConn != nil && c.earlierConn.Err() != nil
}

// NoteSought notes that the application has chosen where the pass begins. Its offset then replaces a higher one.
func (c *Commits) NoteSought() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sought = true
}

// NoteConn notes the connection of a pull. If that ends, the broker may have lost the offset.
func (c *Commits) NoteConn(conn *remoting.Conn, addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil && addr == c.addr {
		c.conn = conn
	}
}

// Forget makes the next round commit again.
func (c *Commits) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent = None
}

// Expire makes the next round commit again, unless offsets are never repeated.
func (c *Commits) Expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sentAt = time.Time{}
}

// Void says that another offset has taken the place of this one, which must not be committed any more.
func (c *Commits) Void() { c.voided.Store(true) }

// Voided reports whether Void was called.
func (c *Commits) Voided() bool { return c.voided.Load() }

// SetMark sets the mark that goes with the next commit.
func (c *Commits) SetMark(m Mark) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mark = m
}

// Mark returns the mark that was set last.
func (c *Commits) Mark() Mark {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mark
}

// ClearMark makes the next commit remove the mark that the broker has.
func (c *Commits) ClearMark() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mark, c.clearMark = 0, true
}

// Highest returns the highest offset that has gone into a frame.
func (c *Commits) Highest() int64 { return c.highest.Load() }

// Told returns the offset that the broker should have, as far as this pass knows.
func (c *Commits) Told() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.sent, c.highest.Load())
}

// Raise notes that an offset goes into a frame. It returns false if a higher one was sent before. The offset must not
// be sent then.
//
// Frames with offsets of one queue are all encoded under the lock of one connection's output, in the order in which
// they are sent, and they call this meanwhile.
func (c *Commits) Raise(offset int64) bool {
	for {
		highest := c.highest.Load()
		if offset < highest {
			return false
		}
		if offset == highest || c.highest.CompareAndSwap(highest, offset) {
			return true
		}
	}
}

// Confirmed returns the last offset that a broker has confirmed, or None, and the address of the last commit.
func (c *Commits) Confirmed() (offset int64, addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirmed, c.addr
}

// MayBeLost reports whether the connection has ended since the broker got the offset.
// Brokers save offsets every few seconds, so one that was killed may not have it any more.
func (c *Commits) MayBeLost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mayBeLostLocked()
}

func (c *Commits) mayBeLostLocked() bool { return c.conn != nil && c.conn.Err() != nil }

// InFlight reports whether the last commit is unconfirmed, and so recent that the broker may not have stored it yet.
func (c *Commits) InFlight() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent != c.confirmed && time.Since(c.sentAt) < c.rt.RequestTimeout()
}

// ForPull reports whether a pull from the server at addr may carry an offset, and notes that it does.
// idle says that no message is unfinished.
func (c *Commits) ForPull(offset int64, idle bool, addr string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if offset <= 0 || c.addr != "" && c.addr != addr { // The first commit at another address compares the offsets.
		return false
	}
	// Apache's brokers may handle this pull after a later commit, and then go back to its offset. So while
	// messages are in progress, do not repeat an offset that the broker has confirmed.
	if offset == c.confirmed && !idle {
		return false
	}
	c.pulled, c.pulledAt = offset, time.Now()
	return true
}

// Due reports whether the broker at addr may lack an offset. One that has not moved is due again after some time,
// because a request may be lost.
func (c *Commits) Due(offset int64, addr string, again time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The broker may have handled a pull with a lower offset after a commit that followed it closely.
	mayBeUndone := c.pulled < c.sent && c.sentAt.Sub(c.pulledAt) < time.Second
	repeat := time.Since(c.sentAt) >= again || c.mayBeLostLocked() || mayBeUndone
	return addr != c.addr || offset != c.sent || repeat
}

// Unchanged reports whether the broker at addr has had an offset since before this reader. Only then is it certain
// that no request is needed.
func (c *Commits) Unchanged(offset int64, addr string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return addr == c.addr && offset == c.began && offset == c.sent
}

// Overtaken reports whether the offset that the broker at addr has stored shows that somebody else has read the queue.
// offset is the reader's own.
func (c *Commits) Overtaken(stored, offset int64, addr string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Another server of the broker may have an offset from before a reset.
	return addr == cmp.Or(c.addr, c.earlierAddr) && stored > max(c.own, c.highest.Load(), offset)
}

// StillNeeded compares a last commit with the stored offset, when the next owner of the queue may have begun.
func (c *Commits) StillNeeded(stored Committed, offset int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	needed := stored.Offset < offset || stored.Offset == 0 || c.sought // 0 may mean that there is none
	c.late = needed && !c.sought
	return needed
}

// A Request is one commit on its way to a broker.
type Request struct {
	commits *Commits
	at      client.Place
	name    fmt.Stringer // of the queue, for errors
	offset  int64
	conn    *remoting.Conn
	header  wire.UpdateOffsetRequest
	flag    int32
	flight  *flight
	dropped bool         // no frame was sent, so no response will come
	result  chan<- error // has capacity; nil if nobody waits
}

// Request returns the commit of an offset at a place. name is that of the queue, for errors.
func (c *Commits) Request(at client.Place, name fmt.Stringer, offset int64) *Request {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &Request{commits: c, at: at, name: name, offset: offset, header: wire.UpdateOffsetRequest{
		Group: at.Group, Topic: at.Topic, QueueID: at.ID, BrokerName: at.Broker, Offset: offset, OnlyForward: c.late,
	}}
}

// Offset returns the offset to commit.
func (x *Request) Offset() int64 { return x.offset }

// Addr returns where the request goes.
func (x *Request) Addr() string { return x.at.Addr }

// A Need is the result of [Request.Check].
type Need uint8

// The needs.
const (
	Needed    Need = iota
	NotNeeded      // the broker has the offset
	Overtaken      // somebody else has read the queue, and the commit would move the group back
)

// Check compares the request with the stored offset if that may have changed behind the reader's back. It must be
// called before the request is sent over conn.
//
// After a lost connection, another member may have had the queue. At another address the offset may be higher, too: the
// queue was taken over when its master was down, from a replica that was behind. That offset must not be moved back.
func (x *Request) Check(ctx context.Context, conn *remoting.Conn) (Need, error) {
	c := x.commits
	x.conn = conn
	c.mu.Lock()
	moved := c.addr != "" && c.addr != x.at.Addr
	replacesUnknown := c.sought && c.own == None && c.confirmed == None // so a higher offset proves nothing
	unwatched := c.conn == nil && c.addr != ""                          // It has not pulled, so no connection would show an absence.
	wasAway := (c.mayBeLostLocked() || c.followsAbsenceLocked() || unwatched) && !replacesUnknown
	repeated := x.offset == c.sent && !c.sought
	c.mu.Unlock()
	if !moved && !wasAway {
		return Needed, nil
	}
	stored, err := At(c.rt, x.at).Within(c.rt.RequestTimeout()).Committed(ctx)
	switch {
	case err != nil:
		return NotNeeded, err
	case moved:
		c.Raise(stored.Offset)
	case c.Overtaken(stored.Offset, x.offset, x.at.Addr):
		return Overtaken, nil
	case repeated && stored.Offset >= x.offset && stored.Offset > 0: // 0 may mean that there is none
		x.noteSent(true)
		return NotNeeded, nil
	}
	return Needed, nil
}

// SendInBackground starts the request, and ignores its outcome. Later rounds repeat the commit.
func (x *Request) SendInBackground(ctx context.Context) error {
	err := x.Send(ctx, time.Now().Add(x.commits.rt.RequestTimeout()), nil)
	if err == nil {
		x.noteSent(false)
	}
	return err
}

// SendAhead passes the request to the connection of a pull if that takes it at once. It does not count as sent.
func (x *Request) SendAhead(conn *remoting.Conn) {
	x.flag = wire.FlagOneway
	_ = conn.Oneway(x, time.Time{}, remoting.Try) // The next round repeats it.
}

// Send starts the request. Unless it fails, result gets the outcome, and must have the capacity for it.
func (x *Request) Send(ctx context.Context, deadline time.Time, result chan<- error) error {
	x.result = result
	x.awaitPrevious(ctx)
	x.sendMark(ctx)
	token, err := x.conn.StartContext(ctx, x, deadline, remoting.Later)
	if err != nil || x.dropped && x.conn.Cancel(token) {
		close(x.flight.ended)
	}
	return err
}

// A flight is a commit from its start until its response.
type flight struct {
	conn   *remoting.Conn
	lostAt time.Time // when the next commit stops waiting for it
	ended  chan struct{}
}

// awaitPrevious waits for the response to the previous commit, which could otherwise undo x. A response can be
// lost, so it waits for at most a third of the request timeout.
func (x *Request) awaitPrevious(ctx context.Context) {
	c := x.commits
	x.flight = &flight{conn: x.conn, lostAt: time.Now().Add(c.rt.RequestTimeout() / 3), ended: make(chan struct{})}
	c.mu.Lock()
	previous := c.latest
	c.latest = x.flight
	c.mu.Unlock()
	if previous == nil || previous.conn != x.conn {
		return
	}
	select {
	case <-previous.ended:
	case <-time.After(time.Until(previous.lostAt)):
	case <-ctx.Done():
	}
}

// sendMark sends the mark with each commit: a broker that restarts, or deletes the topic, forgets it. An older mark is still
// true, so nothing waits for this one.
func (x *Request) sendMark(ctx context.Context) {
	c := x.commits
	c.mu.Lock()
	mark := c.mark
	send := mark != 0 || c.clearMark
	c.clearMark = false
	c.mu.Unlock()
	if send {
		header := x.header
		header.QueueID, header.Offset, header.OnlyForward = wire.MarkQueue(header.QueueID), int64(mark), false
		_ = x.conn.OnewayContext(ctx, &markRequest{c.rt, header}, time.Time{}, remoting.Later)
	}
}

func (x *Request) noteSent(confirmed bool) {
	c := x.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mayBeLostLocked() {
		c.confirmed = None
	}
	c.sent, c.sentAt = x.offset, time.Now()
	c.addr, c.conn, c.earlierConn = x.at.Addr, x.conn, nil
	if confirmed {
		c.confirmed = x.offset
	}
}

// AppendFrame implements [remoting.Appender].
func (x *Request) AppendFrame(dst []byte, opaque int32) []byte {
	c := x.commits
	if c.Voided() && x.result == nil {
		x.dropped = true // The offset that took its place may be on the wire.
		return dst
	}
	if !c.Raise(x.header.Offset) {
		x.header.Offset = c.Highest() // More was done since the request was prepared.
	}
	return appendCommit(dst, c.rt, opaque, x.flag, &x.header)
}

// Broker implements [remoting.Forwarded].
func (x *Request) Broker() string { return x.at.Broker }

// Done implements [remoting.Exchange].
func (x *Request) Done(f *wire.Frame, err error) {
	defer close(x.flight.ended)
	if x.result == nil {
		return
	}
	if err == nil && f.Code != wire.RespSuccess {
		err = x.commits.rt.RefusedAbout(x.at.Topic, wire.ReqUpdateConsumerOffset, x.at.Addr, f)
	}
	if err != nil {
		err = fmt.Errorf("commit of queue %s: %w", x.name, err)
	} else {
		x.noteSent(true)
	}
	x.result <- err
}

// markRequest is the one-way commit of a [Mark].
type markRequest struct {
	rt     *client.Runtime
	header wire.UpdateOffsetRequest
}

// AppendFrame implements [remoting.Appender].
func (x *markRequest) AppendFrame(dst []byte, opaque int32) []byte {
	return appendCommit(dst, x.rt, opaque, wire.FlagOneway, &x.header)
}

// Broker implements [remoting.Forwarded].
func (x *markRequest) Broker() string { return x.header.BrokerName }

func appendCommit(dst []byte, rt *client.Runtime, opaque, flag int32, header *wire.UpdateOffsetRequest) []byte {
	h := rt.Head()
	h.Code, h.Opaque, h.Flag = wire.ReqUpdateConsumerOffset, opaque, flag
	e := wire.Begin(dst, h)
	header.EncodeExt(&e)
	return e.Finish(nil)
}
