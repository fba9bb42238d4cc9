package doctor

import (
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// checkPostponed makes one finding of all queues that wait for postponed messages. They have one cause, and their
// messages are good, so it offers no skip.
func (k *checkup) checkPostponed(d admin.Diagnosis) {
	var oldest admin.QueueDiagnosis
	queues := 0
	for _, q := range d.Queues {
		if q.Reason != rocketmq.StuckPostponed {
			continue
		}
		queues++
		if queues == 1 || q.For > oldest.For {
			oldest = q
		}
	}
	if !oldest.Stuck {
		k.Young += queues
		return
	}
	lag := fmt.Sprintf("; the lag is %d", d.Lag.Total())
	if oldest.Owner == "" { // The members pop, and Apache's brokers do not count the messages that they hold.
		lag = fmt.Sprintf("; these wait in its members, and the brokers count a lag of %d", d.Lag.Total())
	}
	oldest.Owner, oldest.Message = "", nil // It stands for all of them.
	k.add(Finding{
		Kind: "postponed", Group: d.Lag.Group, Topic: oldest.Queue.Topic, Broker: oldest.Queue.Broker, Queue: &oldest,
		Problem: fmt.Sprintf("group %s, for %v: its handlers have postponed their messages%s", d.Lag.Group, timetext.Short(oldest.For), lag),
		Advice:  "Repair what the handlers wait for. The messages lose no attempts, and the group then goes on by itself.",
	})
}
