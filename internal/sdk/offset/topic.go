package offset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// StartLimit bounds how long brokers are asked whether the group has started with a topic, and how long
	// another member may take to start it in all queues.
	StartLimit = time.Second
	// checkAgain is the pause between two queries of offsets that others may be committing.
	checkAgain = 100 * time.Millisecond
	// parallelRequests is how many requests about the queues of one topic and broker run at a time.
	parallelRequests = 64
	// backlogRequests is how many requests for the log run at a time, so that they hardly delay the first pulls.
	backlogRequests = 16
)

// A Group is what the topics of a member have in common.
type Group struct {
	rt    *client.Runtime
	name  string // with the namespace
	start rocketmq.Position
	log   *slog.Logger

	logging *semaphore.Weighted // see backlogRequests
	tables  sync.Map            // *run.Rounds[table] by the name of the broker; all topics share these large responses
}

// NewGroup does no I/O. name has the namespace, and start is where a new group begins.
func NewGroup(rt *client.Runtime, name string, start rocketmq.Position, log *slog.Logger) *Group {
	return &Group{rt: rt, name: name, start: start, log: log, logging: semaphore.NewWeighted(backlogRequests)}
}

// TopicConfig describes a topic that a member reads.
type TopicConfig struct {
	Name     string // public: without the namespace
	WireName string
	// ExprType and Expr are the filter of the subscription.
	ExprType, Expr string
	Retry          bool                 // it has the retries or the overflow of the group, so no start position applies
	Route          func() *client.Route // returns the latest one, or nil
	// OnReset, if set, gets the new offset when a pull of this package uses up the announcement of a reset.
	OnReset func(q rocketmq.Queue, next int64)
}

// A Topic is what a member knows about its own start with a topic, and about that of its group. It gathers
// the facts for the rules in start.go. It is safe for concurrent use.
type Topic struct {
	cfg   TopicConfig
	group *Group
	rt    *client.Runtime

	deciding     run.Turn            // one goroutine at a time finds out the age
	requests     *semaphore.Weighted // for requests that all queues make at the same moment
	warnedZero   atomic.Bool
	searchDenied atomic.Bool // the user may not search by time

	mu       sync.Mutex    // guards all below
	since    time.Time     // when the member began with the topic
	first    *client.Route // the first that the member has seen; nil before Open
	late     bool          // that route came some time after since
	age      Age
	starting bool // the group is getting its first offsets
	// stored has the queues in which the group is known to have an offset, although the broker may respond
	// with ZeroOrMissing.
	stored map[rocketmq.Queue]bool
}

// Topic returns a topic with which the member begins now.
func (g *Group) Topic(cfg TopicConfig) *Topic {
	return &Topic{
		cfg: cfg, group: g, rt: g.rt, deciding: run.NewTurn(), requests: semaphore.NewWeighted(parallelRequests),
		since: time.Now(), stored: make(map[rocketmq.Queue]bool),
	}
}

// Begin notes that the member begins with the topic now, and not when the Topic was made.
func (t *Topic) Begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.since = time.Now()
}

// Since returns when the member began with the topic.
func (t *Topic) Since() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.since
}

// Open notes the first route that the member has seen. late says that some time has passed since it began.
// Later calls do nothing.
func (t *Topic) Open(route *client.Route, late bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.first == nil {
		t.first, t.late = route, late
	}
}

// FirstRoute returns the arguments of [Topic.Open]. The route is nil before.
func (t *Topic) FirstRoute() (route *client.Route, late bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.first, t.late
}

// Place returns where the offset of a queue is kept: at the master, or at a replica while no master responds.
// The address is empty if none is known.
func (t *Topic) Place(q rocketmq.Queue) client.Place {
	at := client.Place{Broker: q.Broker, Group: t.group.name, Topic: t.cfg.WireName, ID: int32(q.ID), ExprType: t.cfg.ExprType, Expr: t.cfg.Expr}
	if route := t.cfg.Route(); route != nil {
		at.Broker = route.Host(q.Broker, at.ID)
		at.Addr = t.rt.Reader(route.Brokers[at.Broker])
	}
	if t.cfg.OnReset != nil {
		at.OnReset = func(next int64) { t.cfg.OnReset(q, next) }
	}
	return at
}

// Queue returns the requests about a queue at its [Topic.Place].
func (t *Topic) Queue(q rocketmq.Queue) Queue { return At(t.rt, t.Place(q)) }

func (t *Topic) replicated(q rocketmq.Queue) bool {
	route := t.cfg.Route()
	return route != nil && route.Brokers[route.Host(q.Broker, int32(q.ID))].Replicated()
}

