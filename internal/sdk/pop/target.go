package pop

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// watchTime is how long a watch may wait at the broker. It is short because Apache's brokers do not
// end a watch for a retry, unless they have enableRetryTopicV2.
const watchTime = 3 * time.Second

// refusedDelay is how long a target is not asked after a permanent refusal.
const refusedDelay = time.Second

// How long a target is not asked after failures, and after more than emptyPopsAllowed POPs
// in a row that returned nothing although messages were announced. If the broker has more
// messages the delay is short, because a filter may skip those that it examined.
var (
	failureDelays   = retry.Policy{Min: time.Second, Max: 5 * time.Second}
	emptyDelays     = retry.Policy{Min: 5 * time.Millisecond, Max: time.Second}
	emptyMoreDelays = retry.Policy{Min: 5 * time.Millisecond, Max: 40 * time.Millisecond}
)

const emptyPopsAllowed = 3

// target is one topic at one broker.
type target struct {
	topic      *topic
	broker     string
	clockAhead atomic.Int64 // the broker's clock minus ours at the last POP, in ms
	clockKnown atomic.Bool  // only for lite topics

	// searching is the queue in which a search with pulls has begun and not finished. Only the running start uses it.
	searching *int32

	firstCommit run.Turn    // see [receiver.commitFirst]
	hasOffset   atomic.Bool // the broker has an offset of the group in the topic

	// Guarded by receiver.mu.
	addr     string
	queues   []int32 // never changed in place
	started  bool    // see start.go
	starting bool
	// needsPolls says that the start could not give a new group its offsets, and that no poll has done so yet.
	needsPolls bool
	late       bool // the end of its queues is no longer where a new group starts
	sizes      sizes
	repeat     []repetition
	empty      bool // wait for a watch before the next POP
	watched    bool // a watch is running
	endWatch   func()
	endedEarly bool      // the last watch ended early
	retryAt    time.Time // no request before
	emptyPops  int       // in a row, although a watch or the broker's count announced messages
	failures   int       // in a row
	warned     bool      // of one of them
	err        error     // the last one, nil after a success
	errSince   time.Time // the first of the failures in a row
	answered   time.Time // the last POP that succeeded
	rest       int64     // messages that the broker had left then
	polling
}

// broker is a target with the address and the queues that it had at some time.
type broker struct {
	*target
	addr   string
	queues []int32
}

func (c *receiver) brokerOfLocked(x *target) broker { return broker{x, x.addr, x.queues} }

// target returns the topic's target at a broker, or nil. The caller holds receiver.mu.
func (t *topic) target(broker string) *target {
	for _, x := range t.targets {
		if x.broker == broker {
			return x
		}
	}
	return nil
}

// brokersOf returns the targets of a topic's current route.
func (c *receiver) brokersOf(t *topic) (all []broker) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refreshLocked(nil)
	for _, x := range t.targets {
		all = append(all, c.brokerOfLocked(x))
	}
	return all
}

// targetsWhere returns the known targets for which f is true. f is called with c.mu.
func (c *receiver) targetsWhere(f func(*target) bool) (all []*target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.topics {
		for _, x := range t.targets {
			if f(x) {
				all = append(all, x)
			}
		}
	}
	return all
}

// refreshLocked appends the targets of the current routes to dst. The caller holds
// c.mu.
func (c *receiver) refreshLocked(dst []*target) []*target {
	for _, t := range c.topics {
		if route, ok := c.cfg.Runtime.CachedRoute(t.wireName); ok && route != t.route {
			_, late := t.start.FirstRoute()
			t.setRoute(route, late || t.route != nil)
		}
		dst = append(dst, t.targets...)
	}
	return dst
}

// setRoute replaces the targets, but keeps those of brokers that are still in the
// route. late is for new targets.
func (t *topic) setRoute(route *client.Route, late bool) {
	previous := t.targets
	t.route, t.targets = route, nil
	for _, q := range route.Readable { // sorted by broker
		addr := route.MasterOf(q.Broker)
		if addr == "" {
			continue
		}
		if n := len(t.targets); n > 0 && t.targets[n-1].broker == q.Broker {
			t.targets[n-1].queues = append(t.targets[n-1].queues, q.ID)
			continue
		}
		x := &target{topic: t, broker: q.Broker, late: late, firstCommit: run.NewTurn()}
		for _, old := range previous {
			if old.broker == q.Broker {
				x = old
			}
		}
		if x.addr != addr { // there is another master
			x.addr, x.retryAt, x.empty = addr, time.Time{}, false
			if x.watched {
				x.endWatch()
			}
		}
		x.queues, t.targets = []int32{q.ID}, append(t.targets, x)
	}
	if len(t.targets) < len(previous) {
		t.shrunk = time.Now()
	} else if len(t.targets) > len(previous) {
		t.shrunk = time.Time{}
	}
}

// serverChanged is called when a route has changed, and when the server at addr does not answer
// any more, or again. It wakes the waiting calls of Receive.
func (c *receiver) serverChanged(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.topics {
		for _, x := range t.targets {
			if x.addr == addr {
				x.retryAt = time.Time{}
			}
		}
	}
	c.signalLocked()
}

