package interop

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

const (
	// longestHang is when a call that hangs gives up by itself. It is well past the drain timeout.
	longestHang = 70 * time.Second
	// postponedCalls is how often some messages are postponed.
	postponedCalls = 5
	postponedFor   = 10 * time.Second
)

// handle takes its time, and fails in each way for some messages.
func (m *modelMember) handle(ctx context.Context, msg *rocketmq.MessageView) error {
	g, n := m.group, numberOf(msg.Body)
	call := g.ledger.beginCall(g.name, m.number, msg)
	succeeded := false
	defer func() { g.ledger.endCall(g.name, call, succeeded) }()

	if g.plan.perKey {
		calls := &m.callsOfTenants[n%tenants]
		defer calls.Add(-1)
		if calls.Add(1) > 1 {
			g.Errorf("%s has two calls for the key of message %d", m, n)
		}
	}
	if release := m.holdUntil.Swap(nil); release != nil {
		queues := []rocketmq.Queue{msg.Queue}
		batch, _ := ctx.Value(batchKey{}).([]*rocketmq.MessageView)
		for _, other := range batch { // With BatchWait, they can be of other queues.
			queues = append(queues, other.Queue)
		}
		m.heldQueues.Store(&queues)
		<-*release
	}
	takes := time.Duration(n%4) * 10 * time.Millisecond
	if g.plan.overflows && n%tenants == 0 {
		takes = slowTenantCall
	}
	if g.plan.slowCalls && n%41 == 20 {
		takes = 5 * time.Second
	}
	select {
	case <-time.After(takes):
	case <-ctx.Done():
		g.ledger.cancelCall(call)
		return context.Cause(ctx)
	}
	if err := g.failure(ctx, n); err != nil {
		return err
	}
	succeeded = true
	return nil
}

// The keys for PerKey. With Overflow, the first is slow.
const (
	tenants        = 3
	slowTenantCall = 600 * time.Millisecond
)

func tenantOf(m *rocketmq.MessageView) string { return strconv.Itoa(numberOf(m.Body) % tenants) }

func hangs(n int) bool     { return n%197 == 13 }
func postpones(n int) bool { return n%101 == 9 }
func isGivenUp(n int) bool { return n%37 == 5 }
func panics(n int) bool    { return n%53 == 20 }

// serialWaits returns how long the hangs and postponements of these messages hold up the others. They add up only
// if the cache has room for a single message.
func (g *modelGroup) serialWaits(numbers []int) time.Duration {
	if !g.plan.waits || g.plan.condition != fullCache {
		return 0
	}
	var sum time.Duration
	for _, n := range numbers {
		if hangs(n) {
			sum += longestHang
		}
		if postpones(n) {
			sum += postponedCalls * postponedFor
		}
	}
	return sum
}

// failure returns the error of this call for a message. It may hang first, or panic.
func (g *modelGroup) failure(ctx context.Context, n int) error {
	g.mu.Lock()
	g.attempts[n]++
	attempt := g.attempts[n]
	g.mu.Unlock()
	switch {
	case g.plan.waits && hangs(n) && attempt == 1:
		select {
		case <-time.After(longestHang):
		case <-ctx.Done():
		}
		return errFailed
	case g.plan.waits && postpones(n) && attempt <= postponedCalls:
		return consumer.Postpone(postponedFor, errFailed)
	case n%g.plan.failEvery == 2 && attempt == 1:
		return consumer.RetryAfter(time.Duration(n%5)*200*time.Millisecond, errFailed)
	case isGivenUp(n) && attempt <= 2 && g.givesUp():
		return consumer.DeadLetter(errFailed)
	case n%59 == 7 && attempt <= 2:
		return errFailed
	case panics(n) && attempt == 1 && hasHandlers(g.path):
		if n%2 == 0 {
			return (*nilError)(nil)
		}
		panic(errFailed)
	}
	return nil
}

func hasHandlers(kind *path) bool { return kind != asSimple && kind != asLitePull }

// batchKey is the key of all messages of a call in its context.
type batchKey struct{}

// handleBatch returns the results of a call in each of the ways that a handler has.
func (m *modelMember) handleBatch(ctx context.Context, msgs []*rocketmq.MessageView) error {
	ctx = context.WithValue(ctx, batchKey{}, msgs)
	way := numberOf(msgs[0].Body) % 4
	// An ordered consumer repeats the messages after a failure, so they must not succeed.
	stopsAtFailure := way < 2 || m.group.path.keepsOrder()
	var results consumer.BatchError
	tried := 0
	defer func() { m.group.ledger.failUntried(m.group.name, msgs[tried:]) }()
	for i, msg := range msgs {
		n := numberOf(msg.Body)
		if i > 0 && (hangs(n) || panics(n)) && !m.group.skipFirstAttempt(msg) { // That would take the earlier results with it.
			if stopsAtFailure {
				return consumer.Acked(i, nil)
			}
			break // Messages without an entry have failed.
		}
		tried++
		err := m.handle(ctx, msg)
		results = append(results, err)
		if err == nil || !stopsAtFailure && !panics(n) && !hangs(n) {
			continue
		}
		if i == 0 && (way == 0 || panics(n)) {
			return err // for all messages
		}
		if way < 2 {
			return consumer.Acked(i, err)
		}
		break
	}
	if way == 3 {
		return fmt.Errorf("middleware: %w", results)
	}
	return results
}

// skipFirstAttempt lets a message that has failed in two calls go without its hang or panic, and reports whether it does.
// Otherwise such messages that are retried in one batch would fail each other, with ever longer delays.
func (g *modelGroup) skipFirstAttempt(msg *rocketmq.MessageView) bool {
	if msg.Attempt <= 2 {
		return false
	}
	n := numberOf(msg.Body)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.attempts[n] = max(g.attempts[n], 1)
	return true
}