// arrivalOf compares a queue with the first route.
func (t *Topic) arrivalOf(q rocketmq.Queue) Arrival {
	first, late := t.FirstRoute()
	if first == nil {
		return Late
	}
	_, knownBroker := first.Brokers[q.Broker]
	switch known := slices.Contains(first.Readable, client.Queue{Topic: t.cfg.WireName, Broker: q.Broker, ID: int32(q.ID)}); {
	case known && !late:
		return OnTime
	case !known && (knownBroker || first.Static()):
		return Added
	}
	return Late
}

// StartOf returns where the group begins in a queue in which it has no offset. The caller has found out
// the [Topic.Age], unless the arrival is Added.
func (t *Topic) StartOf(q rocketmq.Queue, arrival Arrival) rocketmq.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return startOf(facts{
		configured: t.group.start, memberStarted: t.since, retryTopic: t.cfg.Retry,
		age: t.age, arrival: arrival,
	})
}

// Age finds out, once, when the group has started with the topic.
func (t *Topic) Age(ctx context.Context) (Age, error) {
	return t.decideAge(ctx, func(context.Context) {})
}

// decideAge is Age. If the group has no offset, it calls start before other goroutines learn the result.
func (t *Topic) decideAge(ctx context.Context, start func(context.Context)) (Age, error) {
	if err := t.deciding.TakeContext(ctx); err != nil {
		return unknownAge, err
	}
	defer t.deciding.Release()
	route := t.cfg.Route()
	if route == nil {
		return unknownAge, client.ErrNoAddress
	}
	if age := t.knownAge(); age != unknownAge {
		return age, nil
	}
	var silent groupcheck.SilentBrokers
	found, err := t.anyOffset(ctx, route, &silent)
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return unknownAge, err
	}
	age := Earlier
	if !found {
		age = New
	}
	if !found && t.dependsOnAge() {
		silent.WarnOfNewGroup(t.group.log, t.cfg.Name)
	}
	t.mu.Lock()
	t.age, t.starting = age, !found
	t.mu.Unlock()
	if !found {
		start(ctx)
		t.mu.Lock()
		t.starting = false
		t.mu.Unlock()
	}
	return age, nil
}

// hasDecided reports whether decideAge would return at once.
func (t *Topic) hasDecided() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.age != unknownAge && !t.starting
}

func (t *Topic) knownAge() Age {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.age
}

// AssumeAge sets the age unless it is known. It is for a caller that has found an offset, or keeps the offsets elsewhere.
func (t *Topic) AssumeAge(age Age) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.age == unknownAge {
		t.age = age
	}
}

// anyOffset reports whether the group has an offset in a queue of a route. It adds the brokers that do not respond to silent.
// If it finds none, and a broker that has just responded is too slow or too busy to send its offset table, it fails.
func (t *Topic) anyOffset(ctx context.Context, route *client.Route, silent *groupcheck.SilentBrokers) (bool, error) {
	searching, stop := context.WithCancel(ctx)
	defer stop()
	limited, cancel := context.WithTimeout(searching, max(StartLimit, t.rt.RequestTimeout()/3))
	defer cancel()
	var found atomic.Bool
	var tableErr atomic.Pointer[error]
	t.eachBroker(limited, route, func(ctx context.Context, broker string, queues []rocketmq.Queue) {
		var askedTable atomic.Bool // The table of a broker has all of its queues.
		run.EachLimited(ctx, parallelRequests, queues, func(ctx context.Context, q rocketmq.Queue) error {
			if ctx.Err() != nil {
				return nil
			}
			committed, err := t.Queue(q).Committed(ctx)
			silent.Record(broker, err) // A broker that cannot be asked says nothing about the group.
			stored := committed.State == Stored
			if committed.State == ZeroOrMissing && !askedTable.Swap(true) {
				// The table is large, so it gets the whole timeout of a request.
				if _, err := t.askTable(searching, q); client.BrokerAway(err) || refusedWith(err, rocketmq.Code(wire.RespSystemBusy)) {
					tableErr.Store(&err)
				}
				stored = slices.ContainsFunc(queues, t.isStored)
			}
			if stored {
				found.Store(true)
				stop()
			}
			return nil
		})
	})
	if err := tableErr.Load(); err != nil && !found.Load() {
		return false, fmt.Errorf("stored offsets of topic %q: %w", t.cfg.Name, *err)
	}
	return found.Load(), nil
}

// eachBroker calls f with the readable queues of each broker at the same time, so that none holds up another.
func (t *Topic) eachBroker(ctx context.Context, route *client.Route, f func(ctx context.Context, broker string, queues []rocketmq.Queue)) {
	var brokers []string
	queues := make(map[string][]rocketmq.Queue)
	for _, q := range route.Readable {
		host := route.Host(q.Broker, q.ID)
		if queues[host] == nil {
			brokers = append(brokers, host)
		}
		queues[host] = append(queues[host], rocketmq.Queue{Topic: t.cfg.Name, Broker: q.Broker, ID: int(q.ID)})
	}
	run.EachLimited(ctx, parallelRequests, brokers, func(ctx context.Context, broker string) error {
		f(ctx, broker, queues[broker])
		return nil
	})
}

