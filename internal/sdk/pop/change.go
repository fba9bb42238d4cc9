package pop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// To change the invisible time, a broker writes a new checkpoint and acknowledges the old one. At Apache's
// brokers both can have the same key. After such a collision the message never comes again.
//
// So a change waits if it could arrive in the millisecond of a collision. It may be delayed, or the
// broker's clock may be coarse, so the handles before and after are compared, too. Another change
// restores the message, because brokers do not check that a handle is still valid.
const (
	// collisionMargin lets the broker's clock move on.
	collisionMargin = 2 * time.Millisecond
	// collisionWait is how long a change waits at most.
	collisionWait = 100 * time.Millisecond
	// restoreLimit is how long it is tried to restore a message.
	restoreLimit = time.Minute
)

var restoreDelays = retry.Policy{Min: collisionMargin, Max: 250 * time.Millisecond}

// sameStart reports a collision in the default store, whose key is the first offset and the time of the
// POP. The new checkpoint replaces the old one, also for its other messages.
func sameStart(a, b *wire.PopHandle) bool {
	return a.Retry == b.Retry && a.QueueID == b.QueueID && a.Start == b.Start && a.PopTime == b.PopTime
}

// sameReturn reports a collision in the KV store, whose key is the time of return.
func sameReturn(a, b *wire.PopHandle) bool {
	return a.PopTime+a.InvisibleMillis == b.PopTime+b.InvisibleMillis
}

// Extend sets how long the message stays invisible from now on. This changes the
// handle.
func (d *Delivery) Extend(ctx context.Context, invisible time.Duration) error {
	return d.change(ctx, wire.AckRequest{InvisibleMillis: max(invisible.Milliseconds(), 1)})
}

