package interop

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// inLongLastCall runs a member until it has begun a last call that takes 45 s. Other messages go to handle.
func (x *trial) inLongLastCall(o memberOptions, handle func(context.Context, *rocketmq.MessageView) error) (*pathMember, *link) {
	l := x.link()
	o.client = l.options()
	var begun atomic.Bool
	m := x.joinWith(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) > 0 {
			return handle(ctx, m)
		}
		begun.Store(true)
		clock.Sleep(x.ctx, clock.Real(), 45*time.Second)
		return errFailed
	}, o)
	x.until("the last call has begun", begun.Load)
	return m, l
}

func TestLastCalls(t *testing.T) {
	pop := []*path{asPop}
	plainVariant.tryAll(t, []namedTrial{
		{"a stop blames nothing", pop, func(x *trial) {
			o, ms := x.pastAttempts(1)
			o.more = []any{consumer.WithDrainTimeout(time.Second)}
			in := &inbox{x: x}
			m, l := x.inLongLastCall(o, in.handle)
			require.Error(x, m.Close(x.unbounded()))
			l.CutFor(time.Hour)
			x.join(in, o)
			in.expect(ms...)
		}},
		{"a crash beside other calls blames nothing", pop, func(x *trial) {
			o, ms := x.pastAttempts(1)
			in := &inbox{x: x}
			m, l := x.inLongLastCall(o, in.handle)
			in.await(x.publishMore(o.topic, &ms, 1)...)
			l.CutFor(time.Hour)
			_ = m.kill()
			x.join(in, o)
			in.expect(ms...)
		}},
		{"a long call that ends the process twice is given up", pop, func(x *trial) {
			o, ms := x.pastAttempts(1)
			in := &inbox{x: x}
			for round := range 2 {
				m, l := x.inLongLastCall(o, in.handle)
				x.publishMore(o.topic, &ms, 1)
				time.Sleep(40 * time.Second)
				require.Len(x, in.all(), 1, "round %d: only the first call lets others begin", round)
				l.CutFor(time.Hour)
				_ = m.kill()
			}
			x.join(in, o)
			in.expect(ms[1:]...)
			x.until("there is a dead letter", func() bool { return len(x.letters()) == 1 })
		}},
		{"calls that have waited obey a pause", pop, func(x *trial) {
			o, ms := x.pastAttempts(1)
			in := &inbox{x: x}
			m, _ := x.inLongLastCall(o, in.handle)
			later := x.publishMore(o.topic, &ms, 5)
			time.Sleep(time.Second)
			x.ok(m.pause())
			time.Sleep(time.Minute)
			require.Empty(x, in.all())
			x.ok(m.resume())
			in.expect(later...)
		}},
		{"a postponed message holds others back once", pop, func(x *trial) {
			o, ms := x.pastAttempts(1)
			in := &inbox{x: x}
			var offers atomic.Int32
			x.joinWith(func(ctx context.Context, m *rocketmq.MessageView) error {
				switch numberOf(m.Body) {
				case 0:
					offers.Add(1)
					return consumer.Postpone(time.Second, errFailed)
				case 1:
					<-ctx.Done()
				}
				return in.handle(ctx, m)
			}, o)
			x.until("it has been offered", func() bool { return offers.Load() > 0 })
			x.publishMore(o.topic, &ms, 1)
			time.Sleep(3 * time.Second)
			began := time.Now()
			in.await(x.publishMore(o.topic, &ms, 20)...)
			require.Less(x, time.Since(began), 5*time.Second, "in virtual time")
		}},
	})
}
