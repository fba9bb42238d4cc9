package doctor

import (
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// checkPostponed makes one finding of all queues that wait for postponed messages. They have one cause, and their
// messages are good, so it offers no skip.
func (k *checkup) checkPostponed(d admin.Diagnosis) {
	var oldest admin.QueueDiagnosis
	queues, lag := 0, int64(0)
	for _, q := range d.Queues {
		if q.Reason != rocketmq.StuckPostponed {
			continue
		}
		queues++
		lag += q.Lag
		if queues == 1 || q.For > oldest.For {
			oldest = q
		}
	}
	if !oldest.Stuck {
		k.Young += queues
		return
	}
	k.add(Finding{
		Kind: "postponed", Group: d.Lag.Group, Topic: oldest.Queue.Topic, Cause: errors.New(oldest.Error),
		Problem: fmt.Sprintf("group %s, for %v: its handlers have postponed their messages; the lag is %d in %s",
			d.Lag.Group, timetext.Short(oldest.For), lag, count(int64(queues), "queue")),
		Advice: "Repair what the handlers wait for. The messages lose no attempts, and the group then goes on by itself.",
	})
}
