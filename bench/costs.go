package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The cost of an idle consumer, and the latency from sender to consumer. They have
// limits instead of a required ratio, and need a real broker.
var costWorkloads = []workload{
	{Name: "idle-1000", Op: "idle", Workers: 20, Queues: 1000, Text: "push consumer of 1,000 empty queues: CPU and resident memory of its process",
		goals: []goal{{metric: byBusy, bound: 0.5, absolute: true}, {metric: byMemory, bound: 100, absolute: true}}},
	{Name: "latency-5k", Op: "latency", Workers: 20, Rate: 5000, Body: 1024, Text: "5,000 messages of 1 KiB a second from the release of a send to the consumer's handler",
		goals: []goal{{metric: byP99, bound: 1, absolute: true}}},
}

// loadIdle consumes an empty topic. The warm-up must be long enough for the client
// to distribute the queues, query their offsets and open its long polls.
func loadIdle(d driver, j job) (p point, err error) {
	var wrong atomic.Int64
	if err := d.startConsumer(j.NameServer, j.Group, j.Work.Workers, func([]byte) { wrong.Add(1) }); err != nil {
		return p, err
	}
	time.Sleep(j.Warmup + j.Window/8)
	from := take(0, j.BrokerPID)
	time.Sleep(j.Window)
	to := take(0, j.BrokerPID)
	p = between(from, to)
	p.Busy = 100 * float64(to.cpu-from.cpu) / float64(to.at.Sub(from.at))
	p.Resident, _ = memory(os.Getpid())
	if wrong.Load() > 0 {
		return p, errors.New("messages of an empty topic")
	}
	return p, d.stop()
}

// loadLatency sends like loadPaced, and measures the time until a consumer's
// handler in the same process gets the message.
func loadLatency(ctx context.Context, d, sender driver, j job) (p point, err error) {
	start := time.Now()
	total := int64(float64(j.Work.Rate) * (j.Warmup + j.Window).Seconds())
	warm := int64(float64(j.Work.Rate) * j.Warmup.Seconds())
	var (
		mu       sync.Mutex
		took     []time.Duration
		handled  atomic.Int64
		finished = make(chan struct{})
		up       = make(chan struct{})
		isUp     sync.Once
	)
	got := func(b []byte) {
		released := time.Duration(binary.BigEndian.Uint64(b))
		if released == 0 {
			isUp.Do(func() { close(up) })
			return
		}
		lasted := time.Since(start) - released
		mu.Lock()
		took = append(took, lasted)
		mu.Unlock()
		if handled.Add(1) == total {
			close(finished)
		}
	}
	if err := d.startConsumer(j.NameServer, j.Group, j.Work.Workers, got); err != nil {
		return p, err
	}
	if err := sender.startSender(j.NameServer, j.Group+"_send", 0); err != nil {
		return p, err
	}
	// Send messages without a time, at least one per queue, until one has arrived.
	probes := int64(0)
	for waiting := true; waiting; probes++ {
		if probes == 1000 {
			return p, errors.New("the consumer has got nothing in 10 s")
		}
		if err := sender.send(ctx, make([]byte, j.Work.Body)); err != nil {
			return p, fmt.Errorf("first message: %w", err)
		}
		select {
		case <-up:
			waiting = false
		case <-time.After(10 * time.Millisecond):
		}
	}
	var from sample
	err = pace(j, total, func() func(time.Time) error {
		b := body(j.Work.Body)
		return func(released time.Time) error {
			binary.BigEndian.PutUint64(b, uint64(released.Sub(start)))
			return sender.send(ctx, b)
		}
	}, func(sent int64) {
		if sent == warm {
			from = take(sent, j.BrokerPID)
		}
	})
	if err != nil {
		return p, err
	}
	select {
	case <-finished:
	case <-time.After(20 * time.Second):
		return p, fmt.Errorf("%d of %d messages have come in 20 s", handled.Load(), total)
	}
	p = between(from, take(total, j.BrokerPID))
	p.Total = total + probes
	mu.Lock()
	defer mu.Unlock()
	took = took[warm:] // handled roughly in the order of release
	slices.Sort(took)
	p.P50, p.P99 = percentile(took, 50), percentile(took, 99)
	return p, errors.Join(sender.stop(), d.stop())
}
