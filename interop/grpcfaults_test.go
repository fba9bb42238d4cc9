//go:build interop

package interop

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/txn"
)

// resumeWithin bounds the time from the return of a server until each sender and consumer works again.
const resumeWithin = 3 * time.Second

// faulty starts a site without columns, whose servers are killed under load. It has one broker, because
// the proxy moves keys to other queues when one of several leaves the route.
func faulty(t *testing.T, s *apacheSite) []*deployment {
	s.startNamesrv(t)
	broker, startBroker := s.broker(t, "broker-a")
	startBroker()
	direct := s.deployment(t, "", s.namesrv)
	proxies := []*apacheProxy{s.proxy(t, direct.admin), s.proxy(t, direct.admin)}
	first, site := proxies[0], t // servers outlive the subtest that starts them again
	first.start(site)
	s.extras = []extra{
		{"proxy", func(t *testing.T) {
			w := startWorkload(t, direct, first.grpc)
			first.running.kill(t)
			first.start(site)
			w.resumes("the proxy is back", w.served(first))
			w.audit()
		}},
		{"broker", func(t *testing.T) {
			w := startWorkload(t, direct, first.grpc)
			broker.broking.kill(t)
			startBroker()
			w.resumes("the broker is back", w.served(first))
			w.audit()
		}},
		{"balancer", func(t *testing.T) {
			proxies[1].start(site)
			w := startWorkload(t, direct, startForwarder(t, first.grpc, proxies[1].grpc).Addr().String())
			for i, p := range proxies {
				w.served(proxies[1-i])
				p.running.kill(t)
				w.resumes(fmt.Sprintf("proxy %d of 2 is killed", i+1), time.Now())
				if p == first {
					p.start(site)
				}
			}
			w.audit()
		}},
	}
	return nil
}

// A workload has senders and consumers with the default settings, each with a client of its own.
type workload struct {
	*trial
	t       *testing.T
	streams []*stream
	workers map[string]*pulse

	sending context.Context
	stop    func()
	senders sync.WaitGroup
}

// A stream is a topic with its sender and its groups.
type stream struct {
	topic, kind string
	next        atomic.Int32
	acked       sync.Map // messages that must arrive, by number
	undone      sync.Map // numbers of those that must not
	inboxes     map[*path]*inbox
}

// A pulse has the times at which a worker has finished something.
type pulse struct {
	mu    sync.Mutex
	beats []time.Time
}

func (p *pulse) beat() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.beats = append(p.beats, time.Now())
}

func (p *pulse) since(t time.Time) []time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	i, _ := slices.BinarySearchFunc(p.beats, t, time.Time.Compare)
	return p.beats[i:]
}

// startWorkload returns once all workers are busy.
func startWorkload(t *testing.T, direct *deployment, addr string) *workload {
	d := direct.through("", grpcPort, addr)
	d.publisher = []rocketmq.Option{rocketmq.WithNameServers(addr), grpcmq.Enable()}
	d.subscriber = d.publisher
	w := &workload{trial: newTrial(t, d), t: t, workers: map[string]*pulse{}}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience) // an audit waits for invisible times
	t.Cleanup(cancel)
	w.ctx = ctx
	w.sending, w.stop = context.WithCancel(ctx)
	plain, keys, transactions := w.stream("NORMAL", asPush, asSimple), w.stream("FIFO", asOrdered), w.stream("TRANSACTION", asPush)
	w.sendPlain(plain)
	w.sendKeyed(keys)
	w.sendTransactions(transactions)
	t.Cleanup(func() { w.stop(); w.senders.Wait() })
	w.busy(time.Now())
	return w
}

func (w *workload) worker(name string) *pulse {
	w.workers[name] = new(pulse)
	return w.workers[name]
}

// stream creates a topic, and starts a group for each path.
func (w *workload) stream(kind string, paths ...*path) *stream {
	s := &stream{topic: w.topic(kind), kind: kind, inboxes: map[*path]*inbox{}}
	for _, w.path = range paths {
		p := w.worker(testName(w.path.name) + " of " + kind)
		s.inboxes[w.path] = &inbox{x: w.trial, fail: func(*rocketmq.MessageView) error { p.beat(); return nil }}
		w.join(s.inboxes[w.path], memberOptions{topic: s.topic, group: s.topic + "-" + testName(w.path.name), persistent: true})
	}
	w.streams = append(w.streams, s)
	return s
}

func (s *stream) message() *rocketmq.Message {
	n := int(s.next.Add(1))
	return numbered(s.topic, n, n+1)[0]
}

// repeat calls f in the background, at a rate that two cores can bear beside the servers.
func (w *workload) repeat(every time.Duration, f func()) {
	w.senders.Go(func() {
		for ; w.sending.Err() == nil; time.Sleep(every) {
			f()
		}
	})
}

func (w *workload) sendPlain(s *stream) {
	p, err := producer.New(w.client(w.d.publisher))
	w.ok(err)
	pulse := w.worker("SendAsync")
	w.repeat(20*time.Millisecond, func() {
		for range 4 {
			m := s.message()
			w.senders.Add(1)
			p.SendAsync(w.ctx, m, func(_ rocketmq.SendResult, err error) {
				defer w.senders.Done()
				if err == nil {
					s.acked.Store(numberOf(m.Body), m)
					pulse.beat()
				}
			})
		}
	})
}

