package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// groupSize is the number of members of the group.
const groupSize = 2

// group has the consumers of a run.
type group struct {
	*load
	name    string
	members []*member
}

// member is one consumer with its own client, as if it ran in another process.
type member struct {
	client *rocketmq.Client
	push   *consumer.Push // nil: not running yet; so are the fields below
	cancel context.CancelFunc
	ended  chan struct{} // closed when Run has returned
	err    error         // of Run; valid once ended is closed
}

// start starts the members one after the other, and waits until the first message was
// consumed and the queues are divided. Queues that move later could cause duplicates.
func (g *group) start(ctx context.Context) error {
	for range groupSize {
		cl, err := rocketmq.NewClient(g.opts...)
		if err != nil {
			return err
		}
		m := &member{client: cl}
		g.members = append(g.members, m)
		if err := g.join(ctx, m); err != nil {
			return err
		}
		if err := g.wait(ctx, g.first.done, "the first message"); err != nil {
			return err
		}
	}
	return g.balance(ctx)
}

// join starts a member and waits until it has its queues. It tries again if name
// servers do not know the new topic yet.
func (g *group) join(ctx context.Context, m *member) error {
	limit := time.Now().Add(g.patience)
	for {
		if err := g.run(ctx, m); err != nil {
			return err
		}
		limited, cancel := context.WithDeadline(ctx, limit)
		err := m.push.Ready(limited)
		cancel()
		if err == nil {
			return nil
		}
		if !errors.Is(err, rocketmq.ErrTopicNotFound) || time.Now().After(limit) {
			return fmt.Errorf("the consumer got no queues within %s: %w", g.patience, err)
		}
		<-m.ended
		m.err = nil
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// run starts the member's consumer.
func (g *group) run(ctx context.Context, m *member) error {
	c, err := consumer.NewPush(m.client, g.name, consumer.Subscribe(g.topic, selector.All(), g.handler(), consumer.Batch(32)))
	if err != nil {
		return err
	}
	ctx, m.cancel = context.WithCancel(ctx)
	ended := make(chan struct{})
	m.push, m.ended = c, ended
	go func() {
		defer close(ended)
		m.err = c.Run(ctx)
	}()
	return nil
}

// stop stops all members, which commit their offsets.
func (g *group) stop(ctx context.Context) error {
	var errs []error
	for _, m := range g.members {
		if m.push != nil {
			m.cancel()
		}
	}
	for _, m := range g.members {
		if m.push != nil {
			<-m.ended
			errs = append(errs, m.err)
		}
		errs = append(errs, m.client.Close(ctx))
	}
	return errors.Join(errs...)
}

// handler checks and counts messages. It never returns an error, because a retry would
// not repair a changed message.
func (g *group) handler() consumer.Handler {
	scratch := sync.Pool{New: func() any { return new([]byte) }}
	return consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
		buf := scratch.Get().(*[]byte)
		defer scratch.Put(buf)
		for _, m := range msgs {
			var seq int
			var err error
			seq, *buf, err = checkBody(*buf, m.Body, g.id, g.n, g.size)
			switch {
			case err == nil:
				g.tally.received(seq)
			case errors.Is(err, errAltered):
				g.tally.altered.Add(1)
			case len(m.Body) >= 8 && binary.BigEndian.Uint64(m.Body) == g.probe:
				g.first.now()
			}
		}
		return nil
	})
}

// wait waits for an event for as long as the patience lasts.
func (g *group) wait(ctx context.Context, event <-chan struct{}, what string) error {
	select {
	case <-event:
		return nil
	case <-time.After(g.patience):
		return fmt.Errorf("no %s within %s", what, g.patience)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// balance waits until exactly one member reads each queue.
func (g *group) balance(ctx context.Context) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(g.patience)
	for !g.balanced() {
		select {
		case <-tick.C:
		case <-limit:
			return fmt.Errorf("the queues are not divided after %s", g.patience)
		case <-g.members[0].ended:
			return fmt.Errorf("consumer: %w", g.members[0].err)
		case <-g.members[1].ended:
			return fmt.Errorf("consumer: %w", g.members[1].err)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (g *group) balanced() bool {
	owned, busy := map[rocketmq.Queue]bool{}, 0
	for _, m := range g.members {
		has := 0
		for _, q := range m.push.Health().Queues {
			if q.Queue.Topic != g.topic || q.Queue.ID < 0 {
				continue // the group's retry topic, or all queues of a broker, which members share over gRPC
			}
			if owned[q.Queue] || q.State == consumer.StateTakingOver {
				return false
			}
			owned[q.Queue] = true
			has++
		}
		busy += min(has, 1)
	}
	return busy == min(len(owned), len(g.members)) // with one queue, only one member is busy
}
