package consume

import (
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// page is the messages of one pull response that the subscription wants. The messages are views
// into one copy of the response's body. Besides that copy a page needs five allocations, and two
// more for keys. Nothing of it is reused, because handlers may keep messages.
type page struct {
	q     *queue
	views []rocketmq.MessageView
	ptrs  []*rocketmq.MessageView // of views, in order: handlers get slices of it
	meta  []meta
	keys  []string // of views, once they are in the lanes of their keys; queue.mu guards it
	bits  []uint64 // atomic; one bit for each message that is done, then one for each that is begun
	left  atomic.Int32
	first work // all of the page's messages, if they are for one subscription
	small [2]uint64
	fault error // why the first record could not be decoded, see unreadable

	receipt *receipt // nil unless it was popped

	anySealed bool
	charge    atomic.Int64 // what it holds of the client's budget
}

// meta is what this package needs to know about a message, and the application does not.
type meta struct {
	logOffset int64
	size      int32
	sysFlag   int32
	flag      int32
}

// undecoded is a bit of meta.sysFlag that no broker sets. It marks a record that could not be
// decoded.
const undecoded = 1 << 30

// sealed reports whether message i is delivered as the result of open.
func (p *page) sealed(i int) bool { return p.meta[i].sysFlag&(wire.SysCompressed|undecoded) != 0 }

// open returns a copy of v, the view of message i, with the body decompressed. The page keeps the
// compressed one, so that the memory is free when the application is done with the copy.
func (p *page) open(f *compress.Inflater, i int, v *rocketmq.MessageView) (_ *rocketmq.MessageView, err error) {
	flag := p.meta[i].sysFlag
	if flag&undecoded != 0 {
		return nil, p.fault
	}
	opened := *v
	opened.Body, err = f.Inflate(v.Body, flag)
	return &opened, err
}

// open returns some of the messages with their bodies decompressed. It stops before a message that
// cannot be read, which is an error if it is the first. It also stops when more returns false for
// the size of the bodies so far, and of the last one.
func (w *work) open(f *compress.Inflater, from, to int, more func(size, last int64) bool) ([]*rocketmq.MessageView, error) {
	p, msgs := w.p, w.views[from:to:to]
	if !p.anySealed {
		return msgs, nil
	}
	msgs = slices.Clone(msgs)
	size := int64(0)
	for i, v := range msgs {
		if !p.sealed(w.at(from + i)) {
			continue
		}
		v, err := p.open(f, w.at(from+i), v)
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

// pullRange describes the request and the header of a pull response.
type pullRange struct {
	from, next int64 // the offset that was pulled, and the one to pull next
	delta      int64 // to be added to the offsets of the records
	final      bool  // a first record that cannot be decoded is a message: pulling again did not help
	overlap    int64 // offsets before from that the response has, because it was pulled ahead
}

// known reports whether an earlier response had the message at an offset.
func (at pullRange) known(offset int64) bool { return offset < at.from && offset >= at.from-at.overlap }

// decodePage decodes the body of a pull response and takes ownership of it. keep is the exact test
// of a message's tag. A record that cannot be decoded ends the page with an error: the caller must
// pull again from resume, or from the same offset if that is -1. With pullRange.final the first
// record becomes a message that cannot be read.
func decodePage(q *queue, body []byte, at pullRange, topicOf func(string) string, keep func(tag string) bool) (p *page, resume int64, err error) {
	n := view.Count(body)
	d := decoder{
		q: q, delta: at.delta, resume: -1,
		p:   &page{q: q, views: make([]rocketmq.MessageView, 0, n), meta: make([]meta, 0, n)},
		ids: make([]byte, 0, n*view.OffsetIDLen),
	}
	sub := selection{topicOf, keep}
	var r wire.Record
	records := view.Read(body, at.from-at.delta) // as a loop variable it would be copied for each record
	for records.More() && err == nil {
		switch ok, derr := records.Next(&r); {
		case ok && at.known(r.QueueOffset+at.delta):
		case ok:
			d.message(&r, sub)
		case derr == nil:
		case d.resume >= 0 || !at.final:
			err = fmt.Errorf("message after offset %d: %w", d.resume-1, derr)
		default:
			d.unreadable(records.Damaged(), at, derr)
			if _, whole := wire.SkipRecord(records.Damaged()); !whole {
				err = derr // other records may be hidden in it
			}
		}
	}
	return d.p.complete(), d.resume, err
}

// selection is not a part of decoder, whose contents escape to the heap. There, each function
// would cost an allocation.
type selection struct {
	topicOf func(string) string
	keep    func(tag string) bool
}

type decoder struct {
	q      *queue
	delta  int64
	p      *page
	ids    []byte   // arena of offset ids
	keys   []string // arena of keys
	resume int64    // after the last message; -1: there was none
}

// unreadable adds a record that cannot be decoded as a message whose body is the record, so that it
// is not lost. If the end of the record is unknown, that is the rest of the response. The offset in
// the record is only used if it is in the range of the pull.
func (d *decoder) unreadable(record []byte, at pullRange, why error) {
	offset, phy := wire.RecordPlace(record)
	if offset += d.delta; offset < at.from || offset >= at.next {
		offset = at.from
	}
	id := string(wire.AppendOffsetMsgID(nil, netip.AddrPort{}, phy))
	d.p.fault = why
	d.p.views = append(d.p.views, rocketmq.MessageView{
		ID: id, OffsetID: id, Topic: d.q.key.Topic, Queue: d.q.key, Offset: offset, Body: record, Attempt: 1,
	})
	d.p.meta = append(d.p.meta, meta{logOffset: phy, size: int32(len(record)), sysFlag: undecoded})
	d.resume = offset + 1
}

// usualKeys limits the keys per message for which room is made in advance.
const usualKeys = 4

// message adds one message if its tag is wanted.
func (d *decoder) message(r *wire.Record, sub selection) {
	p := d.p
	d.resume = r.QueueOffset + d.delta + 1
	p.views = append(p.views, rocketmq.MessageView{})
	v := &p.views[len(p.views)-1]
	v.Topic = d.q.key.Topic
	history := view.Message(v, r, &d.ids, &d.keys)
	if history.RetryTopic != "" {
		v.Topic = sub.topicOf(history.RetryTopic)
	}
	if !sub.keep(v.Tag) {
		p.views = p.views[:len(p.views)-1]
		return
	}
	if len(p.views) == 1 { // the others probably have as many keys
		d.keys = make([]string, 0, min(len(v.Keys), usualKeys)*(cap(p.views)-1))
	}
	v.Queue = d.q.key
	v.Offset = r.QueueOffset + d.delta
	p.meta = append(p.meta, meta{logOffset: r.PhyOffset, size: r.Size, sysFlag: r.SysFlag &^ undecoded, flag: r.Flag})
}

// complete is called when all messages of the page are in place and do not move any more.
func (p *page) complete() *page {
	n := len(p.views)
	p.ptrs = make([]*rocketmq.MessageView, n)
	for i := range p.views {
		p.ptrs[i], p.anySealed = &p.views[i], p.anySealed || p.sealed(i)
	}
	if p.bits = p.small[:]; n > 64 {
		p.bits = make([]uint64, 2*((n+63)/64))
	}
	p.left.Store(int32(n))
	return p
}

// finish marks message i as done and reports whether that was the last one of the page.
func (p *page) finish(i int) bool {
	atomic.OrUint64(&p.bits[i/64], 1<<(i%64))
	return p.left.Add(-1) == 0
}

// finished reports whether message i is done.
func (p *page) finished(i int) bool {
	return atomic.LoadUint64(&p.bits[i/64])&(1<<(i%64)) != 0
}

// begin marks message i as delivered.
func (p *page) begin(i int) { atomic.OrUint64(&p.bits[len(p.bits)/2+i/64], 1<<(i%64)) }

// begun reports whether message i was delivered.
func (p *page) begun(i int) bool {
	return atomic.LoadUint64(&p.bits[len(p.bits)/2+i/64])&(1<<(i%64)) != 0
}

// lowest returns the index of the first message that is not done. If all are, that is an index
// after the last one.
func (p *page) lowest() int {
	done := p.bits[:len(p.bits)/2]
	for w := range done {
		if open := ^atomic.LoadUint64(&done[w]); open != 0 {
			return w*64 + bits.TrailingZeros64(open)
		}
	}
	return len(done) * 64
}