// GiveBack makes the message visible now. That counts as an attempt, except since 5.5 for messages that are not ordered.
func (d *Delivery) GiveBack(ctx context.Context) error {
	if d.IsLast() {
		d.c.log.Warn("giving back a message that has no attempt left, so the proxy may make it a dead letter; raise the group's retryMaxTimes", "message", d.MessageView)
	}
	var pause time.Duration
	// The member's own polls could get it again, each at the cost of another attempt.
	if d.c.traits.pollsOutliveMember && (d.c.ordered || d.deliveriesLeft() == 1) {
		pause = d.c.pollsLeft(d.topic, d.Queue.Broker)
	}
	return d.change(ctx, wire.AckRequest{InvisibleMillis: max(pause.Milliseconds(), 1), Suspend: true})
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func (d *Delivery) change(ctx context.Context, req wire.AckRequest) error {
	done, err := d.acquire(ctx)
	switch {
	case err != nil:
		return err
	case done:
		return d.expired(errors.New("it was acknowledged"))
	case d.item != nil:
		defer d.release(false)
		return d.extendItem(millis(req.InvisibleMillis))
	}
	return d.changeAndRelease(ctx, req)
}

// changeAndRelease changes the time and releases the handle, which the caller has acquired. A restoration
// keeps the handle, and goes on if the caller stops waiting.
func (d *Delivery) changeAndRelease(ctx context.Context, req wire.AckRequest) error {
	old := d.handle
	collided, err := d.changeOnce(ctx, req)
	if !collided {
		d.release(false)
		return err
	}
	waiting, cancel := d.c.cfg.Runtime.Limited(ctx)
	defer cancel()
	result := make(chan error, 1)
	restore := func(ctx context.Context) {
		err := d.restore(ctx, &old, req)
		d.release(false)
		result <- err
	}
	started := false
	if d.c.calls.Enter() { // Close is not waiting for the tasks yet
		started = d.c.tasks.Go(restore)
		d.c.calls.Leave()
	}
	if !started {
		restore(waiting)
	}
	if err != nil {
		return err
	}
	select {
	case err = <-result:
		return err
	case <-waiting.Done():
		return fmt.Errorf("the change of the invisible time has to be repeated: %w", context.Cause(waiting))
	}
}

// changeOnce sends one change. collided says that it has acknowledged the message, or with an error that it may have.
func (d *Delivery) changeOnce(ctx context.Context, req wire.AckRequest) (collided bool, err error) {
	checkpoint, invisible := d.handle.ReviveQueue != wire.PopOrderQueue, millis(req.InvisibleMillis)
	// A change that arrives between these times may keep the time of return.
	from, to := d.Deadline().Add(-invisible), d.confirmed.Add(millis(d.handle.InvisibleMillis)-invisible)
	if checkpoint && d.handle.Start == d.handle.Offset {
		d.waitPast(ctx, d.confirmed)
	}
	if checkpoint {
		d.waitPast(ctx, to)
	}
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	sent := time.Now()
	err = d.request(ctx, func() (err error) {
		collided, err = d.sendChange(ctx, req)
		return err
	})
	if err == nil {
		return collided, nil
	}
	_, refused := errors.AsType[*rocketmq.BrokerError](err)
	unanswered := !refused && !errors.Is(err, rocketmq.ErrHandle)
	return checkpoint && unanswered && !to.Before(sent) && from.Sub(sent) <= max(time.Since(sent), d.c.cfg.Runtime.RequestTimeout()), err
}

// waitPast waits until a time has clearly passed, if that is soon and the handle lasts.
func (d *Delivery) waitPast(ctx context.Context, t time.Time) {
	t = t.Add(collisionMargin)
	if wait := time.Until(t); wait > 0 && wait <= collisionWait && t.Before(d.Deadline()) {
		clock.Sleep(ctx, clock.Real(), wait)
	}
}

// sendChange makes one request, and takes the new handle from its answer.
func (d *Delivery) sendChange(ctx context.Context, req wire.AckRequest) (collided bool, err error) {
	sent, old := time.Now(), d.handle
	receipt, err := d.c.transport.changeInvisible(ctx, d, req)
	if err != nil {
		return false, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now := receipt.Pop
	d.handle, d.proxyHandle = now, receipt.Handle
	d.deadline, d.confirmed = sent.Add(millis(req.InvisibleMillis)), time.Now() // for ordered messages, the time in the answer counts from the POP
	return now.ReviveQueue != wire.PopOrderQueue && (sameStart(&old, &now) || sameReturn(&old, &now)), nil
}

// restore repeats a change until it does not collide. old is the handle before the first one. The deadline
// does not apply, because without a checkpoint the message does not return by itself.
func (d *Delivery) restore(ctx context.Context, old *wire.PopHandle, req wire.AckRequest) (err error) {
	ctx, cancel := context.WithTimeout(ctx, restoreLimit)
	defer cancel()
	if old.Start == old.Offset && sameStart(old, &d.handle) {
		d.restoreOthers(ctx, old)
	}
	for n := 0; clock.Sleep(ctx, clock.Real(), restoreDelays.Delay(n)); n++ {
		var collided bool
		if collided, err = d.sendChange(ctx, req); err == nil && !collided {
			return nil
		}
		if client.MasterGone(err) {
			d.c.cfg.Runtime.RefreshRoute(d.topic.wireName)
		}
		if err != nil && (!rocketmq.IsRetryable(err) || d.c.ended(ctx, nil) != nil) {
			break
		}
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	d.c.log.Error("the broker may have taken a change of the invisible time as an acknowledgement, and may not deliver the message again",
		"message", d.MessageView, "err", err)
	return err
}

// restoreOthers gives new checkpoints to the other messages of one that was replaced.
func (d *Delivery) restoreOthers(ctx context.Context, replaced *wire.PopHandle) {
	for i := range d.response.all {
		other := &d.response.all[i]
		if other.item != nil {
			other = &other.item.whole
		}
		other.mu.Lock()
		affected := other != d && sameStart(&other.handle, replaced)
		other.mu.Unlock()
		if !affected {
			continue
		}
		done, err := other.acquire(ctx)
		switch {
		case done:
		case err != nil:
		case sameStart(&other.handle, replaced):
			err = other.changeAndRelease(ctx, wire.AckRequest{InvisibleMillis: max(time.Until(other.Deadline()).Milliseconds(), 1)})
		default:
			other.release(false)
		}
		if err != nil {
			d.c.log.Error("the broker may have lost the checkpoint of a message, and may not deliver it again", "message", other.MessageView, "err", err)
		}
	}
}
