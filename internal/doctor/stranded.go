package doctor

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// checkStranded finds retries in a topic that the members of their group do not read.
func (k *checkup) checkStranded(ctx context.Context) {
	type result struct {
		group  string
		queues []admin.QueueLag
	}
	var results []*result
	for _, d := range k.Groups {
		running := len(d.Members) > 0 || k.unlisted[d.Lag.Group] != nil
		if running && !k.lagPartial && len(d.Lag.Stale) == 0 { // each group would wait for a broker that fails
			results = append(results, &result{group: d.Lag.Group})
		}
	}
	errs := run.EachLimited(ctx, examinedAtOnce, results, func(ctx context.Context, r *result) (err error) {
		r.queues, err = k.admin.StrandedRetries(ctx, r.group)
		return err
	})
	for i, r := range results {
		k.optional("retries of group "+r.group, errs[i])
		if len(r.queues) == 0 {
			continue
		}
		waiting := admin.GroupLag{Queues: r.queues}.Total()
		topic := r.queues[0].Queue.Topic
		k.add(Finding{
			Kind: "stranded-retries", Group: r.group, Topic: topic,
			Problem: fmt.Sprintf("group %s has %s in retry topics such as %s, which its members do not read", r.group, count(waiting, "message"), topic),
			Advice:  "The group has changed between pulling and POP or gRPC; next time, use rmq group change-protocol. Deliver them with:",
			Command: command("group move-retries", []string{r.group}),
		})
	}
}
