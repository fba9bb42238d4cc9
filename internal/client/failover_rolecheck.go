package client

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// watchEvery is the time between two checks. A request counts as unanswered after 300 ms, so a
// frozen master is noticed within a second.
const watchEvery = 500 * time.Millisecond

// watchers are the consumers for which masters are watched.
type watchers struct {
	groups listeners[string]
	begin  sync.Once
}

// WatchMasters checks twice a second that masters with replicas still have their role, until stop
// is called. A consumer cannot tell otherwise: its long polls look the same at an idle master, a
// frozen one, and one that has become a replica. All consumers of a client share the requests.
func (r *Runtime) WatchMasters(group string) (stop func()) {
	r.start()
	r.watchers.begin.Do(func() { r.group.Go(r.keepWatching) })
	return r.watchers.groups.add(group)
}

func (r *Runtime) keepWatching(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real(), watchEvery) {
		changed := r.routes.nextChange()
		masters := r.replicatedMasters()
		if len(masters) == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		groups := r.watchers.groups.all()
		for addr := range masters {
			if r.server(addr).is(serverUp) && len(groups) > 0 && !r.IsProxy(addr) {
				r.group.Go(func(ctx context.Context) { r.checkRole(ctx, addr, *groups[0]) })
			}
		}
	}
}

// checkRole sends a lock request without queues. It changes nothing, and followers in an elected
// group refuse it. (For an unlock request, Apache would log a warning.)
// If there is no answer, [Runtime.silent] is called.
func (r *Runtime) checkRole(ctx context.Context, addr, group string) {
	c := r.Connected(ctx, addr)
	if c == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.probeTimeout())
	defer cancel()
	body := wire.LockBody{Group: group, ClientID: r.id, OnlyThisBroker: true}
	f, err := c.Call(ctx, &wire.Command{Code: wire.ReqLockBatchMQ, Body: body.AppendJSON(nil)})
	switch {
	case err != nil:
	case f.Code == wire.RespServiceNotAvailable:
		r.NotServing(addr)
	case r.server(addr).shows() == refuses:
		r.announceOutage(addr) // it was elected again, which no route shows
	}
}
