package consume

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

// Hooks are the hooks that a consumer calls.
type Hooks struct {
	Consume   []rocketmq.HookConsume
	Rebalance []rocketmq.HookRebalance
	Stuck     []rocketmq.HookStuck
}

// report tells hooks what became of the messages of one call. It is a value on the
// worker's stack: without hooks it costs nothing.
type report struct {
	c     *core // nil: there are no hooks
	q     *queue
	views []*rocketmq.MessageView // of the call
	took  time.Duration
	max   int64 // the end of the queue
}

// newReport makes the report of a call that began at a time.
func (c *core) newReport(q *queue, views []*rocketmq.MessageView, began time.Time) report {
	if len(c.cfg.Hooks.Consume) == 0 {
		return report{}
	}
	var end int64
	if q.pop != nil {
		rest, _, _ := q.pop.src.State()
		end = views[len(views)-1].Offset + 1 + rest
	} else {
		q.mu.Lock()
		end = q.max
		q.mu.Unlock()
	}
	return report{c: c, q: q, views: views, took: time.Since(began), max: end}
}

// message reports the outcome of message i.
func (r *report) message(i int, out rocketmq.ConsumeOutcome, err error, delay time.Duration) {
	if r.c == nil {
		return
	}
	v := r.views[i]
	info := rocketmq.ConsumeInfo{
		Group: r.c.cfg.Group, Message: v, Outcome: out, Err: err, Delay: delay, Took: r.took, Batch: len(r.views), Lag: max(r.max-v.Offset-1, 0),
	}
	bridge.CallHooks(r.c.log, r.c.cfg.Hooks.Consume, func(h rocketmq.HookConsume) { h.OnConsume(r.q.ctx, info) })
}

// unfinished reports message i of a call that did not return nil. failed is what happens
// to it if it has failed.
func (r *report) unfinished(i int, o Outcome, failed rocketmq.ConsumeOutcome) {
	switch {
	case r.c == nil:
	case o.Kind == Done:
		r.message(i, rocketmq.ConsumeDone, nil, 0)
	case r.q.interrupted():
		r.message(i, rocketmq.ConsumeRevoked, o.Err, 0)
	case o.Kind == Untried:
		r.message(i, rocketmq.ConsumeUntried, nil, 0)
	case failed == rocketmq.ConsumeRetry:
		r.message(i, failed, o.Err, o.Delay)
	default:
		r.message(i, failed, o.Err, 0)
	}
}

// reportRebalance tells hooks how the queues of a topic were divided.
func (c *core) reportRebalance(t *topic, assigned, gained, lost []rocketmq.Queue, err error) {
	if len(c.cfg.Hooks.Rebalance) == 0 {
		return
	}
	info := rocketmq.RebalanceInfo{Group: c.cfg.Group, Topic: t.name, Assigned: sorted(assigned), Gained: sorted(gained), Lost: sorted(lost), Err: err}
	bridge.CallHooks(c.log, c.cfg.Hooks.Rebalance, func(h rocketmq.HookRebalance) { h.OnRebalance(info) })
}

func sorted(qs []rocketmq.Queue) []rocketmq.Queue {
	return slices.SortedFunc(slices.Values(qs), rocketmq.Queue.Compare)
}
