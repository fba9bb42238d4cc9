package client

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// otherBrokers is how many brokers [Runtime.MembersElsewhere] asks at most, and
	// otherBrokersWait how long it waits for them.
	otherBrokers     = 2
	otherBrokersWait = 300 * time.Millisecond
)

// MembersElsewhere returns the members of a consumer group that other brokers of the
// topic list than the one that [Runtime.Members] asks first. It is for those who do not
// trust that one, because it may have been restarted a moment ago. Brokers that do not
// answer are left out. asked is false if there are no other brokers.
func (r *Runtime) MembersElsewhere(ctx context.Context, group, topic string) (ids []string, asked bool) {
	rt, err := r.Route(ctx, topic)
	if err != nil {
		return nil, false
	}
	names := rt.BrokerNames()
	if len(names) < 2 {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, otherBrokersWait)
	defer cancel()
	var mu sync.Mutex // guards ids
	g := run.NewGroup(ctx)
	for _, name := range names[max(1, len(names)-otherBrokers):] {
		addr := r.Reader(rt.Brokers[name])
		if !r.RetryAt(addr).IsZero() {
			continue
		}
		g.Go(func(ctx context.Context) {
			f, err := r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetConsumerListByGroup, Ext: &wire.GroupRequest{Group: group}})
			if err != nil {
				return
			}
			if list, err := wire.DecodeConsumerList(f.Body); err == nil {
				mu.Lock()
				ids = append(ids, list.IDs...)
				mu.Unlock()
			}
		})
	}
	g.Wait()
	g.Cancel(nil)
	return ids, true
}
