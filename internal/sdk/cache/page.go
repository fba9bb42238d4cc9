package cache

import (
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ErrDamaged is the error of a message that a broker has left out. There is nothing to put into the dead letters.
var ErrDamaged = errors.New("it is damaged in the broker's store")

// ErrNoRoom says that a message has not been opened, because its body is large. See [Page.LargeSize].
var ErrNoRoom = errors.New("there is no room for the decompressed body")

// ChargePerMessage is the memory that a message in a page needs besides its record.
const ChargePerMessage = int64(unsafe.Sizeof(rocketmq.MessageView{}) + unsafe.Sizeof(Meta{}) + view.OffsetIDLen)

// A Page is the messages of one answer that the subscription wants. They are views into the
// answer's body, which the page owns. Besides that a page needs five allocations, and two more for keys.
// Nothing of it is reused, because handlers may keep messages.
type Page struct {
	Views []*rocketmq.MessageView // handlers get slices of it
	Lane  string                  // if all messages share their place in an order, its name

	views []rocketmq.MessageView
	meta  []Meta
	large atomic.Pointer[[]atomic.Int32] // see LargeSize; usually nil
	bits  []atomic.Uint64                // one bit for each message that is done, then one for each that is begun
	small [2]atomic.Uint64
	left  atomic.Int32
	fault error // why a record could not be decoded

	anyEncoded bool
	charge     atomic.Int64 // what it holds of the budget

	keysMu sync.Mutex // guards keys
	keys   []string
}

// Meta is what a consumer needs to know about a message, and the application does not.
type Meta struct {
	LogOffset           int64
	Size, SysFlag, Flag int32
	Undecoded           bool // its body is the record
}

// A Message is one of a page.
type Message struct {
	Page  *Page
	Index int
	View  *rocketmq.MessageView // as of the current attempt
}

// Meta returns that of the message.
func (m Message) Meta() Meta { return m.Page.meta[m.Index] }

// NewPage takes ownership of messages.
func NewPage(views []rocketmq.MessageView, meta []Meta) *Page {
	return (&Page{views: views, meta: meta}).complete()
}

// Damaged returns a page that stands for a record which a broker has left out.
func Damaged(q rocketmq.Queue, offset int64) *Page {
	p := NewPage([]rocketmq.MessageView{{Topic: q.Topic, Queue: q, Offset: offset, Attempt: 1}}, []Meta{{Undecoded: true}})
	p.fault = ErrDamaged
	return p
}

// complete is called when all messages of the page are in place and do not move any more.
func (p *Page) complete() *Page {
	n := len(p.views)
	p.Views = make([]*rocketmq.MessageView, n)
	for i := range p.views {
		p.Views[i], p.anyEncoded = &p.views[i], p.anyEncoded || p.NeedsDecoding(i)
	}
	if p.bits = p.small[:]; n > 64 {
		p.bits = make([]atomic.Uint64, 2*((n+63)/64))
	}
	p.left.Store(int32(n))
	return p
}

// Without returns a page with the messages whose offsets are not dropped. p must be new, and cannot be used afterwards.
func (p *Page) Without(dropped func(offset int64) bool) *Page {
	rest := &Page{views: p.views[:0], meta: p.meta[:0], fault: p.fault}
	for i := range p.views {
		if !dropped(p.views[i].Offset) {
			rest.views = append(rest.views, p.views[i])
			rest.meta = append(rest.meta, p.meta[i])
		}
	}
	return rest.complete()
}

// Message returns message i as it has arrived.
func (p *Page) Message(i int) Message { return Message{p, i, &p.views[i]} }

// SetKeys notes the keys by which some messages are sorted. index returns their places in the page.
func (p *Page) SetKeys(keys []string, index func(int) int) {
	p.keysMu.Lock()
	defer p.keysMu.Unlock()
	if p.keys == nil {
		p.keys = make([]string, len(p.views))
	}
	for i, key := range keys {
		p.keys[index(i)] = key
	}
}

// Key returns the key of message i, which is empty until it is set. It returns false if SetKeys has not been called.
func (p *Page) Key(i int) (string, bool) {
	p.keysMu.Lock()
	defer p.keysMu.Unlock()
	if p.keys == nil {
		return "", false
	}
	return p.keys[i], true
}

// NeedsDecoding reports whether message i is delivered as the result of Open.
func (p *Page) NeedsDecoding(i int) bool {
	return p.meta[i].Undecoded || p.meta[i].SysFlag&wire.SysCompressed != 0
}

// AnyNeedsDecoding reports whether that holds for any message.
func (p *Page) AnyNeedsDecoding() bool { return p.anyEncoded }

// LargeSize returns the size of a body that Open has found to be beyond [compress.UsualSize], and otherwise 0.
func (p *Page) LargeSize(i int) int64 {
	if sizes := p.large.Load(); sizes != nil {
		return int64((*sizes)[i].Load())
	}
	return 0
}

// Open returns a copy of v, the view of message i, with the body decompressed. The page keeps the
// compressed one, so that the memory is free when the application is done with the copy.
//
// A body beyond [compress.UsualSize] is [ErrNoRoom] unless fits returns true for its size. A nil fits allows all.
func (p *Page) Open(f *compress.Inflater, i int, v *rocketmq.MessageView, fits func(size int64) bool) (_ *rocketmq.MessageView, err error) {
	if p.meta[i].Undecoded {
		return nil, p.fault
	}
	opened, large := *v, int(p.LargeSize(i))
	if large == 0 {
		opened.Body, large, err = f.InflateUsual(v.Body, p.meta[i].SysFlag)
		if large == 0 {
			return &opened, err
		}
		if p.large.Load() == nil {
			p.large.CompareAndSwap(nil, new(make([]atomic.Int32, len(p.views))))
		}
		(*p.large.Load())[i].Store(int32(large))
	}
	if fits != nil && !fits(int64(large)) {
		return nil, ErrNoRoom
	}
	opened.Body, err = f.InflateLarge(v.Body, p.meta[i].SysFlag, large)
	return &opened, err
}

// OpenAll opens some messages; index returns their places in the page. It stops before a message that cannot be
// read or does not fit, which is an error if it is the first. fits gets the size of the bodies so far, and of a large one
// that is next. It also stops when more returns false for the size of the bodies so far, and of the last one.
func (p *Page) OpenAll(f *compress.Inflater, msgs []*rocketmq.MessageView, index func(int) int, fits, more func(size, one int64) bool) ([]*rocketmq.MessageView, error) {
	msgs = slices.Clone(msgs)
	size := int64(0)
	for i, v := range msgs {
		if !p.NeedsDecoding(index(i)) {
			continue
		}
		v, err := p.Open(f, index(i), v, func(next int64) bool { return fits(size, next) })
		switch {
		case err != nil && i == 0:
			return nil, err
		case err != nil:
			return msgs[:i:i], nil
		}
		msgs[i], size = v, size+int64(cap(v.Body))
		if !more(size, int64(cap(v.Body))) {
			return msgs[: i+1 : i+1], nil
		}
	}
	return msgs, nil
}

// OpenUpTo opens the messages from one index to another, as [Page.OpenAll] does, until their bodies have limit bytes.
// The first body may have any size.
func (p *Page) OpenUpTo(f *compress.Inflater, from, to int, limit int64) ([]*rocketmq.MessageView, error) {
	return p.OpenAll(f, p.Views[from:to], func(i int) int { return from + i },
		func(size, next int64) bool { return size == 0 || size+next <= limit },
		func(size, _ int64) bool { return size < limit })
}

// finish marks message i as done and reports whether that was the last one.
func (p *Page) finish(i int) bool {
	p.bits[i/64].Or(1 << (i % 64))
	return p.left.Add(-1) == 0
}

// Finished reports whether message i is done.
func (p *Page) Finished(i int) bool { return p.bits[i/64].Load()&(1<<(i%64)) != 0 }

// Begin marks message i as delivered.
func (p *Page) Begin(i int) { p.bits[len(p.bits)/2+i/64].Or(1 << (i % 64)) }

// Begun reports whether message i was delivered.
func (p *Page) Begun(i int) bool {
	return p.bits[len(p.bits)/2+i/64].Load()&(1<<(i%64)) != 0
}

// Lowest returns the index of the first message that is not done. If all are, that is an index
// after the last one.
func (p *Page) Lowest() int {
	done := p.bits[:len(p.bits)/2]
	for w := range done {
		if open := ^done[w].Load(); open != 0 {
			return w*64 + bits.TrailingZeros64(open)
		}
	}
	return len(done) * 64
}

// firstWaiting is like Lowest, but also leaves out the messages that have begun.
func (p *Page) firstWaiting() int {
	words := len(p.bits) / 2
	for w := range words {
		if waiting := ^(p.bits[w].Load() | p.bits[words+w].Load()); waiting != 0 {
			return w*64 + bits.TrailingZeros64(waiting)
		}
	}
	return words * 64
}
