package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

const (
	liteNames = 1000
	liteRate  = 250 // messages per second, which Java's client and the proxy sustain on two cores
	liteDepth = 5   // messages per name in the comparison of sizes
)

// liteClients are the candidates of a round: Java's client, and ours with each protocol.
var liteClients = []string{"java", viaRemoting, viaGRPC}

var (
	byP50        = metric{"ms median", func(p point) float64 { return p.P50 }, false}
	byGoroutines = metric{"goroutines", func(p point) float64 { return p.Goroutines }, false}
	byHeap       = metric{"MiB of heap", func(p point) float64 { return p.Heap }, false}
	byWholeCPU   = metric{"ms client CPU", func(p point) float64 { return p.WholeCPU }, false}
)

// liteWorkload returns one with a parent topic of its own. Without a rate, its messages are stored beforehand.
func liteWorkload(name string, names, count, rate int, goals ...goal) workload {
	return workload{Name: name, Op: "lite", Topic: fmt.Sprint(name, "-", names), Queues: 4, Body: 256, Workers: 32,
		Keys: names, Count: count, Rate: rate, goals: goals, Text: fmt.Sprint(count, " messages in ", names, " lite topics")}
}

// liteTopics compares consumers of lite topics at Apache's broker, and then ours with itself for more names.
func liteTopics(ctx context.Context, s settings) error {
	if s.java.interop == "" {
		return errors.New("-interop DIR is required; use make bench-lite")
	}
	res, err := newResult(s, "lite", fmt.Sprintf("`LitePushConsumer` of rocketmq-client-java %s, at Apache RocketMQ %s with its proxy "+
		"in cluster mode, heaps %s; the JVMs warmed up for at least %v", apache.GRPCClientVersion, proxyVersion, s.java.heap, s.java.warm))
	if err != nil {
		return err
	}
	// Each name has a file, of 6 MB by default.
	s.java.conf = "enableLmq=true\nenableMultiDispatch=true\nmappedFileSizeConsumeQueue=20000\nwaitTimeMillsInSendQueue=10000\n" + s.java.conf
	b, _, err := launchJava(ctx, s, proxyVersion, "ASYNC_FLUSH")
	if err != nil {
		return err
	}
	defer b.stop()
	if err := b.launchProxy(ctx, s.java); err != nil {
		return err
	}
	java, err := startGRPCLoad(ctx, s, b.dir)
	if err != nil {
		return err
	}
	defer java.stop()
	if res.Reports, err = (liteBench{s, b, java}).run(ctx); err != nil {
		return err
	}
	return res.finish(s)
}

type liteBench struct {
	s      settings
	broker *broker
	java   *javaLoad
}

func (l liteBench) run(ctx context.Context) (reports []report, err error) {
	ws := slices.DeleteFunc([]workload{
		liteWorkload("latency", liteNames, int(liteRate*(l.s.warmup+l.s.window).Seconds()), liteRate, goal{metric: byP50, bound: 1}, goal{metric: byP99}),
		liteWorkload("backlog", liteNames, l.s.preload, 0, faster(2)...),
	}, func(w workload) bool { return !selected(w.Name, l.s.only) })
	if err := l.warm(ctx, ws); err != nil {
		return nil, err
	}
	for _, w := range ws {
		r, err := alternate(l.s, w, liteClients, func(i, _ int) (point, error) { return l.measure(ctx, w, liteClients[i]) })
		if err != nil {
			return nil, err
		}
		reports = append(reports, r.pair(w.Name+"/"+viaRemoting, 0, 1), r.pair(w.Name+"/"+viaGRPC, 0, 2))
	}
	if !selected("names", l.s.only) {
		return reports, nil
	}
	sizes := []int{liteNames / 10, liteNames, liteNames * 10}
	// The pool of handlers grows with the load, up to its limit. A goroutine per name would give a ratio near 10.
	scale := workload{Name: "names", Text: "our consumer reads the same backlog in each name",
		goals: []goal{{metric: byGoroutines, bound: 2}, {metric: byHeap, bound: 10}, {metric: byWholeCPU, bound: 10}}}
	r, err := alternate(l.s, scale, []string{"100", "1k", "10k"}, func(i, _ int) (point, error) {
		return l.measure(ctx, liteWorkload(scale.Name, sizes[i], sizes[i]*liteDepth, 0), viaRemoting)
	})
	return append(reports, r.pair("names/1k-vs-100", 0, 1), r.pair("names/10k-vs-1k", 1, 2)), err
}

// pair returns the comparison of two candidates.
func (r report) pair(name string, other, ours int) report {
	r.Workload, r.Rounds = name, slices.Clone(r.Rounds)
	for i, rd := range r.Rounds {
		r.Rounds[i].Points = []point{rd.Points[other], rd.Points[ours]}
	}
	return r
}

// warm lets the JVMs compile. Java's client uses all three, so ours takes part only once.
func (l liteBench) warm(ctx context.Context, ws []workload) error {
	for begin, clients := time.Now(), liteClients; len(ws) > 0 && time.Since(begin) < l.s.java.warm; clients = clients[:1] {
		for _, w := range slices.Backward(ws) {
			for _, client := range clients {
				p, err := l.measure(ctx, w, client)
				if p.Client = client; ctx.Err() != nil {
					return ctx.Err()
				} else if err != nil { // a cold JVM may miss default timeouts
					fmt.Printf("warming up with %s, %s: %v\n", w.Name, client, err)
				} else {
					fmt.Printf("warming up with %s: %s\n", w.Name, p)
				}
			}
		}
	}
	return nil
}

