package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// attemptsKept is how long a group's limit of attempts is cached.
const attemptsKept = time.Minute

// AttemptLimits caches how many attempts the brokers give the messages of one group. The zero value
// is ready for concurrent use.
type AttemptLimits struct {
	mu       sync.Mutex // guards byBroker
	byBroker map[string]attemptLimit
}

// DefaultAttempts is the limit of a group that has not set retryMaxTimes: a delivery and 16 retries.
const DefaultAttempts = 17

type attemptLimit struct {
	attempts    int  // 0: unknown
	retryQueues *int // the group's retryQueueNums; nil: unknown
	asked       time.Time
}

// Known returns the limit that a broker has told last, 0 if it has not.
func (l *AttemptLimits) Known(broker string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byBroker[broker].attempts
}

// RetryQueues returns the group's retryQueueNums as of the last [AttemptLimits.Get], and false if the broker has not told it.
func (l *AttemptLimits) RetryQueues(broker string) (n int, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if queues := l.byBroker[broker].retryQueues; queues != nil {
		return *queues, true
	}
	return 0, false
}

// DropsSendBacks reports whether a broker may confirm a send-back of the group without storing it, as it does with retryQueueNums=0.
// If the broker does not tell that setting, it is asked to take back a message that does not exist, which it then confirms, too.
func (l *AttemptLimits) DropsSendBacks(ctx context.Context, r *Runtime, group, broker, addr string) bool {
	if !r.IsProxy(addr) {
		l.Get(ctx, r, group, broker, addr)
	}
	if queues, known := l.RetryQueues(broker); known {
		return queues < 1
	}
	f, err := r.sendBackNothing(ctx, group, broker, addr)
	return err != nil || f.Code == wire.RespSuccess
}

// Set notes a limit that a proxy has told.
func (l *AttemptLimits) Set(broker string, attempts int) {
	l.set(broker, attemptLimit{attempts: attempts, asked: time.Now()})
}

func (l *AttemptLimits) set(broker string, limit attemptLimit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byBroker == nil {
		l.byBroker = make(map[string]attemptLimit)
	}
	l.byBroker[broker] = limit
}

// Get is like Known, but asks the broker at addr unless that was done within a minute.
// Apache's proxy does not tell, and access control may not allow it.
func (l *AttemptLimits) Get(ctx context.Context, r *Runtime, group, broker, addr string) int {
	l.mu.Lock()
	limit := l.byBroker[broker]
	l.mu.Unlock()
	if time.Since(limit.asked) < attemptsKept {
		return limit.attempts
	}
	limit.asked = time.Now()
	g, err := r.groupConfig(ctx, addr, group)
	switch {
	case err == nil:
		limit.attempts = max(int(g.RetryMaxTimes)+1, 1)
		limit.retryQueues = new(int(g.RetryQueues))
	case ctx.Err() != nil:
		return limit.attempts
	default:
		r.cfg.Logger.Debug("cannot get the limit of attempts", "group", group, "broker", broker, "err", err)
	}
	l.set(broker, limit)
	return limit.attempts
}

// groupConfig returns the settings of a group at a broker.
func (r *Runtime) groupConfig(ctx context.Context, addr, group string) (wire.SubscriptionGroup, error) {
	f, err := r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetSubscriptiongroupConfig, Ext: &wire.SubscriptionGroupRequest{Group: group}})
	if err == nil {
		return wire.DecodeSubscriptionGroup(f.Body)
	}
	if !r.Lacks(addr, release.SingleConfigs) {
		return wire.SubscriptionGroup{}, err
	}
	f, err = r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetAllSubscriptiongroupConfig})
	if err != nil {
		return wire.SubscriptionGroup{}, err
	}
	all, err := wire.DecodeSubscriptionGroups(f.Body)
	if g, found := all.Groups[group]; found {
		return g, err
	}
	return wire.NewSubscriptionGroup(group), err
}

// DelayLevels returns the delays of a broker's levels. That needs the permission to read its configuration.
func (r *Runtime) DelayLevels(ctx context.Context, addr string) ([]time.Duration, error) {
	f, err := r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetBrokerConfig})
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(f.Body)) {
		if levels, ok := strings.CutPrefix(line, "messageDelayLevel="); ok {
			return wire.ParseDelayLevels(levels)
		}
	}
	return nil, errors.New("the configuration has no messageDelayLevel")
}
