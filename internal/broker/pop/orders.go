package pop

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/groups"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// OrdersFile is where the state of ordered POPs is kept, in the config folder.
const OrdersFile = "consumerOrderInfo.json"

// keepOrders is how long a queue is remembered after its last POP, in ms.
const keepOrders = 24 * 60 * 60 * 1000

// Orders is the table of messages that were popped in order and are not
// acknowledged, ConsumerOrderInfoManager of Apache's broker. A queue is blocked
// while one of the messages that were popped last is neither acknowledged nor
// visible again, except for a repetition of the same attempt. All methods are safe
// for concurrent use.
type Orders struct {
	clock  clock.Clock
	topics *topics.Table
	groups *groups.Table

	mu     sync.Mutex // guards all below; the offset table's and the clock's own lock are taken under it
	queues map[queueKey]*orderInfo
	wake   func(queueKey) // called when a queue is no longer blocked; nil: no service is running
}

type orderInfo struct {
	wire.PopOrder
	timer clock.Timer // wakes the requests that wait when the queue is no longer blocked
	// Bit n: the delivery of Offsets[n] does not count. Apache's file has no place for that,
	// so it does count after a restart.
	suspended uint64
}

// NewOrders returns an empty table. Queues of topics and groups that do not exist
// are dropped when it is saved.
func NewOrders(c clock.Clock, t *topics.Table, g *groups.Table) *Orders {
	return &Orders{clock: c, topics: t, groups: g, queues: map[queueKey]*orderInfo{}}
}

func (o *Orders) now() int64 { return o.clock.Now().UnixMilli() }

// start makes the table call wake whenever a queue is no longer blocked.
func (o *Orders) start(wake func(queueKey)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wake = wake
	for k, i := range o.queues {
		o.arm(k, i)
	}
}

// stop ends what start began.
func (o *Orders) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wake = nil
	for _, i := range o.queues {
		i.stop()
	}
}

// blocked reports whether a queue may not be popped from.
func (o *Orders) blocked(k queueKey, attempt []byte, invisible int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := o.queues[k]
	if i == nil || i.AttemptID != "" && i.AttemptID == string(attempt) {
		return false
	}
	if i.InvisibleMillis <= 0 {
		i.InvisibleMillis = invisible
	}
	_, blocked := i.blockedUntil(o.now())
	return blocked
}

// blockedUntil returns until when the queue is blocked; false if it is not.
func (i *orderInfo) blockedUntil(now int64) (at int64, blocked bool) {
	for n, off := range i.Offsets {
		if i.Acked&(1<<n) != 0 {
			continue
		}
		visible, changed := i.Visible[off]
		if !changed {
			visible = i.PopTime + i.InvisibleMillis
		}
		if now < visible {
			at, blocked = max(at, visible), true
		}
	}
	return at, blocked
}

// popped notes the messages that a POP returns from a queue, and appends to counts how
// often each was returned before.
func (o *Orders) popped(k queueKey, retry byte, attempt string, at, invisible int64, offsets []int64, counts []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := &orderInfo{
		AttemptID: attempt, PopTime: at, InvisibleMillis: invisible, Offsets: slices.Clone(offsets), LastTime: at}
	if old := o.queues[k]; old != nil {
		old.stop()
		i.Consumed = deliveryCounts(old, attempt, offsets)
	}
	o.queues[k] = i
	least := int32(0)
	if len(i.Consumed) == len(offsets) {
		least = 1<<31 - 1
	}
	for _, off := range offsets {
		if n, again := i.Consumed[off]; again {
			counts = wire.AppendPopMessageCount(counts, retry, k.queue, off, n)
			least = min(least, n)
		}
	}
	o.arm(k, i)
	return wire.AppendPopCount(counts, retry, k.queue, least)
}

// deliveryCounts returns how often messages were returned before. A repetition of the
// same attempt does not count, nor does a suspended delivery.
func deliveryCounts(old *orderInfo, attempt string, offsets []int64) map[int64]int32 {
	if old.AttemptID != "" && old.AttemptID == attempt {
		return old.Consumed
	}
	counts := map[int64]int32{}
	for _, off := range offsets {
		if n := slices.Index(old.Offsets, off); n >= 0 {
			counts[off] = old.Consumed[off]
			if old.suspended&(1<<n) == 0 {
				counts[off]++
			}
		}
	}
	return counts
}

// acked is the outcome of an acknowledgement.
type acked uint8

