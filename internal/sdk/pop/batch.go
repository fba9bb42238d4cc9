package pop

import (
	"context"
	"slices"
)

// AckAll acknowledges messages with one request to each broker. It returns one
// error per message, in their order, or nil if all went well.
func (c *receiver) AckAll(ctx context.Context, all []*Delivery) []error {
	errs := make([]error, len(all))
	failed := false
	fail := func(i int, err error) {
		errs[i] = err
		failed = failed || err != nil
	}
	taken := make(map[*topic]map[string][]int) // by topic, because of its route, and broker
	var busy []int
	for i, d := range all {
		if d.item != nil || !d.tryAcquire() {
			busy = append(busy, i) // waiting while holding other handles could deadlock
			continue
		}
		if err := d.checkDeadline(); err != nil {
			d.release(false)
			fail(i, err)
			continue
		}
		if taken[d.topic] == nil {
			taken[d.topic] = make(map[string][]int)
		}
		taken[d.topic][d.Queue.Broker] = append(taken[d.topic][d.Queue.Broker], i)
	}
	for _, brokers := range taken {
		for _, some := range brokers {
			these := make([]*Delivery, len(some))
			for n, i := range some {
				these[n] = all[i]
			}
			for n, err := range c.transport.ack(ctx, these) {
				these[n].release(err == nil)
				fail(some[n], err)
			}
		}
	}
	for _, i := range busy {
		fail(i, all[i].Ack(ctx))
	}
	if !failed {
		return nil
	}
	return errs
}

func firstToExpire(all []*Delivery) *Delivery {
	return slices.MinFunc(all, func(a, b *Delivery) int { return a.Deadline().Compare(b.Deadline()) })
}
