package consumer

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// PartHealth is the state of one part of a [Combined].
type PartHealth struct {
	// Name is "group NAME" for a consumer. For another part it is the result of its method String, or its type.
	Name string
	// Runner is the part itself. Consumers and relays have a method Health with their numbers.
	Runner Runner
	// Failed says that its Run has returned an error.
	Failed bool
	// Problem is that error, or why the part cannot do all of its work now, for example because a broker is down, a queue is
	// stuck, or all messages fail. It is nil if the part is healthy. Parts of your own can report one with a method "Problem() error", which must not block.
	Problem error
}

// Health returns the state of all parts, also inside of other Combineds, in their order. It does no I/O.
func (c *Combined) Health() []PartHealth {
	var all []PartHealth
	for _, p := range c.currentParts() {
		if inner, ok := p.Runner.(*Combined); ok {
			all = append(all, inner.Health()...)
			continue
		}
		h := p.health()
		if c.runCtx.Load() == nil {
			h.Problem = errors.New("it has not been started")
		}
		all = append(all, h)
	}
	return all
}

func (p *part) health() PartHealth {
	h := PartHealth{Name: fmt.Sprintf("%T", p.Runner), Runner: p.Runner}
	if named, ok := p.Runner.(fmt.Stringer); ok {
		h.Name = named.String()
	}
	switch r := p.Runner.(type) {
	case interface{ Problem() error }:
		h.Problem = r.Problem()
	case interface{ Health() Health }:
		state := r.Health()
		h.Name = "group " + state.Group
		h.Problem = state.problem()
	}
	if p.waiting.Load() {
		h.Problem = errors.New("it waits until the consumers are ready")
	}
	if result := p.result.Load(); result != nil {
		h.Failed = *result != nil
		h.Problem = cmp.Or(*result, rocketmq.ErrClosed)
	}
	return h
}

// problem returns the first reason why the consumer is not healthy.
func (h Health) problem() error {
	if h.RebalanceError != nil {
		return h.RebalanceError
	}
	if h.Rebalanced.IsZero() {
		return errors.New("it has not got its queues yet")
	}
	var postponed *QueueHealth
	for _, q := range h.Queues {
		if q.Stuck != "" && q.Stuck != rocketmq.StuckPostponed || q.LastError != nil {
			return errors.New(q.String())
		}
		if q.Postponed > 0 && (postponed == nil || q.PostponedSince.Before(postponed.PostponedSince)) {
			postponed = &q
		}
	}
	if postponed != nil {
		return fmt.Errorf("messages of %s are postponed since %s: %w", postponed.Queue.Topic, postponed.PostponedSince.Format(time.RFC3339), postponed.PostponeCause)
	}
	if len(h.Failing) > 0 {
		t := h.Failing[0]
		return fmt.Errorf("all messages of %s have failed since %s: %w", t.Topic, t.Since.Format(time.RFC3339), t.Err)
	}
	return nil
}
