package send

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// masterRequest is a request that only the master of one broker can carry out, because it has
// the message that the request is about.
type masterRequest struct {
	p        *Pipeline
	topic    string // with the namespace
	deadline time.Time
}

// result is the outcome of one attempt.
type result struct {
	err     error
	ignored bool // the broker has certainly not carried out the request
	final   bool // the request must not be repeated
}

// run makes attempts until one succeeds or no further attempt is worthwhile. Those that the
// broker has ignored do not count as retries, unless it is busy: its master may be replaced.
func (r *masterRequest) run(ctx context.Context, attempt func(ctx context.Context, by time.Time) result) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	tries, again := 0, false
	wait := client.MasterWait{Again: func(error) bool { return again }, Until: r.deadline, Topic: r.topic}
	err := r.p.rt.AtMaster(ctx, wait, func() error {
		x := r.once(ctx, tries, attempt)
		if !x.ignored || errors.Is(x.err, rocketmq.ErrBusy) {
			tries++
		}
		again = !x.final && retryable(x.err) && tries <= r.p.cfg.Retries && ctx.Err() == nil
		return x.err
	})
	if again && !time.Now().Before(r.deadline) {
		return errors.Join(err, errNoTimeLeft)
	}
	return err
}

func (r *masterRequest) once(ctx context.Context, retries int, f func(ctx context.Context, by time.Time) result) result {
	by := time.Now().Add(r.p.attemptTimeout(retries))
	if r.deadline.Before(by) {
		by = r.deadline
	}
	ctx, cancel := context.WithDeadline(ctx, by)
	defer cancel()
	return f(ctx, by)
}

// connect returns the connection to a master. If it cannot be dialed again yet, connect waits,
// but only as long as the route does not change.
func (r *masterRequest) connect(ctx context.Context, addr string, by time.Time) (*remoting.Conn, error) {
	if at := r.p.rt.RetryAt(addr); !at.IsZero() && at.Before(by) {
		known, _ := r.p.rt.CachedRoute(r.topic)
		if r.p.rt.AwaitRouteChange(ctx, r.topic, known, at) {
			return nil, fmt.Errorf("%w: the master at %s cannot be reached, and the route has changed", rocketmq.ErrUnavailable, addr)
		}
	}
	c, err := r.p.rt.ConnBy(ctx, addr, by)
	return c, withoutRetryIn(err)
}

// retryable reports whether the same broker may give another answer soon.
func retryable(err error) bool {
	for _, yes := range [...]error{rocketmq.ErrBusy, rocketmq.ErrUnavailable, rocketmq.ErrConnection, rocketmq.ErrTimeout, remoting.ErrGoAway} {
		if errors.Is(err, yes) {
			return true
		}
	}
	return false
}
