package consumer

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Pull reads queues by offset, with one request at a time. Use it for tools, and for
// applications that keep offsets themselves and need no group, no cache and no
// background work. It corresponds to Java's DefaultMQPullConsumer without its
// rebalance. All methods are safe for concurrent use, and there is nothing to close.
//
// Each call is limited by its context and by the client's request timeout.
type Pull struct {
	p       *consume.Puller
	relaxed bool // see rocketmq.WithRelaxedValidation
}

// NewPull returns a consumer for the client's cluster. It has no options. Requests use
// the name of the group but do not join it. It does no I/O.
func NewPull(c *rocketmq.Client, group string) (*Pull, error) {
	if c == nil {
		return nil, errNoClient
	}
	if err := newConfig[Option](c, group, nil, nil).err(); err != nil {
		return nil, err
	}
	if bridge.Of(c).Runtime.OnlyGRPC() {
		return nil, consume.ErrPulls
	}
	return &Pull{consume.NewPuller(bridge.Of(c).Runtime, group), bridge.Of(c).Relaxed}, nil
}

// Request describes the messages that [Pull.Pull] asks for.
type Request struct {
	Queue  rocketmq.Queue
	Offset int64         // of the first message
	Max    int           // the most messages to return; 0 means 32. Brokers have a limit of their own.
	Wait   time.Duration // how long the broker waits if there are no messages; 0 means not at all
	Expr   selector.Expr // selects messages; the zero value selects all
}

// Page is the answer to one pull.
type Page struct {
	Messages []*rocketmq.MessageView // in the order of their offsets
	Next     int64                   // the offset to continue with, also after an error
	Min, Max int64                   // the offsets of the oldest message and of the next one to be stored
	Status   PullStatus
}

// PullStatus says what the broker found.
type PullStatus uint8

// The answers of a broker, as in Java's PullStatus.
const (
	PullFound       PullStatus = iota // messages were found; the page is empty if none has a matching tag
	PullNoNew                         // there is no message at the offset yet
	PullNoMatch                       // no message matches in the range that the broker examined; continue at Next
	PullOffsetMoved                   // the offset is outside of the queue; continue at Next
)

// String returns the status in lower case.
func (s PullStatus) String() string {
	switch s {
	case PullFound:
		return "found"
	case PullNoNew:
		return "no new message"
	case PullNoMatch:
		return "no matching message"
	case PullOffsetMoved:
		return "offset moved"
	}
	return fmt.Sprintf("pull status %d", uint8(s))
}

// Pull returns messages of one queue, starting at an offset. It takes up to the request
// timeout, plus Wait and 5 s if Wait is set. The page ends early if its decompressed bodies would exceed half
// of [rocketmq.WithCacheLimit].
//
// These errors come with a page, and you can continue at its Next:
//
//   - [*rocketmq.OffsetError]: the offset is outside of the queue.
//   - [*BodyError]: a message cannot be read. The page has the messages before it, and
//     Next is the offset after it.
//
// If the broker does not know the topic, the error is [rocketmq.ErrTopicNotFound].
func (p *Pull) Pull(ctx context.Context, r Request) (Page, error) {
	if err := r.check(p.relaxed); err != nil {
		return Page{Next: r.Offset}, err
	}
	if r.Max == 0 {
		r.Max = defaultPollSize
	}
	f, err := p.p.Pull(ctx, consume.Fetch{Queue: r.Queue, Offset: r.Offset, Max: r.Max, Wait: r.Wait, Expr: r.Expr})
	page := Page{Messages: f.Messages, Next: f.Next, Min: f.Min, Max: f.Max}
	switch f.Code {
	case wire.RespPullNotFound:
		page.Status = PullNoNew
	case wire.RespPullRetryImmediately:
		page.Status = PullNoMatch
	case wire.RespPullOffsetMoved:
		page.Status = PullOffsetMoved
	}
	return page, publicBodyError(err)
}

func (r *Request) check(relaxed bool) error {
	err := checkQueue(r.Queue)
	switch {
	case err != nil:
	case r.Offset < 0:
		err = fmt.Errorf("offset %d is negative", r.Offset)
	case r.Max < 0:
		err = fmt.Errorf("maximum of %d messages is negative", r.Max)
	case r.Wait < 0:
		err = fmt.Errorf("wait of %s is negative", r.Wait)
	default:
		err = validateExpr(r.Expr, relaxed)
	}
	if err != nil {
		return fmt.Errorf("%w: pull request: %w", rocketmq.ErrInvalidOption, err)
	}
	return nil
}

// Range returns the offset of the oldest message of a queue, and the offset of the next
// message to be stored.
func (p *Pull) Range(ctx context.Context, q rocketmq.Queue) (low, high int64, err error) {
	if low, err = p.offset(ctx, q, rocketmq.Earliest()); err != nil {
		return 0, 0, err
	}
	high, err = p.offset(ctx, q, rocketmq.StrictLatest())
	return low, high, err
}

// SearchOffset returns the offset of the first message that was stored at t or later,
// with a precision of a millisecond. If there is none, it returns the offset of the
// next message to be stored.
func (p *Pull) SearchOffset(ctx context.Context, q rocketmq.Queue, t time.Time) (int64, error) {
	return p.offset(ctx, q, rocketmq.AtTime(t))
}

func (p *Pull) offset(ctx context.Context, q rocketmq.Queue, at rocketmq.Position) (int64, error) {
	if err := checkQueue(q); err != nil {
		return 0, fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
	}
	off, err := p.p.Position(ctx, q, at)
	return off, err
}

// Committed returns the group's committed offset of a queue. found is false if there is
// none. Brokers before 5.0 may report 0 instead.
func (p *Pull) Committed(ctx context.Context, q rocketmq.Queue) (off int64, found bool, err error) {
	off, found, err = p.p.Committed(ctx, q)
	return off, found, err
}

// Commit sets the group's offset of a queue, which may be lower than before, and waits
// for the broker to confirm it. off is the offset of the first message that is not
// done. Running members of the group ignore the new offset and overwrite it; to move
// them, use admin.Client.ResetOffset.
func (p *Pull) Commit(ctx context.Context, q rocketmq.Queue, off int64) error {
	if off < 0 {
		return fmt.Errorf("%w: commit of queue %s: offset %d is negative", rocketmq.ErrInvalidOption, q, off)
	}
	return p.p.Commit(ctx, q, off)
}
