package consume

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
)

// A source brings messages into a cache: a pulled [queue], or a [poppedTopic]. To add a kind, implement this, and
// closer and prober if they apply. Its pages need a [dispatch.Origin], and an [ownership] makes it.
type source interface {
	entryOf() *entry
	// run is its goroutine.
	run(ctx context.Context)
	// stop ends receiving and keeps further calls from beginning. drain is the time that handlers have left.
	// A revoked source then releases itself, and calls [core.released]. stop reports whether the source was running.
	stop(why ending, drain time.Duration) bool
	snapshot() snapshot

	// The others are only called in a consumer with handlers.

	// feed returns the one whose calls may be running. It is nil if there has been none, and does not change after stop.
	feed() *dispatch.Feed
	// blockages describes the first unfinished message of each of its queues.
	blockages() (*dispatch.Feed, []dispatch.Blockage)
	// skipped continues after a message that has become a dead letter although its call has not returned.
	skipped(f *dispatch.Feed, m cache.Message)
}

// A closer is a source that makes its last requests by itself.
type closer interface {
	source
	close(ctx context.Context) error
}

// A prober is a source that can ask its brokers for resets.
type prober interface {
	source
	needsProbe() bool
	probe(ctx context.Context)
}

// ending is why a source was stopped.
type ending uint8

const (
	notEnded ending = iota
	revoked         // it releases itself
	closed          // the consumer releases all of its sources together
)

// entry is what all sources have.
type entry struct {
	c       *core
	topic   *topic
	key     rocketmq.Queue // with the public topic name
	stage   stage          // table.mu guards it
	yielded bool           // a rebalance has revoked it, and none has wanted it since; table.mu guards it
	probing atomic.Bool    // a probe is due or on its way, see resets.go
	watched watched
	src     *pop.Source // nil unless it is a [poppedTopic]
	storing *run.Gate   // its failed messages whose copies are queued or in flight; nil unless it is a queue
	// deadLetter, unless it is nil, stores a dead letter in place of the retrier.
	deadLetter func(ctx context.Context, m cache.Message) error
}

func (e *entry) entryOf() *entry { return e }

// isPopped reports whether the source is a [poppedTopic].
func (e *entry) isPopped() bool { return e.src != nil }

// stage is where a source stands with the application. Stages can be combined to select sources.
type stage uint8

const (
	starting  stage = 1 << iota // the listener has not returned yet
	assigned                    // its goroutine runs
	releasing                   // revoked, and not yet left to the next owner
	anyStage  = starting | assigned | releasing
)

// table has the sources of a consumer, at most one for each key.
type table struct {
	mu      sync.Mutex // guards all below, entry.stage and parts of the topics
	sources map[rocketmq.Queue]source
	closing bool // no source may be assigned
}

// sourcesIn returns the sources of a type that are in one of some stages.
func sourcesIn[S source](t *table, stages stage) []S {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]S, 0, len(t.sources))
	for _, s := range t.sources {
		if s, ok := s.(S); ok && s.entryOf().stage&stages != 0 {
			all = append(all, s)
		}
	}
	return all
}

// sources returns the assigned sources.
func (c *core) sources() []source { return sourcesIn[source](&c.table, assigned) }

// sourcesOf returns the assigned sources of a topic.
func (c *core) sourcesOf(t *topic) []source {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(t.sources)), func(s source) bool { return s.entryOf().stage != assigned })
}

// queues returns the assigned queues that are pulled.
func (c *core) queues() []*queue { return sourcesIn[*queue](&c.table, assigned) }

// find returns the source with a key if it is in one of some stages, else nil.
func (t *table) find(key rocketmq.Queue, stages stage) source {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sources[key]; s != nil && s.entryOf().stage&stages != 0 {
		return s
	}
	return nil
}

// add adds a source that is starting. Only a rebalance calls it, for keys that are free.
func (t *table) add(s source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := s.entryOf()
	e.stage = starting
	t.sources[e.key], e.topic.sources[e.key] = s, s
}

func (t *table) remove(s source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := s.entryOf()
	delete(t.sources, e.key)
	delete(e.topic.sources, e.key)
}

func (t *table) isClosing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closing
}

// assign starts the goroutine of a source. If there is no place for it any more, it removes the source
// and returns false.
func (c *core) assign(s source) bool {
	e, t := s.entryOf(), &c.table
	t.mu.Lock()
	ok := !t.closing && !e.topic.removed
	if ok {
		e.stage = assigned
	}
	t.mu.Unlock()
	if !ok {
		t.remove(s)
		return false
	}
	c.group.Go(s.run)
	return true
}

// revoke stops an assigned source, which then releases itself. It returns false if it was stopped before.
func (c *core) revoke(s source) bool {
	if !s.stop(revoked, c.drainTimeout) { // first: what is not assigned must not deliver
		return false
	}
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	s.entryOf().stage = releasing
	return true
}

// released is called by a revoked source when its next owner can have it.
func (c *core) released(s source) {
	c.table.remove(s)
	c.table.mu.Lock()
	yielded := s.entryOf().yielded
	c.table.mu.Unlock()
	if !yielded { // A rebalance for each of many queues would slow the loop down when the group changes next.
		c.rebalanceSoon()
	}
}

// stopAll keeps the consumer from getting further sources and stops those that it has. It returns
// them sorted, and those that are being released. drain is the time that handlers have left.
func (c *core) stopAll(drain time.Duration) (mine, leaving []source) {
	c.table.mu.Lock()
	c.table.closing = true
	c.table.mu.Unlock()
	for _, s := range sourcesIn[source](&c.table, assigned|releasing) {
		if s.stop(closed, drain) {
			mine = append(mine, s)
		} else {
			leaving = append(leaving, s)
		}
	}
	slices.SortFunc(mine, func(a, b source) int { return a.entryOf().key.Compare(b.entryOf().key) })
	return mine, leaving
}

// only returns the sources of a type.
func only[S source](all []source) (some []S) {
	for _, s := range all {
		if s, ok := s.(S); ok {
			some = append(some, s)
		}
	}
	return some
}
