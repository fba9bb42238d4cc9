package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/selector"
)

// AssignedPull is polled by its application, which also names the queues. It commits offsets in
// the name of a group, but it is not a member of it.
type AssignedPull struct {
	*PollConsumer
	settings Settings

	assignMu sync.Mutex // guards wanted, and changes of the topics
	wanted   map[rocketmq.Queue]wantedQueue
}

// wantedQueue is what decides where a named queue starts if the group has no offset.
type wantedQueue struct {
	since   time.Time // when it was named; zero: before the consumer opened
	missing bool      // the topic did not have it
}

// AssignedPullConfig configures an [AssignedPull].
type AssignedPullConfig struct {
	PollConfig
	Queues   []rocketmq.Queue // until Assign names others
	Settings Settings
}

// NewAssignedPull makes a consumer. It does no I/O and starts nothing.
func NewAssignedPull(cfg AssignedPullConfig) (*AssignedPull, error) {
	a := &AssignedPull{PollConsumer: newPollConsumer(cfg.PollConfig, role{}), settings: cfg.Settings}
	a.delivery, a.ownership = a, &assignedQueues{a.core, a}
	a.openCore = func(ctx context.Context) error {
		if err := a.findTopics(ctx); err != nil {
			return err
		}
		if err := a.check(); err != nil {
			return err
		}
		a.start(run.NewGroup(context.WithoutCancel(ctx)))
		return nil
	}
	a.expected = func(key rocketmq.Queue, _ bool) bool { return a.wants(key) }
	return a, a.Assign(cfg.Queues)
}

// Assign names other queues. Those that are not among them are given up before it returns. New
// ones are started by the next rebalance, which follows at once.
func (a *AssignedPull) Assign(queues []rocketmq.Queue) error {
	wanted := make(map[rocketmq.Queue]wantedQueue, len(queues))
	added := false
	a.assignMu.Lock()
	for _, q := range a.publicKeys(queues) {
		w, known := a.wanted[q]
		if !known && a.opened.Load() {
			w.since = time.Now()
		}
		wanted[q], added = w, added || !known
		if slices.ContainsFunc(a.topics.all(), func(t *topic) bool { return t.name == q.Topic }) {
			continue
		}
		t, err := a.newTopic(q.Topic, selector.Expr{}, a.settings)
		if err == nil {
			err = a.topics.add(t)
		}
		if err != nil {
			a.assignMu.Unlock()
			return err
		}
	}
	a.wanted = wanted
	if added {
		a.rebalancer.noteAdded()
	}
	a.assignMu.Unlock()
	for _, t := range a.topics.all() {
		if a.removeIfUnwanted(t) {
			a.apply(t, nil)
			continue
		}
		var kept []rocketmq.Queue
		for _, q := range a.queues() {
			if q.topic == t && a.wants(q.key) {
				kept = append(kept, q.key)
			}
		}
		a.apply(t, kept)
	}
	a.announce()
	a.rebalanceSoon()
	return nil
}

// removeIfUnwanted removes a topic if none of its queues is wanted, and reports whether it did.
// It decides under the lock because another Assign may have named the topic again.
func (a *AssignedPull) removeIfUnwanted(t *topic) bool {
	a.assignMu.Lock()
	defer a.assignMu.Unlock()
	for q := range a.wanted {
		if q.Topic == t.name {
			return false
		}
	}
	a.removeTopic(t)
	return true
}

func (a *AssignedPull) wants(q rocketmq.Queue) bool {
	a.assignMu.Lock()
	defer a.assignMu.Unlock()
	_, ok := a.wanted[q]
	return ok
}

// wantedOf returns the queues of a topic that are there, and those that are missing.
func (a *AssignedPull) wantedOf(t *topic, readable []rocketmq.Queue) (there, missing []rocketmq.Queue) {
	a.assignMu.Lock()
	defer a.assignMu.Unlock()
	for q := range a.wanted {
		switch {
		case q.Topic != t.name:
		case slices.Contains(readable, q):
			there = append(there, q)
		default:
			missing = append(missing, q)
		}
	}
	return there, missing
}

// noteMissing remembers queues that a running consumer waits for: they are new when they
// appear.
func (a *AssignedPull) noteMissing(queues []rocketmq.Queue) {
	a.assignMu.Lock()
	defer a.assignMu.Unlock()
	for _, q := range queues {
		if w, ok := a.wanted[q]; ok {
			w.missing = true
			a.wanted[q] = w
		}
	}
}

// wantedAs returns what decides where a queue starts if the group has no offset.
func (a *AssignedPull) wantedAs(q rocketmq.Queue) wantedQueue {
	a.assignMu.Lock()
	defer a.assignMu.Unlock()
	return a.wanted[q]
}

// check returns an error for queues that their topics do not have.
func (a *AssignedPull) check() error {
	var errs []error
	for _, t := range a.topics.all() {
		if route := t.firstRoute(); route != nil { // else it was added a moment ago
			_, missing := a.wantedOf(t, t.readable(route))
			errs = append(errs, errMissing(missing))
		}
	}
	return errors.Join(errs...)
}

func errMissing(queues []rocketmq.Queue) error {
	var errs []error
	for _, q := range queues {
		errs = append(errs, fmt.Errorf("%w: the route of the topic has no queue %s to be read", rocketmq.ErrNoQueue, q))
	}
	return errors.Join(errs...)
}

// assigned implements [delivery]. A queue may have been removed by Assign while it was started.
func (a *AssignedPull) assigned(q *queue) {
	a.announce()
	if !a.wants(q.key) {
		a.revoke(q)
	}
}

// assignedQueues is the [ownership] of queues that the application names.
type assignedQueues struct {
	c *core
	a *AssignedPull
}

func (o *assignedQueues) assign(ctx context.Context, t *topic) (*assignment, error) {
	route, err := t.updateRoute(ctx)
	if err != nil {
		return nil, err
	}
	there, missing := o.a.wantedOf(t, t.readable(route))
	held := slices.DeleteFunc(slices.Clone(missing), func(q rocketmq.Queue) bool { return !o.has(q) })
	missing = slices.DeleteFunc(missing, o.has)
	o.a.noteMissing(missing)
	return &assignment{queues: append(there, held...)}, errMissing(missing)
}

// has reports whether a queue is assigned. One that the route does not have any more is kept.
func (o *assignedQueues) has(key rocketmq.Queue) bool {
	return o.c.table.find(key, assigned) != nil
}

func (o *assignedQueues) acquire(ctx context.Context, all []gained) error {
	return o.c.acquireEach(ctx, all, func(ctx context.Context, q newcomer) error {
		attempt, w := q.currentAttempt(), o.a.wantedAs(q.key)
		start, err := q.topic.start.StartAlone(ctx, q.key, w.since, w.missing)
		if err == nil {
			q.isNew = start.New
			q.open(attempt, start)
		}
		return err
	})
}
