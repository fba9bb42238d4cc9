package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// loadSustain sends asynchronously at a fixed rate, which bounds the use of the disk, and consumes
// at the same time. After a twelfth of the window as warm-up, it measures the handled messages and
// the peak of memory in a quarter of the window, and again in the last quarter.
func loadSustain(ctx context.Context, d, sender driver, j job) (p point, err error) {
	t := newTally(int64(float64(j.Work.Rate)*j.Window.Seconds()), j.Work.Body)
	if err := d.startConsumer(j.NameServer, j.Group, j.Work.Workers, t.got); err != nil {
		return p, err
	}
	if err := sender.startSender(j.NameServer, j.Group+"_send", 0); err != nil {
		return p, err
	}
	var l sendLoad
	start, ended := time.Now(), make(chan struct{})
	go func() {
		defer close(ended)
		l.paceAsync(ctx, sender, j.Work, t.total)
	}()
	part := func(begin time.Duration) point {
		time.Sleep(time.Until(start.Add(begin)))
		from, peak := take(t.count.Load(), j.BrokerPID), 0.0
		for range 50 {
			time.Sleep(j.Window / 4 / 50)
			resident, _ := memory(os.Getpid())
			peak = max(peak, resident)
		}
		p := between(from, take(t.count.Load(), j.BrokerPID))
		p.Resident = peak
		return p
	}
	first := part(j.Window / 12)
	p = part(j.Window * 3 / 4)
	l.stopped.Store(true)
	<-ended
	p.First, p.Total = &first, l.sent.Load()
	err = sender.stop() // waits for the callbacks
	if e := l.failure.Load(); e != nil {
		return p, fmt.Errorf("after %d messages: %w", l.acked.Load(), *e)
	}
	return p, errors.Join(err, t.await(p.Total), d.stop(), t.err())
}

// paceAsync sends up to total numbered messages, no faster than the workload's rate.
func (l *sendLoad) paceAsync(ctx context.Context, d driver, w workload, total int64) {
	acked := func(err error) {
		if err != nil {
			l.failed(err)
			return
		}
		l.acked.Add(1)
	}
	for b, start := body(w.Body), time.Now(); !l.stopped.Load() && l.sent.Load() < total; {
		if float64(l.sent.Load()) > float64(w.Rate)*time.Since(start).Seconds() {
			time.Sleep(time.Millisecond)
			continue
		}
		d.async(ctx, numbered(b, l.sent.Add(1)-1), acked)
	}
}

// await fails if messages stop coming before there are n. It does not wait for a consumer that is
// far behind, whose rate shows that already.
func (t *tally) await(n int64) error {
	for start, grown, last := time.Now(), time.Now(), int64(0); last < n && time.Since(start) < 10*time.Second; time.Sleep(10 * time.Millisecond) {
		if count := t.count.Load(); count > last {
			last, grown = count, time.Now()
		}
		if time.Since(grown) > 5*time.Second {
			return fmt.Errorf("only %d of %d messages have come", last, n)
		}
	}
	return nil
}
