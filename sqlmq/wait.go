package sqlmq

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// WaitSent waits until the messages that were committed before the call have left the outbox. Tests need
// that, and so do programs that exit after their work. A [Relay] must be running, in any process. A
// message that is redirected meanwhile counts as a new one.
//
// If one of them is parked, the error is [rocketmq.ErrInvalidMessage]. Otherwise it is that of ctx or of the database.
func (s *Store) WaitSent(ctx context.Context) error { return s.waitSent(ctx, false) }

// runningRelay lets a test cluster wait for a relay. Parked messages are no error here, because the
// test has not asked about them.
type runningRelay struct{ relay *Relay }

// WaitSent implements client.Relay.
func (r runningRelay) WaitSent(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(r.relay.stopping, cancel)
	defer stop()
	err := r.relay.store.waitSent(ctx, true)
	if r.relay.stopping.Err() != nil {
		return nil
	}
	return err
}

// waitSent with skipParked leaves out the parked messages, and the messages that wait behind them.
func (s *Store) waitSent(ctx context.Context, skipParked bool) error {
	awaited := inSpan
	if skipParked {
		awaited = sendableInSpan
	}
	if err := s.checkForRepair(ctx); err != nil {
		return err
	}
	pauses := retry.Policy{Min: time.Millisecond, Max: 100 * time.Millisecond}.New()
	for in := everything; ; {
		var left, parked []*row
		if err := s.read(ctx, func(v *snapshot) (err error) {
			if in, err = v.upToNewest(in); err == nil {
				left, err = v.rows(withDetails, awaited+" LIMIT 1", in.after, in.upTo)
			}
			if err == nil && len(left) > 0 && !skipParked {
				parked, err = v.rows(withDetails, parkedInSpan+" LIMIT 1", in.after, in.upTo)
			}
			return err
		}); err != nil || len(left) == 0 {
			return s.failed("read the outbox", err)
		}
		if len(parked) > 0 {
			return fmt.Errorf("%w: sqlmq: message %q is parked: %s", rocketmq.ErrInvalidMessage, parked[0].id, parked[0].reason)
		}
		first := left[0]
		if in.after = first.seq - 1; !clock.Sleep(ctx, clock.Real(), pauses.Next()) {
			return fmt.Errorf("sqlmq: message %q for %q is not sent, after %d failures: %w", first.id, first.topic, first.failures, ctx.Err())
		}
	}
}
