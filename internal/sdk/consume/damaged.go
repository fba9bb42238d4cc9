package consume

import (
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The bundled broker says when it leaves out a record that is damaged in its store. The application
// learns of it as of any message that cannot be read, but there is nothing to put into the dead letters.

var errDamaged = errors.New("it is damaged in the broker's store")

// damagedView stands for the message that an answer has left out.
func damagedView(q rocketmq.Queue, h *wire.PullResponse) rocketmq.MessageView {
	return rocketmq.MessageView{Topic: q.Topic, Queue: q, Offset: h.NextOffset - 1, Attempt: 1}
}

// pulledDamaged handles such an answer.
func (q *queue) pulledDamaged(h *wire.PullResponse) {
	v := damagedView(q.key, h)
	q.c.log.Error("skipping a message that is damaged in the broker's store", "queue", q.key, "offset", v.Offset)
	if q.topic.retry || v.Offset < q.pull.h.Offset { // it is not known whose handler a retry was for
		q.pulledNothing(h)
		return
	}
	p := &page{q: q, views: []rocketmq.MessageView{v}, meta: []meta{{sysFlag: undecoded}}, fault: errDamaged}
	if q.accept(p.complete(), h, h.NextOffset, time.Since(q.sentAt)) {
		q.pullAgain()
	}
}

// dropDamaged finishes message i of w, which stands for a damaged record.
func (d *dispatcher) dropDamaged(w *work, i int) {
	q, out := w.p.q, unreadable(errDamaged)
	r := d.c.newReport(q, w.views[i:i+1], time.Now())
	r.unfinished(0, out, rocketmq.ConsumeDropped)
	q.topic.stats.countOutcome(out)
	q.finish(w.p, w.at(i))
}
