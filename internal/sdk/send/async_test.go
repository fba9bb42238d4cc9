package send

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// A call that fails while its frame is encoded is not reused before the sender has
// finished with it.
func TestAsyncIsPassedOnByTheSecond(t *testing.T) {
	for name, first := range map[string]bool{"the sender is first": true, "the answer is first": false} {
		t.Run(name, func(t *testing.T) {
			p := newAttemptFor(t).p
			g := run.NewGroup(t.Context())
			g.Stop() // calls added later stay in the queue
			p.helpers = newWorkers(g, 0, 0, func(*async) {})
			x := &async{operation: operation{p: p, m: new(rocketmq.Message), r: ref{load: &queueLoad{broker: new(broker)}}}, a: newAttempt(p)}
			if first {
				x.partDone()
			} else {
				x.Done(nil, remoting.ErrTimeout)
			}
			require.Zero(t, p.helpers.queue.Len())
			if first {
				x.Done(nil, remoting.ErrTimeout)
			} else {
				x.partDone()
			}
			require.Equal(t, 1, p.helpers.queue.Len())
			require.Same(t, x, p.helpers.queue.First())
			require.ErrorIs(t, x.a.err, remoting.ErrTimeout)
		})
	}
}
