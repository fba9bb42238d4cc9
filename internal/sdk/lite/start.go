package lite

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A group without an offset in a lite topic begins at its last message, unless the first one is in the broker's memory. A
// position in the request that adds a name would also move a group that has an offset, and over gRPC nobody can ask for that.
//
// But a broker ignores an acknowledgement before the group's offset, takes a missing offset for -1, and otherwise commits
// the next one. So an acknowledgement of offset -1 starts a new group at 0, in one step, and leaves all others as they are.
//
// A broker only deletes an offset with its lite topic. So brokers other than the home only get one if they have messages of the
// name. A change of the invisible time shows that: it is refused beyond the end, and has no effect without a true handle.

// startRefusals is how often a server may refuse the start of names before they are followed without it. A proxy
// has one status for a broker that is in trouble, and for a handle that is not in its format.
const startRefusals = 3

// A start is a request to give the group its first offset in one name at one broker.
type start struct {
	e      *entry
	broker string
	home   bool
}

// startAll gives the group an offset in each added name that has no position.
func (v *server) startAll(ctx context.Context, added map[string]*entry) error {
	var starts []start
	v.mu.Lock()
	brokers := v.brokersLocked()
	for name, e := range added {
		for _, broker := range brokers {
			if e.continues && v.started[name] != e && v.addrLocked(broker) == v.addr {
				starts = append(starts, start{e, broker, broker == v.route.LiteHome(name)})
			}
		}
	}
	v.mu.Unlock()
	if len(starts) == 0 {
		return nil
	}
	var failed atomic.Bool
	err := cmp.Or(run.EachLimited(ctx, parallelRequests, starts, func(ctx context.Context, s start) error {
		if failed.Load() {
			return nil
		}
		err := v.start(ctx, s)
		if err != nil {
			failed.Store(true)
		}
		return err
	})...)
	switch {
	case err == nil:
		v.refusedStarts = 0
	case !isRefusal(err), !v.proxied:
		return v.explain(err)
	case v.refusedStarts < startRefusals:
		v.refusedStarts++
		return errors.New("cannot set the start of a lite topic: " + err.Error()) // It must not count as refused for good.
	default:
		v.log.Warn("the proxy refuses to set the start of lite topics; one that is new to the group may begin at its last message, unless FollowFrom is used", "err", err)
	}
	for _, s := range starts {
		v.started[s.e.name] = s.e
	}
	return nil
}

// noteStrayedLocked is called when names may have moved to other brokers. It leaves out one server, which may be nil.
func (s *Set) noteStrayedLocked(except *server) {
	for _, v := range s.servers {
		if v != except && len(s.names) > 0 {
			v.strayed = true
			run.Kick(v.wake)
		}
	}
}

// restartAll starts all names again if they may have moved here. A member that is paused or busy would come to them too late.
func (v *server) restartAll(ctx context.Context) error {
	v.mu.Lock()
	if !v.strayed {
		v.mu.Unlock()
		return nil
	}
	v.strayed = false
	names := maps.Clone(v.names)
	v.mu.Unlock()
	clear(v.started)
	err := v.startAll(ctx, names)
	if err != nil {
		v.mu.Lock()
		v.strayed = true
		v.mu.Unlock()
	}
	return err
}

func (v *server) start(ctx context.Context, s start) error {
	if !s.home {
		err := v.settle(ctx, s, wire.ReqChangeMessageInvisibletime, 1)
		if isRefusal(err) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return v.settle(ctx, s, wire.ReqAckMessage, -1)
}

// settle acknowledges an offset, or changes its invisible time. Its handle belongs to no poll, and does not expire.
func (v *server) settle(ctx context.Context, s start, code int32, offset int64) error {
	const invisible = time.Minute
	handle := (&wire.PopHandle{InvisibleMillis: 1 << 50, ReviveQueue: wire.PopOrderQueue, Retry: wire.PopNormal, Broker: s.broker, Offset: offset}).String()
	if !v.proxied {
		_, err := v.rt.Call(ctx, v.addr, &wire.Command{Code: code, Ext: &wire.AckRequest{
			Group: v.group, Topic: v.topic, LiteTopic: s.e.name, Handle: handle, Offset: offset, InvisibleMillis: invisible.Milliseconds(),
		}})
		return err
	}
	link, err := v.rt.Link(ctx, v.addr)
	if err != nil {
		return err
	}
	receipt := client.Receipt{MessageID: s.e.name, Handle: handle + " 0", LiteTopic: s.e.name} // 0 is the offset in the commit log
	if code == wire.ReqAckMessage {
		return link.Ack(ctx, v.session(), v.topic, []client.Receipt{receipt})[0]
	}
	_, err = link.Hide(ctx, v.session(), v.topic, receipt, invisible, false)
	return err
}

// isRefusal reports whether a server has looked at a request, and has said no.
func isRefusal(err error) bool {
	_, refused := errors.AsType[*rocketmq.BrokerError](err)
	return refused && !errors.Is(err, rocketmq.ErrBusy)
}
