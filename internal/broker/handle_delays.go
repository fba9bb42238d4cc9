package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Delayed messages: how the broker configures package delay, GET_TIMER_CHECK_POINT (60),
// and what tests with a manual clock need to know. No fields are read.
//
// Answers: 0 with the 56 bytes; 1 without timers.
//
// A delayed or transactional message whose queue has been removed is delivered to a remaining queue.

func (b *core) delayConfig(put func(*store.Message) store.PutResult) delay.Config {
	return delay.Config{Clock: b.clock, Log: b.log, Store: b.store, Put: put}
}

func (b *core) timerConfig() delay.TimerConfig {
	c := &b.cfg
	return delay.TimerConfig{
		Reversal: b.timerReversal(),
		Disabled: c.NoTimers, FS: c.Store.FS, Dir: c.Store.Dir, LogFileSize: c.TimerLogFileSize, Precision: c.TimerPrecision,
		Slots: c.TimerSlots, RollSlots: c.TimerRollSlots, MaxDelay: c.TimerMaxDelay, Elected: c.Election.Enabled,
	}
}

func (b *Broker) handleTimerCheckpoint(r *remoting.Request) {
	checkpoint, ok := b.timers.Checkpoint()
	if !ok {
		r.Reply(wire.RespSystemError, "timer messages are not enabled, timerWheelEnable is false", nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, checkpoint)
}

// errNoDelays is returned when there is no delayed message to wait for.
var errNoDelays = errors.New("the broker is closing and delivers no delayed messages")

// SettleDelays blocks until everything that was stored before the call has been
// processed: delayed messages that are due can be consumed, and popped messages that
// are visible again can be popped, or could not be stored.
func (b *Broker) SettleDelays(ctx context.Context) error {
	if err := b.store.WaitDispatched(ctx); err != nil {
		return err
	}
	if err := b.delays.Settle(ctx); err != nil {
		return err
	}
	if err := b.timers.Settle(ctx); err != nil {
		return err
	}
	return b.pop.Settle(ctx)
}

// Popped counts the messages of a topic that a group has popped and not acknowledged.
type Popped struct {
	Received int64 // invisible since their POP
	Changed  int64 // invisible since a change: they wait for a retry, or their handler has got more time
	Returned int64 // visible again, in the group's retry topics
	Retries  int64 // all messages that those topics have ever had
}

// Unacknowledged returns what a group has popped of a topic. To miss no message, read the offsets of the
// topic before the call.
func (b *Broker) Unacknowledged(ctx context.Context, group, topic string) (p Popped, err error) {
	retries := []string{wire.PopRetryTopic(group, topic), wire.PopRetryTopicV2(group, topic)}
	eachRetryQueue := func(f func(name string, id int32)) {
		for _, name := range retries {
			for _, id := range b.store.Queues(name) {
				f(name, id)
			}
		}
	}
	// In the order in which a message is in these places.
	eachRetryQueue(func(name string, id int32) {
		offset, _ := b.Offset(group, name, id)
		p.Returned -= max(offset, b.store.MinOffset(name, id))
	})
	if err := b.SettleDelays(ctx); err != nil {
		return Popped{}, err
	}
	for q, pending := range b.pop.Unacknowledged(group) {
		if q.Topic == topic || slices.Contains(retries, q.Topic) {
			p.Received += pending.Count - pending.Changed
			p.Changed += pending.Changed
		}
	}
	err = b.store.WaitDispatched(ctx)
	eachRetryQueue(func(name string, id int32) { p.Retries += b.store.MaxOffset(name, id) })
	p.Returned += p.Retries
	return p, err
}

// LiteEnd returns the offset after the last message of a lite topic.
func (b *Broker) LiteEnd(parent, name string) int64 { return b.pop.Lites().Range(parent, name).End }

// DelayedByTopic counts the messages that wait for their delay level, by destination. It reads all of them.
func (b *Broker) DelayedByTopic() map[string]int64 { return b.delays.WaitingByTopic() }

// NextDelayed returns the earliest time at which a delayed message is due, one that
// could not be stored is tried again, or a popped one becomes visible again unless it
// is acknowledged; false if there is none. It is exact after [Broker.SettleDelays], and
// otherwise may miss what has just been sent.
func (b *Broker) NextDelayed() (time.Time, bool) {
	at, ok, _ := b.delays.NextDue()
	if timer, waits, _ := b.timers.NextDue(); waits && (!ok || timer.Before(at)) {
		at, ok = timer, true
	}
	if visible, popped, _ := b.pop.NextVisible(); popped && (!ok || visible.Before(at)) {
		return visible, true
	}
	return at, ok
}

// Delayed returns how many delayed messages have not been delivered.
func (b *Broker) Delayed() int64 { return b.delays.Waiting() + b.timers.Waiting() }

// AwaitDelayed blocks until there is a delayed message, due or not, or a popped one.
func (b *Broker) AwaitDelayed(ctx context.Context) error {
	for {
		_, level, levels := b.delays.NextDue()
		_, timer, timers := b.timers.NextDue()
		_, out, popped := b.pop.NextVisible()
		if level || timer || out {
			return nil
		}
		if levels == nil {
			return errNoDelays
		}
		select {
		case <-levels:
		case <-timers:
		case <-popped:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// delayInfo adds the progress of delay levels and timers to the broker's runtime figures.
func (b *Broker) delayInfo(info map[string]string) {
	info["timerReadBehind"] = strconv.FormatInt(int64(b.timers.Lateness()/time.Second), 10)
	info["timerOffsetBehind"] = strconv.FormatInt(b.timers.Unread(), 10)
	info["timerCongestNum"] = strconv.FormatInt(b.timed.Total(), 10)
	for level, offset := range b.levels.Levels() {
		key := "scheduleMessageOffset_" + strconv.Itoa(int(level))
		info[key] = fmt.Sprintf("%d,%d", offset, b.store.MaxOffset(wire.TopicSchedule, level-1))
	}
}
