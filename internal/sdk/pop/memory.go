package pop

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
)

// chargePerMessage is the memory that a message needs besides its record. Its page has a second view.
const chargePerMessage = int64(unsafe.Sizeof(Delivery{}) + 2*unsafe.Sizeof(rocketmq.MessageView{}) + view.OffsetIDLen)

// scarceAnswer is the size of answers while the budget has nothing to spare. It is that of a pull, so that
// a claim does not hold up the smaller ones behind it.
const scarceAnswer = 256 << 10

// account keeps the answers of a [Source] within the budget of its client. Each POP reserves what it expects.
// A larger answer cannot be dropped like that of a pull, because its messages would lose an attempt. So
// the rest is claimed afterwards, which makes all consumers of the client wait until there is room for it.
//
// A nil account has no limit.
type account struct {
	budget *budget.Budget
	beyond atomic.Int32 // running POPs that do not fit into the source's own quarter; see begin

	mu       sync.Mutex // guards all below
	held     int64      // by answers
	charged  int64      // to the budget
	claiming bool       // the difference
	closed   bool
}

// answerRoom returns how large the next answer should be at most.
func (a *account) answerRoom(room int64) int64 {
	switch {
	case a == nil:
		return room
	case !a.budget.Spare():
		room = min(room, scarceAnswer)
	}
	return min(room, a.budget.Limit()/4)
}

// begin reports whether another POP may be sent besides those that are running. If so, end must be called after its response.
//
// As a pulled queue, a source that has messages leaves the upper half of the budget to others. Up to a quarter it
// takes its turn all the same, or one slow handler would stop it. Each further POP needs room for the largest
// possible response: in that quarter, or in the rest of the budget, for which all sources of the client compete.
func (a *account) begin(running int, frame int64) (end func(), ok bool) {
	quarter := a.budget.Limit() / 4
	switch {
	case running == 0:
		a.mu.Lock()
		held := a.held
		a.mu.Unlock()
		return func() {}, held <= quarter || a.budget.Spare()
	case !a.budget.Spare():
		return nil, false
	case int64(running-int(a.beyond.Load()))*frame <= quarter:
		return func() {}, true
	case !a.budget.Expect(frame):
		return nil, false
	}
	a.beyond.Add(1)
	return func() {
		a.beyond.Add(-1)
		a.budget.EndExpecting(frame)
	}, true
}

// reserve waits for room. Unless it fails, the reservation has to be passed to admit.
func (a *account) reserve(ctx context.Context, bytes int64) error {
	if a == nil {
		return nil
	}
	return a.budget.Await(ctx, bytes)
}

// admit exchanges a reservation for the bytes of an answer.
func (a *account) admit(reserved, bytes int64) {
	if a == nil {
		return
	}
	admitted := a.budget.Admit(reserved, bytes)
	a.change(func() {
		if a.held += bytes; admitted {
			a.charged += bytes
		}
	})
}

func (a *account) free(bytes int64) {
	if a != nil {
		a.change(func() { a.held -= bytes })
	}
}

// close frees everything, now and later.
func (a *account) close() {
	if a != nil {
		a.change(func() { a.closed = true })
	}
}

// change calls f with the lock, and then releases or claims the difference between held and charged bytes.
func (a *account) change(f func()) {
	a.mu.Lock()
	f()
	want := a.held
	if a.closed {
		want = 0
	}
	missing := want - a.charged
	claim := missing > 0 && !a.claiming
	a.charged, a.claiming = min(a.charged, want), a.claiming || claim
	a.mu.Unlock()
	if missing < 0 {
		a.budget.Release(-missing)
	} else if claim {
		a.budget.Reserve(missing, func(bytes int64) { a.change(func() { a.charged, a.claiming = a.charged+bytes, false }) })
	}
}

// response is the messages of one POP. They share their memory, so it is free after the last one.
type response struct {
	all     []Delivery
	proxy   string // that has sent it over gRPC
	largest int64  // record
	charge  int64
	account *account
	users   atomic.Int32
}

func (a *response) leave() {
	if a.users.Add(-1) == 0 {
		a.account.free(a.charge)
	}
}

// Free says that the user of a [Source] is done with a message, including its last request. It must be called once.
func (d *Delivery) Free() {
	if d.response != nil {
		d.response.leave()
	}
}

// Detach frees a message like [Delivery.Free], and returns a delivery with only its handle, which need not be freed.
// No request with the handle may be running. A message of a packed batch stays as it is, because its batch has the handle.
func (d *Delivery) Detach() *Delivery {
	if d.item != nil {
		return d
	}
	defer d.Free()
	rest := &response{proxy: d.response.proxy}
	rest.users.Store(-1) // It has no charge to give back.
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Delivery{
		MessageView: &rocketmq.MessageView{ID: strings.Clone(d.ID), Topic: d.topic.name, Queue: d.Queue, Offset: d.Offset, Attempt: d.Attempt},
		c:           d.c,
		topic:       d.topic,
		response:    rest,
		handle:      d.handle,
		proxyHandle: strings.Clone(d.proxyHandle),
		deadline:    d.deadline,
		confirmed:   d.confirmed,
	}
}

// A surplus is messages that a [Consumer] has received, but not returned for lack of memory. They stay compressed until
// the next call of Receive. Giving them back would cost an attempt each time, and the last ones would run out of attempts.
type surplus struct {
	x   *target
	got []*Delivery
}

func (c *Consumer) keepSurplus(x *target, got []*Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.surplus = append(c.surplus, surplus{x, slices.Clone(got)})
}

// takeSurplus returns the messages of the oldest surplus that are still invisible, and hides them anew.
func (c *Consumer) takeSurplus(ctx context.Context, invisible time.Duration) (*target, []*Delivery) {
	c.mu.Lock()
	if len(c.surplus) == 0 || c.ended(ctx, nil) != nil {
		c.mu.Unlock()
		return nil, nil
	}
	s := c.surplus[0]
	c.surplus = slices.Delete(c.surplus, 0, 1)
	c.mu.Unlock()
	return s.x, c.adjust(ctx, s.got, invisible)
}

// giveBackSurplus is called when no call of Receive runs any more.
func (c *Consumer) giveBackSurplus(ctx context.Context) {
	c.mu.Lock()
	all := c.surplus
	c.surplus = nil
	c.mu.Unlock()
	var left []*Delivery
	for _, s := range all {
		left = append(left, s.got...)
	}
	c.giveBackAll(ctx, slices.DeleteFunc(left, func(d *Delivery) bool { return d.item != nil })) // Their batch gives these back.
}
