package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"
)

// A driver runs the work with one client.
type driver interface {
	// startSender prepares the client for sending to the topic, with at most the given
	// number of pending asynchronous sends.
	startSender(nameServer, group string, inflight int) error
	// send sends one message and waits for the acknowledgement.
	send(ctx context.Context, body []byte) error
	// async sends one message and calls done with the result. It blocks while too many
	// sends are pending.
	async(ctx context.Context, body []byte, done func(error))
	// oneway sends one message without acknowledgement.
	oneway(ctx context.Context, body []byte) error
	// batch sends n messages at once and waits for the acknowledgement.
	batch(ctx context.Context, body []byte, n int) error
	// transact sends one message in a transaction that commits at once.
	transact(ctx context.Context, body []byte) error
	// startConsumer consumes the topic from its first message with the group, with one
	// handler per worker, or the client's default for 0. It passes each message to got.
	startConsumer(nameServer, group string, workers int, got func(body []byte)) error
	// stop stops the client.
	stop() error
}

var drivers = map[string]func(workload) driver{
	"official": func(w workload) driver { return &official{w: w, topics: newRotation(w)} },
	"ours":     func(w workload) driver { return &ours{w: w, topics: newRotation(w)} },
	"nats":     func(workload) driver { return &natsClient{} },
}

// startProfile writes a CPU profile to a file until stop is called.
func startProfile(file string) (stop func() error, err error) {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	return func() error {
		pprof.StopCPUProfile()
		return os.WriteFile(file, b.Bytes(), 0o644)
	}, pprof.StartCPUProfile(&b)
}

func loadMain(args []string) (err error) {
	var j job
	if len(args) != 1 {
		return errors.New("want one argument, the job")
	}
	if err := json.Unmarshal([]byte(args[0]), &j); err != nil {
		return err
	}
	if drivers[j.Client] == nil {
		return fmt.Errorf("unknown client %q", j.Client)
	}
	fresh := func() driver { return drivers[j.Client](j.Work) }
	if j.Profile != "" {
		var stop func() error
		if stop, err = startProfile(j.Profile); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	// Services send with contexts that can be cancelled, which costs a client more.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var p point
	switch j.Work.Op {
	case "send", "batch", "oneway", "async", "txn":
		p, err = loadSend(ctx, fresh, j)
	case "paced":
		p, err = loadPaced(ctx, fresh(), j)
	case "consume":
		p, err = loadConsume(fresh(), j)
	case "store":
		p, err = loadStore(ctx, j)
	case "backlog", "simple":
		p, err = loadBacklog(fresh(), j)
	case "member":
		p, err = loadMember(fresh(), j)
	case "sustain":
		p, err = loadSustain(ctx, fresh(), fresh(), j)
	case "lite":
		p, err = loadLite(ctx, j)
	case "idle":
		p, err = loadIdle(fresh(), j)
	case "latency":
		p, err = loadLatency(ctx, fresh(), fresh(), j)
	default:
		err = fmt.Errorf("unknown op %q", j.Work.Op)
	}
	if err != nil {
		return err
	}
	p.Client = j.Client
	if j.Work.Content != "" {
		p.CPUPerMiB = p.CPU / 1000 * (1 << 20) / float64(j.Work.Body)
	}
	return json.NewEncoder(os.Stdout).Encode(p)
}

// body is the same for every message of a load.
func body(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte('a' + i%26)
	}
	return b
}

// loadSend sends from all workers until the window is over, or Count messages if
// that is set.
func loadSend(ctx context.Context, fresh func() driver, j job) (p point, err error) {
	b := j.Work.body()
	at := &broker{addr: j.Broker, topic: j.Work.Topic, queues: cmp.Or(j.Work.Queues, queues)}
	var before int64
	if j.Work.Op == "txn" { // the topic may have been used before
		if before, err = at.stored(); err != nil {
			return p, err
		}
	}
	ds, err := startSenders(ctx, fresh, j, b)
	if err != nil {
		return p, err
	}
	var l sendLoad
	l.sent.Add(int64(len(ds)))
	l.acked.Add(int64(len(ds)))
	count := l.acked.Load
	var unread error // error from reading the broker's offsets
	stored := func() int64 {
		n, err := at.stored()
		unread = errors.Join(unread, err)
		return n - before
	}
	if j.Work.Op == "oneway" {
		count = stored
	}
	var wg sync.WaitGroup
	for i := range j.Work.Workers {
		// Concurrent requests of a service do not share a context.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel() //revive:disable-line:defer asynchronous sends outlive their worker
		wg.Go(func() { l.work(ctx, ds[i%len(ds)], j.Work, b) })
	}
	if j.Work.Count == 0 {
		time.Sleep(j.Warmup)
		sent, from := l.sent.Load(), take(count(), j.BrokerPID)
		time.Sleep(j.Window)
		to := take(count(), j.BrokerPID)
		p = between(from, to)
		if j.Work.Op == "oneway" {
			p.Calls = float64(l.sent.Load()-sent) / to.at.Sub(from.at).Seconds()
		}
		l.stopped.Store(true)
	}
	wg.Wait()
	p.Total = l.sent.Load()
	if j.Work.Op == "txn" { // the official client discards unsent commits when it stops
		count = stored
	}
	// Wait for pending callbacks, or for one-way messages and commits to arrive at the broker.
	for end := time.Now().Add(20 * time.Second); l.failure.Load() == nil && count() != p.Total; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			l.failed(fmt.Errorf("%d of %d messages have arrived in 20 s", count(), p.Total))
		}
	}
	if e := l.failure.Load(); e != nil {
		return p, fmt.Errorf("after %d messages: %w", l.acked.Load(), *e)
	}
	if unread != nil {
		return p, unread
	}
	for _, d := range ds {
		err = errors.Join(err, d.stop())
	}
	return p, err
}