// notePop updates a target after a POP. largest is the size of its largest message, 0 for none, and more is how many
// messages the broker has left. A repetition tells only of one queue.
func (c *receiver) notePop(x *target, largest, more int64, repeated bool) {
	found := largest > 0
	c.mu.Lock()
	defer c.mu.Unlock()
	x.err, x.failures, x.answered = nil, 0, time.Now()
	if found {
		x.sizes.note(largest)
	}
	if repeated {
		return
	}
	x.rest, x.empty = more, !found && more == 0 && len(x.repeat) == 0
	if found || more == 0 && !x.endedEarly {
		x.emptyPops = 0
		return
	}
	x.endedEarly = false
	x.emptyPops++
	if over := x.emptyPops - emptyPopsAllowed; over > 0 {
		delays := emptyDelays
		if more > 0 {
			delays = emptyMoreDelays
		}
		x.retryAt = time.Now().Add(delays.Delay(over - 1))
	}
}

// backOff sets when a target may be asked again after a failure at addr.
func (c *receiver) backOff(x *target, addr string, err error) {
	c.mu.Lock()
	if x.addr != addr { // there is another master already
		c.mu.Unlock()
		return
	}
	wait := failureDelays.Delay(x.failures)
	if c.poller != nil {
		wait = pollDelays.Delay(x.failures)
	}
	if fatal(err) {
		wait = refusedDelay
	} else if errors.Is(err, remoting.ErrGoAway) && x.failures == 0 {
		wait = 0 // the broker restarts; try a new connection or another broker at once
	}
	x.failures++
	x.warned = x.warned && x.failures > 1
	_, broken := errors.AsType[*remoting.ConnError](err) // the client may not have begun to probe the broker yet
	warn := !x.warned && (!broken || x.failures > 1) && c.cfg.Runtime.LevelOf(err) == slog.LevelWarn
	x.warned = x.warned || warn
	if x.err == nil {
		x.errSince = time.Now()
	}
	x.err, x.empty, x.retryAt = err, false, time.Now().Add(wait)
	c.mu.Unlock()
	if warn && errors.Is(err, groupcheck.ErrLeftToOthers) {
		c.log.Warn("receiving pauses, so that nothing is skipped", "topic", x.topic.name, "broker", x.broker, "err", err)
	} else if warn {
		c.log.Warn("receiving from a broker fails", "topic", x.topic.name, "broker", x.broker, "err", err)
	}
	if be, ok := errors.AsType[*rocketmq.BrokerError](err); ok {
		c.cfg.Runtime.NoteRefusal(x.topic.wireName, addr, client.RefusalOf(int32(be.Code), be.Remark))
	} else if errors.Is(err, remoting.ErrConnection) {
		c.cfg.Runtime.RefreshRoute(x.topic.wireName)
	}
}

// fatal reports whether a broker refused a request permanently.
func fatal(err error) bool {
	var be *rocketmq.BrokerError
	return errors.As(err, &be) && !rocketmq.IsRetryable(be) || errors.Is(err, rocketmq.ErrUnsupported)
}

// refusal returns the error for an unexpected response code.
func refusal(code int32, addr string, f *wire.Frame) error {
	err := error(&rocketmq.BrokerError{Op: wire.RequestName(code), Addr: addr, Code: rocketmq.Code(f.Code), Remark: string(f.Remark)})
	if f.Code == wire.RespRequestCodeNotSupported {
		return fmt.Errorf("receiving by POP needs brokers of Apache RocketMQ 5.0 or later, use a push or pull consumer here: %w", err)
	}
	return err
}

// watchDueLocked gives a watch to the empty targets that have none, unless they must not be asked yet.
func (c *receiver) watchDueLocked(all []*target, now time.Time) {
	for _, x := range all {
		mayAsk := !x.starting && !c.throttled[x.broker] && !now.Before(x.retryAt)
		if mayAsk && x.empty && !x.watched {
			c.watchLocked(x)
		}
	}
}

// watchLocked asks the broker to report when a target has messages. The caller holds
// c.mu.
func (c *receiver) watchLocked(x *target) {
	addr := x.addr
	ctx, cancel := context.WithCancel(c.watches.Context())
	x.watched, x.endWatch = true, cancel
	c.watches.Go(func(context.Context) {
		defer cancel()
		began := time.Now()
		has, err := c.notify(ctx, x, addr)
		if err != nil && ctx.Err() == nil {
			c.backOff(x, addr, err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		// Some brokers answer at once, and some announce messages that are not for this
		// group. notePop then adds a pause, which avoids a tight loop.
		x.watched, x.empty, x.endedEarly = false, false, has || time.Since(began) < watchTime/2
		c.signalLocked()
	})
}

// notify sends one NOTIFICATION request and waits for the answer.
func (c *receiver) notify(ctx context.Context, x *target, addr string) (has bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, watchTime+c.cfg.Runtime.RequestTimeout())
	defer cancel()
	conn, err := c.cfg.Runtime.Conn(ctx, addr)
	if err != nil {
		return false, err
	}
	f, err := conn.Call(ctx, &wire.Command{Code: wire.ReqNotification, Ext: &wire.NotificationRequest{
		Group: c.group, Topic: x.topic.wireName, QueueID: wire.AnyQueue, PollMillis: watchTime.Milliseconds(),
		BornTime: time.Now().UnixMilli() + x.clockAhead.Load(), // the wait counts from it
		Order:    c.ordered,
	}})
	if err != nil {
		return false, err
	}
	if f.Code != wire.RespSuccess {
		return false, refusal(wire.ReqNotification, addr, f)
	}
	var h wire.NotificationResponse
	if err := h.DecodeExt(f); err != nil {
		return false, fmt.Errorf("answer to a notification: %w", err)
	}
	return h.HasMsg, nil
}
