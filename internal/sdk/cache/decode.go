package cache

import (
	"fmt"
	"net/netip"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Range describes the request and the header of a pull response.
type Range struct {
	From, Next int64 // the offset that was pulled, and the one to pull next
	Min, Max   int64 // of the queue
	Delta      int64 // to be added to the offsets of the records
	Final      bool  // a first record that cannot be decoded is a message: pulling again did not help
	Overlap    int64 // offsets before From that the response has, because it was pulled ahead
}

// known reports whether an earlier response had the message at an offset.
func (at Range) known(offset int64) bool { return offset < at.From && offset >= at.From-at.Overlap }

// Decode decodes the body of a pull response and takes ownership of it. keep is the exact test
// of a message's tag. A record that cannot be decoded ends the page with an error: the caller must
// pull again from resume, or from the same offset if that is -1. With Range.Final the first
// record becomes a message that cannot be read.
func Decode(q rocketmq.Queue, body []byte, at Range, topicOf func(string) string, keep func(tag string) bool) (p *Page, resume int64, err error) {
	n := view.Count(body)
	d := decoder{
		q: q, delta: at.Delta, min: at.Min, max: at.Max, resume: -1,
		p:   &Page{views: make([]rocketmq.MessageView, 0, n), meta: make([]Meta, 0, n)},
		ids: make([]byte, 0, n*view.OffsetIDLen),
	}
	sub := selection{topicOf, keep}
	var r wire.Record
	records := view.Read(body, at.From-at.Delta) // as a loop variable it would be copied for each record
	for records.More() && err == nil {
		switch ok, derr := records.Next(&r); {
		case ok && at.known(r.QueueOffset+at.Delta):
		case ok:
			d.message(&r, sub)
		case derr == nil:
		case d.resume >= 0 || !at.Final:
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
	q        rocketmq.Queue
	delta    int64
	min, max int64
	p        *Page
	ids      []byte   // arena of offset ids
	keys     []string // arena of keys
	resume   int64    // after the last message; -1: there was none
}

// unreadable adds a record that cannot be decoded as a message whose body is the record, so that it
// is not lost. If the end of the record is unknown, that is the rest of the response. The offset in
// the record is only used if it is in the range of the pull.
func (d *decoder) unreadable(record []byte, at Range, why error) {
	offset, phy := wire.RecordPlace(record)
	if offset += d.delta; offset < at.From || offset >= at.Next {
		offset = at.From
	}
	id := string(wire.AppendOffsetMsgID(nil, netip.AddrPort{}, phy))
	d.p.fault = why
	d.p.views = append(d.p.views, rocketmq.MessageView{
		ID: id, OffsetID: id, Topic: d.q.Topic, Queue: d.q, Offset: offset, Body: record, Attempt: 1,
	})
	d.p.meta = append(d.p.meta, Meta{LogOffset: phy, Size: int32(len(record)), Undecoded: true})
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
	v.Topic = d.q.Topic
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
	v.Queue = d.q
	v.Offset = r.QueueOffset + d.delta
	v.Record.MinOffset, v.Record.MaxOffset = d.min, d.max
	p.meta = append(p.meta, Meta{LogOffset: r.PhyOffset, Size: r.Size, SysFlag: r.SysFlag, Flag: r.Flag})
}