// startSenders starts the clients of a load, and sends one message with each. The official client
// loses messages if many sends start before it knows the topic, and that is not what is measured.
func startSenders(ctx context.Context, fresh func() driver, j job, b []byte) ([]driver, error) {
	ds := make([]driver, 1)
	if j.Work.OwnClients {
		ds = make([]driver, j.Work.Workers)
	}
	for i := range ds {
		ds[i] = fresh()
		if err := ds[i].startSender(j.NameServer, j.Group, j.Work.Inflight); err != nil {
			return nil, err
		}
		send := ds[i].send
		if j.Work.Op == "txn" {
			send = ds[i].transact
		}
		if err := send(ctx, b); err != nil {
			return nil, fmt.Errorf("first message: %w", err)
		}
	}
	return ds, nil
}

// sendLoad is the shared state of a sender's workers.
type sendLoad struct {
	sent, acked atomic.Int64 // one-way messages are never acked
	stopped     atomic.Bool
	failure     atomic.Pointer[error]
}

func (l *sendLoad) failed(err error) {
	l.failure.CompareAndSwap(nil, &err)
	l.stopped.Store(true)
}

// work runs one worker.
func (l *sendLoad) work(ctx context.Context, d driver, w workload, b []byte) {
	n := int64(max(1, w.Batch))
	acked := func(err error) {
		if err != nil {
			l.failed(err)
			return
		}
		l.acked.Add(n)
	}
	for !l.stopped.Load() {
		if sent := l.sent.Add(n); w.Count > 0 && sent > int64(w.Count) {
			l.sent.Add(-n)
			return
		}
		switch w.Op {
		case "async":
			d.async(ctx, b, acked)
		case "batch":
			acked(d.batch(ctx, b, w.Batch))
		case "txn":
			acked(d.transact(ctx, b))
		case "oneway":
			if err := d.oneway(ctx, b); err != nil {
				l.failed(err)
			}
		default:
			acked(d.send(ctx, b))
		}
	}
}

// loadConsume reads Count messages. The first tenth is the warm-up.
func loadConsume(d driver, j job) (p point, err error) {
	var n atomic.Int64
	total := int64(j.Work.Count)
	warm := total / 10
	started, finished := make(chan sample, 1), make(chan struct{})
	var wrong atomic.Int64
	got := func(b []byte) {
		if len(b) != j.Work.Body {
			wrong.Add(1)
		}
		switch n.Add(1) {
		case warm:
			started <- take(warm, j.BrokerPID) // another goroutine might only run after the last message
		case total:
			close(finished)
		}
	}
	if err := d.startConsumer(j.NameServer, j.Group, j.Work.Workers, got); err != nil {
		return p, err
	}
	limit := time.After(90 * time.Second)
	var from sample
	select {
	case from = <-started:
	case <-limit:
		return p, fmt.Errorf("%d of %d messages in 90 s", n.Load(), total)
	}
	select {
	case <-finished:
	case <-limit:
		return p, fmt.Errorf("%d of %d messages in 90 s", n.Load(), total)
	}
	p = between(from, take(total, j.BrokerPID))
	p.Total = n.Load()
	if wrong.Load() > 0 {
		return p, fmt.Errorf("%d bodies have another length than was sent", wrong.Load())
	}
	return p, d.stop()
}

// A sample contains all counters at one moment.
type sample struct {
	at              time.Time
	count           int64
	cpu, broker     time.Duration
	mallocs, bytes  uint64
	reads, writes   float64
	stolen, machine float64
}

func take(count int64, brokerPID int) sample {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	s := sample{count: count, mallocs: m.Mallocs, bytes: m.TotalAlloc, cpu: ownCPU(), broker: processCPU(brokerPID)}
	s.reads, s.writes = socketCalls()
	s.stolen, s.machine = stolenTime()
	s.at = time.Now()
	return s
}

func between(from, to sample) point {
	n := float64(max(1, to.count-from.count))
	return point{
		Rate:      float64(to.count-from.count) / to.at.Sub(from.at).Seconds(),
		CPU:       float64((to.cpu - from.cpu).Microseconds()) / n,
		BrokerCPU: float64((to.broker - from.broker).Microseconds()) / n,
		Allocs:    float64(to.mallocs-from.mallocs) / n,
		Bytes:     float64(to.bytes-from.bytes) / n,
		Writes:    (to.writes - from.writes) / n,
		Reads:     (to.reads - from.reads) / n,
		Stolen:    100 * (to.stolen - from.stolen) / max(1, to.machine-from.machine),
	}
}