// sendKeyed repeats a send that has failed, as an application does that needs order.
func (w *workload) sendKeyed(s *stream) {
	p, err := producer.New(w.client(w.d.publisher))
	w.ok(err)
	pulse := w.worker("Send with keys")
	for key := range 8 {
		var m *rocketmq.Message
		w.repeat(50*time.Millisecond, func() {
			if m == nil {
				m = s.message()
				m.ShardingKey = fmt.Sprint("key-", key)
			}
			if _, err := p.Send(w.ctx, m); err == nil {
				s.acked.Store(numberOf(m.Body), m)
				pulse.beat()
				m = nil
			}
		})
	}
}

// sendTransactions rolls back every fifth transaction.
func (w *workload) sendTransactions(s *stream) {
	var outcomes sync.Map // by id
	p, err := txn.NewProducer(w.client(w.d.publisher), w.name, func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		if state, ok := outcomes.Load(half.TransactionID); ok {
			return state.(txn.State), nil
		}
		return txn.Unknown, nil
	}, txn.WithTopics(s.topic))
	w.ok(err)
	pulse := w.worker("transactions")
	for range 2 {
		w.repeat(50*time.Millisecond, func() {
			m := s.message()
			n := numberOf(m.Body)
			s.undone.Store(n, nil)
			_, err := p.Send(w.ctx, m, func(_ context.Context, tx txn.Tx) (txn.State, error) {
				state := txn.Rollback
				if n%5 != 0 {
					state = txn.Commit
					s.undone.Delete(n)
					s.acked.Store(n, m)
				}
				outcomes.Store(tx.ID, state)
				return state, nil
			})
			if err == nil {
				pulse.beat()
			}
		})
	}
}

// busy waits until each worker has done a good deal since a time.
func (w *workload) busy(since time.Time) {
	w.t.Helper()
	for name, p := range w.workers {
		w.until(name+" is busy", func() bool { return len(p.since(since)) >= 100 })
	}
}

// served waits until new clients, which have seen no fault, have sent to each topic at a proxy, and returns
// that time. No client can be earlier: a new JVM is slow, and the proxy remembers for 20 s that a topic had no
// broker, and for another 20 s that it had no type.
func (w *workload) served(p *apacheProxy) time.Time {
	began := time.Now()
	var refusal error
	for _, s := range w.streams {
		w.until("the proxy takes messages of "+s.topic, func() bool {
			err := w.sendAnew(p, s)
			refusal = cmp.Or(err, refusal)
			return err == nil
		})
	}
	w.t.Logf("the proxy serves new clients after %.2f s; its last refusal: %v", time.Since(began).Seconds(), refusal)
	return time.Now()
}

func (w *workload) sendAnew(p *apacheProxy, s *stream) error {
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(p.grpc), grpcmq.Only(), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	w.ok(err)
	defer func() { w.ok(cl.Close(send.WithoutChecks(w.ctx))) }()
	m, once := s.message(), []producer.Option{producer.WithTimeout(time.Second), producer.WithAttemptTimeout(time.Second)}
	if s.kind == "TRANSACTION" {
		undecided := func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil }
		sender, err := txn.NewProducer(cl, w.name, undecided, txn.WithProducer(once...))
		w.ok(err)
		_, err = sender.Send(w.ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
		return err
	}
	if s.kind == "FIFO" {
		m.ShardingKey = string(m.Body)
	}
	sender, err := producer.New(cl, once...)
	w.ok(err)
	_, err = sender.Send(w.ctx, m)
	return err
}

// resumes checks and prints how long after an event each worker has finished something.
func (w *workload) resumes(event string, at time.Time) {
	w.t.Helper()
	w.busy(at)
	var times []string
	for _, name := range slices.Sorted(maps.Keys(w.workers)) {
		// Something may have been on its way at the event, so a long pause after it counts, too.
		beats := w.workers[name].since(at)[:100]
		resumed := beats[0].Sub(at)
		for i, beat := range beats[1:] {
			if beat.Sub(beats[i]) > time.Second {
				resumed = beat.Sub(at)
			}
		}
		assert.Less(w.t, resumed, resumeWithin, "%s after %s", name, event)
		times = append(times, fmt.Sprintf("%s %.2f s", name, resumed.Seconds()))
	}
	pairing("our client over gRPC", event, "work goes on: %s", strings.Join(times, ", "))
}

// audit stops the senders, and checks that each group gets all that was acknowledged, and nothing that was undone.
func (w *workload) audit() {
	w.stop()
	w.senders.Wait()
	stopped := time.Now()
	for _, s := range w.streams {
		var want []*rocketmq.Message
		for _, m := range s.acked.Range {
			want = append(want, m.(*rocketmq.Message))
		}
		for on, in := range s.inboxes {
			in.await(want...)
			for _, m := range in.all() {
				_, undone := s.undone.Load(numberOf(m.Body))
				require.False(w.t, undone, "message %s was not committed", m.Body)
			}
			if on == asOrdered {
				in.requireOrder()
			}
			w.t.Logf("%s of %s: acknowledged %d, duplicates %d, complete within %v of the last send",
				on.name, s.topic, len(want), len(in.all())-len(in.labels()), time.Since(stopped).Round(time.Second/10))
		}
	}
}
