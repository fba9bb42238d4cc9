package consume

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// rebalancer is the state of the rebalance loop.
//
// A consumer is ready after a complete rebalance that began when it had all of its topics and
// queues. ready is closed then, and replaced when the application adds more.
type rebalancer struct {
	kick     chan struct{}       // one slot
	rejected chan error          // one slot, see rejected.go
	members  *client.MemberQuery // of the current rebalance; the loop replaces it before each

	mu     sync.Mutex // guards all below
	last   time.Time  // when the last complete rebalance ended
	failed error      // why there was none since
	ready  chan struct{}
	added  bool // topics or queues were added since the last rebalance began
	putOff bool // the current rebalance has left queues to the next
}

// rebalanceSoon wakes the loop. It never blocks.
func (c *core) rebalanceSoon() { run.Kick(c.rebalancer.kick) }

// isDue reports whether something has asked for another rebalance since the current one began.
func (r *rebalancer) isDue() bool { return len(r.kick) > 0 }

// rebalanceLoop divides the queues anew every 20 s, when members or routes change, and
// soon after a failure.
func (c *core) rebalanceLoop(ctx context.Context) {
	stopReporting := c.cfg.Runtime.AddReporter(c)
	defer stopReporting()
	r := &c.rebalancer
	timer := time.NewTimer(0)
	defer timer.Stop()
	pacer := retry.Pacer{Min: rebalancePause, Max: rebalancePauseMax}
	failures, warned := 0, false
	var failingSince time.Time
	inOutage := false          // at the last failure
	for !c.table.isClosing() { // it would revoke queues whose last commit waits for their broker
		if added := r.takeAdded(); c.member != nil {
			if err := c.updateMembership(ctx, added); err != nil && !errors.Is(err, rocketmq.ErrClosed) && ctx.Err() == nil {
				c.log.Log(ctx, c.cfg.Runtime.LevelOf(err), "not all brokers know that the subscriptions have changed", "err", err)
			}
		}
		began := time.Now()
		again, err := c.rebalance(ctx)
		if ctx.Err() != nil || c.table.isClosing() {
			return // an error may only mean that this member has left
		}
		if c.member != nil {
			c.noticeProxy(ctx)
		}
		if err != nil || c.offsetsInitialized() {
			r.noteResult(err)
		}
		c.learnFilters(ctx)
		next := rebalanceEvery
		if again > 0 {
			next = min(next, again)
		}
		pause := pacer.Pause(began, err != nil)
		if err != nil {
			c.noteRejection(err)
			if failures == 0 || inOutage { // a broker that has just returned does not list its members yet
				failingSince = began
			}
			inOutage = c.cfg.Runtime.LevelOf(err) < slog.LevelWarn
			next = min(next, rebalanceRetry.Delay(failures/rebalanceRetries))
			failures++
			last, _ := c.LastRebalance()
			if endsRun := last.IsZero() && errors.Is(err, rocketmq.ErrUnsupported); !endsRun && c.worthWarning(err, time.Since(failingSince)) {
				warned = true
				c.log.Warn("rebalance incomplete, trying again", "in", next, "err", err)
			}
		} else {
			if warned {
				c.log.Info("rebalance is complete again", "after", time.Since(failingSince))
			}
			failures, warned = 0, false
			if c.membership.listed {
				c.member.Look(c.group)
			}
		}
		pause = min(pause, next)
		clock.Sleep(ctx, clock.Real(), pause)
		timer.Reset(next - pause)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-r.kick:
		}
	}
}

func (r *rebalancer) noteResult(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed = err; err != nil {
		return
	}
	r.last = time.Now()
	select {
	case <-r.rejected: // nobody has asked for it
	default:
	}
	if !r.added && !r.putOff && !run.IsClosed(r.ready) {
		close(r.ready)
	}
}

// LastRebalance returns when the last complete rebalance ended, and why there was none since.
func (c *core) LastRebalance() (last time.Time, err error) {
	r := &c.rebalancer
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last, r.failed
}

// readiness returns a channel that is closed when the consumer is ready.
func (r *rebalancer) readiness() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ready
}

// noteAdded is called after the application has added a topic or a queue.
func (r *rebalancer) noteAdded() {
	r.mu.Lock()
	r.added = true
	if run.IsClosed(r.ready) {
		r.ready = make(chan struct{})
	}
	r.mu.Unlock()
	run.Kick(r.kick)
}

// notePutOff is called by a rebalance that leaves queues to the next, although nothing has failed.
func (r *rebalancer) notePutOff() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.putOff = true
	run.Kick(r.kick)
}

// takeAdded reports whether something was added since the last call. A rebalance must follow.
func (r *rebalancer) takeAdded() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	added := r.added
	r.added, r.putOff = false, false
	return added
}
