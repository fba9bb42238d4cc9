package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// numbered returns a copy of a body that begins with a serial number.
func numbered(body []byte, serial int64) []byte {
	b := slices.Clone(body)
	binary.BigEndian.PutUint64(b, uint64(serial))
	return b
}

// perMatch returns how many messages a backlog has for each that its consumer gets.
func (w workload) perMatch() int {
	if w.Tag != "" {
		return 10
	}
	return 1
}

// loadStore writes a backlog of Count numbered messages. Those that a tag filters out are tiny. That
// saves gigabytes and changes nothing, because a broker skips them in its index without reading them.
func loadStore(ctx context.Context, j job) (p point, err error) {
	const batch = 32
	w, b := j.Work, j.Work.body()
	d := &ours{w: w}
	if err := d.startSender(j.NameServer, j.Group, 0); err != nil {
		return p, err
	}
	if w.Keys > 0 {
		return point{Total: int64(w.Count)}, errors.Join(storeKeyed(ctx, d), d.stop())
	}
	if w.Singly {
		return point{Total: int64(w.Count)}, errors.Join(storeSingly(ctx, d, b), d.stop())
	}
	var next atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, w.Workers)
	for i := range errs {
		wg.Go(func() {
			for errs[i] == nil {
				var ms []*rocketmq.Message
				end := next.Add(batch)
				for serial := end - batch; serial < min(end, int64(w.Count)); serial++ {
					for range w.perMatch() - 1 {
						ms = append(ms, &rocketmq.Message{Topic: w.topic(), Tag: "other", Body: b[:1]})
					}
					ms = append(ms, &rocketmq.Message{Topic: w.topic(), Tag: w.Tag, Body: numbered(b, serial)})
				}
				if ms == nil {
					return
				}
				_, errs[i] = d.p.SendBatch(ctx, ms)
			}
		})
	}
	wg.Wait()
	return point{Total: int64(w.Count * w.perMatch())}, errors.Join(append(errs, d.stop())...)
}

// storeSingly sends numbered copies of a body to the topics in turn.
func storeSingly(ctx context.Context, d *ours, body []byte) error {
	topics := d.w.topics()
	var wg sync.WaitGroup
	errs := make([]error, d.w.Workers)
	for i := range errs {
		wg.Go(func() {
			for serial := i; serial < d.w.Count && errs[i] == nil; serial += d.w.Workers {
				_, errs[i] = d.p.Send(ctx, &rocketmq.Message{Topic: topics[serial%len(topics)], Body: numbered(body, int64(serial))})
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// A tally counts numbered messages. Duplicates must not pass for speed.
type tally struct {
	size            int
	total           int64
	seen            []atomic.Uint32 // a bit for each serial number
	count, wrong    atomic.Int64
	begun, complete chan struct{}
}

func newTally(total int64, size int) *tally {
	return &tally{size: size, total: total, seen: make([]atomic.Uint32, total/32+1), begun: make(chan struct{}), complete: make(chan struct{})}
}

func (t *tally) got(b []byte) {
	serial := uint64(t.total)
	if len(b) == t.size {
		serial = binary.BigEndian.Uint64(b)
	}
	if bit := uint32(1) << (serial % 32); serial >= uint64(t.total) || t.seen[serial/32].Or(bit)&bit != 0 {
		t.wrong.Add(1)
		return
	}
	n := t.count.Add(1)
	if n == 1 {
		close(t.begun)
	}
	if n == t.total {
		close(t.complete)
	}
}

func (t *tally) err() error {
	if n := t.wrong.Load(); n > 0 {
		return fmt.Errorf("%d messages came twice, or should not have come", n)
	}
	return nil
}

// loadBacklog consumes until the window is over or the backlog ends. The warm-up begins with the
// first message, because clients need different times to start.
func loadBacklog(d driver, j job) (p point, err error) {
	t := newTally(int64(j.Work.Count), j.Work.Body)
	order, got := newKeyOrder(j.Work.Keys), t.got
	if j.Work.Keys > 0 {
		got = order.around(j.Work.Handling, got)
	}
	if err := d.startConsumer(j.NameServer, j.Group, j.Work.Workers, got); err != nil {
		return p, err
	}
	select {
	case <-t.begun:
	case <-time.After(30 * time.Second):
		return p, errors.Join(errors.New("no message in 30 s"), t.err())
	}
	time.Sleep(j.Warmup)
	from := take(t.count.Load(), j.BrokerPID)
	if from.count == t.total && j.Warmup > 0 {
		return p, errors.New("the backlog ended during the warm-up; raise -preload")
	}
	select {
	case <-t.complete:
	case <-time.After(j.Window):
	}
	to := take(t.count.Load(), j.BrokerPID)
	if p = between(from, to); j.Work.Via == viaGRPC {
		p.From, p.To = from.at.UnixMilli(), to.at.UnixMilli()
	}
	err = d.stop()
	p.Total = t.count.Load()
	return p, errors.Join(err, t.err(), order.err())
}