// measure runs a consumer in a new group. This process is the sender.
func (l liteBench) measure(ctx context.Context, w workload, client string) (p point, err error) {
	b := *l.broker
	b.topic, b.queues, b.topicType = w.Topic, w.Queues, "LITE"
	j := newJob(l.s, &b, w, "ours", 0)
	j.Group = "bench_" + unique()
	if err := b.prepareLite(ctx, j); err != nil {
		return p, err
	}
	ready, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return p, err
	}
	j.Ready = ready.Addr().String()
	sent := make(chan error, 1)
	go func(j job) {
		conn, err := ready.Accept()
		if err != nil { // the consumer has failed
			sent <- nil
			return
		}
		if err = conn.Close(); err == nil && w.Rate > 0 {
			err = sendLite(ctx, j)
		}
		sent <- err
	}(j)
	if client != viaRemoting {
		j.NameServer, j.Work.Via = b.proxy.GRPC, viaGRPC
	}
	if client == "java" {
		p, err = l.java.run(j)
	} else {
		p, err = runJob(ctx, l.s, &b, j)
	}
	return p, errors.Join(err, ready.Close(), <-sent)
}

// prepareLite creates the parent and the group of a job, and stores its backlog once.
func (b *broker) prepareLite(ctx context.Context, j job) error {
	const updateAndCreateGroup = 200
	if err := b.createTopic(); err != nil {
		return err
	}
	// Java keeps the order only in a FIFO group, and waits 10 to 20 s for news that exceed the count of events.
	if _, _, err := callBody(b.addr, updateAndCreateGroup, nil, fmt.Appendf(nil, `{"groupName":%q,"consumeMessageOrderly":true,"retryMaxTimes":1000000000,"attributes":
		{"+lite.bind.topic":%q,"+lite.sub.client.quota":"20000","+lite.sub.client.max.event.cnt":"20000"}}`, j.Group, b.topic)); err != nil {
		return err
	}
	have, err := b.stored()
	if err != nil || have > 0 || j.Work.Rate > 0 {
		return err
	}
	err = sendLite(ctx, j)
	for ; err == nil && have < int64(j.Work.Count); time.Sleep(10 * time.Millisecond) { // the broker indexes in the background
		have, err = b.stored()
	}
	if have > int64(j.Work.Count) {
		return fmt.Errorf("the broker has stored %d messages for %d; sends have timed out", have, j.Work.Count)
	}
	return err
}

// sendLite sends the messages of a job, at its rate if it has one.
func sendLite(ctx context.Context, j job) error {
	d := &ours{w: j.Work}
	const inflight = 256 // with more, sends time out while the broker creates the files of new names
	if err := d.startSender(j.NameServer, j.Group, inflight); err != nil {
		return err
	}
	if j.Work.Rate == 0 {
		return errors.Join(storeKeyed(ctx, d), d.stop())
	}
	var l sendLoad
	j.Work.Workers = 1 // keeps the order
	err := pace(j, int64(j.Work.Count), func() func(time.Time) error {
		return func(time.Time) error {
			d.async(ctx, nil, func(err error) {
				if err != nil {
					l.failed(err)
				}
			})
			return nil
		}
	}, func(int64) {})
	if err = errors.Join(err, d.stop()); l.failure.Load() != nil {
		return *l.failure.Load()
	}
	return err
}

// loadLite consumes all messages of a job, as ProxyLoad.java does. Handlers wait until all names are followed,
// which takes Java a call for each. The first and the last tenth are outside the window.
func loadLite(ctx context.Context, j job) (p point, err error) {
	var (
		w, d            = j.Work, &ours{w: j.Work}
		order, total    = newKeyOrder(w.Keys), int64(w.Count)
		begun, finished = make(chan struct{}), make(chan struct{})
		marks           = make(chan sample, 2)
		handled         atomic.Int64
		mu              sync.Mutex
		took            []time.Duration
		start, warm     = ownCPU(), uint64(float64(w.Rate) * j.Warmup.Seconds())
	)
	got := order.around(0, func(b []byte) {
		if w.Rate > 0 && binary.BigEndian.Uint64(b) >= warm {
			lasted := time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(b[8:]))))
			mu.Lock()
			took = append(took, lasted)
			mu.Unlock()
		}
		switch n := handled.Add(1); n {
		case total / 10, total - total/10:
			marks <- take(n, j.BrokerPID)
		case total:
			close(finished)
		}
	})
	if err := d.connect(j.NameServer); err != nil {
		return p, err
	}
	if err := followNames(ctx, d, j.Group, func(b []byte) { <-begun; got(b) }); err != nil {
		return p, err
	}
	ready, err := net.Dial("tcp", j.Ready)
	if err != nil {
		return p, err
	}
	defer ready.Close()
	close(begun)
	select {
	case <-finished:
	case <-time.After(time.Minute + j.Window):
		return p, fmt.Errorf("only %d of %d messages have come", handled.Load(), total)
	}
	from, to, ended := <-marks, <-marks, time.Now()
	p = between(from, to)
	p.Total, p.Goroutines = total, float64(runtime.NumGoroutine())
	p.WholeCPU = float64((ownCPU() - start).Microseconds()) / 1000
	runtime.GC() //revive:disable-line:call-to-gc only live memory counts
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	p.Heap = float64(m.HeapAlloc) / (1 << 20)
	err = d.stop()
	// Unlike Java's, our handlers can be ahead of the acknowledgements. Closing waits for those.
	p.Rate = float64(to.count-from.count) / (to.at.Sub(from.at) + time.Since(ended)).Seconds()
	if slices.Sort(took); took != nil {
		p.P50, p.P99 = percentile(took, 50), percentile(took, 99)
	}
	return p, errors.Join(err, order.err())
}