// askTable reports whether a broker before 5.0 has an offset in a queue, and remembers that of its other queues.
func (t *Topic) askTable(ctx context.Context, q rocketmq.Queue) (bool, error) {
	if t.isStored(q) {
		return true, nil
	}
	queue := t.Queue(q)
	rounds, _ := t.group.tables.LoadOrStore(queue.at.Broker, run.NewRounds[table]())
	offsets, err := rounds.(*run.Rounds[table]).Do(ctx, queue.allCommitted)
	for id := range offsets[t.cfg.WireName] {
		t.noteStored(rocketmq.Queue{Topic: q.Topic, Broker: q.Broker, ID: int(id)})
	}
	return t.isStored(q), err
}

func (t *Topic) isStored(q rocketmq.Queue) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stored[q]
}

func (t *Topic) noteStored(q rocketmq.Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stored[q] = true
}

// largeBacklog is the size from which a new group's backlog is a warning. A few messages are usual in a first deployment, and in tests.
const largeBacklog = 1000

// LogBacklog says how many messages wait in queues that the group reads from their beginning, because it has had no
// offsets there. In an old topic that may be more than its developers expect.
func (t *Topic) LogBacklog(ctx context.Context, queues []rocketmq.Queue) {
	if len(queues) == 0 || t.cfg.Retry || t.group.start.Kind() != rocketmq.PositionEarliest {
		return
	}
	var messages atomic.Int64
	weight := int64(min(len(queues), backlogRequests))
	if t.group.logging.Acquire(ctx, weight) != nil {
		return
	}
	defer t.group.logging.Release(weight)
	errs := run.EachLimited(ctx, backlogRequests, queues, func(ctx context.Context, q rocketmq.Queue) error {
		// A user who may not ask gets no figure. A pull would tell, but with Apache's KV store it also moves the group's POPs.
		end, err := t.Queue(q).End(ctx)
		if err != nil || end <= 0 {
			return err
		}
		first, err := t.Queue(q).FirstInLog(ctx)
		messages.Add(end - max(first, 0))
		return err
	})
	const text = "the group is new to these queues, and reads them from the earliest message"
	switch err := cmp.Or(errs...); {
	case ctx.Err() != nil:
	case err != nil:
		t.group.log.Info(text, "topic", t.cfg.Name, "queues", len(queues), "backlog", "unknown", "err", err)
	case messages.Load() >= largeBacklog:
		t.group.log.Warn(text, "topic", t.cfg.Name, "queues", len(queues), "backlog", messages.Load())
	case messages.Load() > 0:
		t.group.log.Info(text, "topic", t.cfg.Name, "queues", len(queues), "backlog", messages.Load())
	}
}

// Committed returns the group's offset in a queue, as the start position wants a young queue to be treated.
func (t *Topic) Committed(ctx context.Context, q rocketmq.Queue) (Committed, error) {
	kind := t.group.start.Kind()
	exact := !t.cfg.Retry && (kind == rocketmq.PositionStrictLatest || kind == rocketmq.PositionTime || kind == rocketmq.PositionOffset)
	committed, err := t.query(ctx, q, exact)
	if !exact || committed.State != ZeroOrMissing {
		return committed, err
	}
	stored, err := t.askTable(ctx, q)
	switch {
	case err == nil && stored:
		// The offset may have been stored after the first response, whose 0 then meant none.
		committed, err = t.query(ctx, q, exact)
		if committed.State == ZeroOrMissing {
			committed.State = Stored
		}
		return committed, err
	case err == nil:
		committed = Committed{Offset: None}
	case errors.Is(err, context.DeadlineExceeded): // The broker is only slow, so the next attempt can tell.
		return Committed{Offset: None}, fmt.Errorf("stored offset of queue %s: %w", q, err)
	case !t.warnedZero.Swap(true):
		t.group.log.Warn("the broker answers offset 0, which before version 5.0 can also mean that none is stored; the topic is then read from its beginning",
			"queue", q, "start", t.group.start.String(), "err", err)
	}
	return committed, nil
}

func (t *Topic) query(ctx context.Context, q rocketmq.Queue, exact bool) (Committed, error) {
	committed, err := t.Queue(q).committed(ctx, exact)
	if err != nil {
		return committed, fmt.Errorf("stored offset of queue %s: %w", q, err)
	}
	return committed, nil
}