const (
	ackCommits acked = iota // the group's offset moves
	ackStale                // it belongs to an earlier POP
	ackUnknown              // no such message was popped
)

// ack notes that a message is acknowledged, and calls commit with the offset of the
// first one that is not. committed is the group's offset.
func (o *Orders) ack(k queueKey, offset, committed, popTime int64, commit func(next int64)) acked {
	o.mu.Lock() // during commit, too: offsets must move in the order of the acks
	defer o.mu.Unlock()
	i := o.queues[k]
	if i == nil { // after a crash, a failover or a reset
		if offset > committed {
			return ackStale // Apache commits, and skips earlier messages that may not be done
		}
		commit(offset + 1)
		return ackCommits
	}
	if popTime != i.PopTime {
		return ackStale
	}
	n := slices.Index(i.Offsets, offset)
	if n < 0 {
		return ackUnknown
	}
	i.Acked |= 1 << n
	o.arm(k, i)
	next := i.Offsets[len(i.Offsets)-1] + 1
	for n, off := range i.Offsets {
		if i.Acked&(1<<n) == 0 {
			next = off
			break
		}
	}
	commit(next)
	return ackCommits
}

// hide changes when a message becomes visible again, and whether its delivery counts.
func (o *Orders) hide(k queueKey, offset, popTime, until int64, suspend bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := o.queues[k]
	if i == nil || i.PopTime != popTime {
		return
	}
	if i.Visible == nil {
		i.Visible = map[int64]int64{}
	}
	i.Visible[offset] = until
	if n := slices.Index(i.Offsets, offset); n >= 0 {
		i.suspended &^= 1 << n
		if suspend {
			i.suspended |= 1 << n
		}
	}
	o.arm(k, i)
}

// run returns the offsets that were popped last from a queue.
func (o *Orders) run(k queueKey) []int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := o.queues[k]; i != nil {
		return i.Offsets
	}
	return nil
}

// deliveries returns how often one of these was returned before.
func (o *Orders) deliveries(k queueKey, offset int64) int32 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := o.queues[k]; i != nil {
		return i.Consumed[offset]
	}
	return 0
}

// clear forgets a queue whose offset was reset.
func (o *Orders) clear(k queueKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := o.queues[k]; i != nil {
		i.stop()
		delete(o.queues, k)
	}
}

// removeIf removes the queues that match.
func (o *Orders) removeIf(match func(k queueKey, i *orderInfo) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for k, i := range o.queues {
		if match(k, i) {
			i.stop()
			delete(o.queues, k)
		}
	}
}

// arm sets the timer to when the queue is no longer blocked.
func (o *Orders) arm(k queueKey, i *orderInfo) {
	now := o.now()
	at, blocked := i.blockedUntil(now)
	if !blocked || o.wake == nil {
		i.stop()
		return
	}
	d := time.Duration(at-now) * time.Millisecond
	if i.timer == nil {
		wake := o.wake
		i.timer = o.clock.AfterFunc(d, func() { wake(k) })
	} else {
		i.timer.Reset(d)
	}
}

func (i *orderInfo) stop() {
	if i.timer != nil {
		i.timer.Stop()
		i.timer = nil
	}
}

// Encode implements persist.Table. Queues that do not exist any more, or that
// nobody has popped from for a day, are dropped from the table.
func (o *Orders) Encode() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.now()
	doc := wire.PopOrders{Table: map[string]map[int32]*wire.PopOrder{}}
	for k, i := range o.queues {
		t := o.topics.Lookup(k.topic)
		if t == nil || k.queue >= t.ReadQueues || o.groups.Lookup(k.group) == nil || now-i.LastTime > keepOrders {
			i.stop()
			delete(o.queues, k)
			continue
		}
		key := k.topic + "@" + k.group
		if doc.Table[key] == nil {
			doc.Table[key] = map[int32]*wire.PopOrder{}
		}
		doc.Table[key][k.queue] = &i.PopOrder
	}
	return doc.AppendJSON(nil)
}

// Decode implements persist.Table.
func (o *Orders) Decode(doc []byte) error {
	d, err := wire.DecodePopOrders(doc)
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, i := range o.queues {
		i.stop()
	}
	clear(o.queues)
	for key, queues := range d.Table {
		topic, group, ok := strings.Cut(key, "@")
		if !ok {
			continue
		}
		for id, i := range queues {
			k := queueKey{topic, group, id}
			o.queues[k] = &orderInfo{PopOrder: *i}
			o.arm(k, o.queues[k])
		}
	}
	return nil
}
