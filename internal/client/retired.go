package client

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker that has lost its writable queues of a topic is retired, so that its keys may move, in these cases:
//
//   - It runs and takes messages, but the topic is deleted or read-only there.
//   - It has stopped, and an operator has said with admin.ForgetBroker that this is for good.
//
// A broker that is read-only as a whole is not retired, because "mqadmin wipeWritePerm" is how a restart begins.
// Without an answer, keys stay.

// retirementGap is the time for which the name servers are not asked again about a topic after they knew of no retired broker.
// The routes of a broker that is down are refreshed far more often.
const retirementGap = time.Second

// findRetired sets rt.retired and rt.closed. The name server at addr has sent rt.
func (r *Runtime) findRetired(ctx context.Context, rt *Route, addr string) {
	before, _ := r.routes.get(rt.Topic)
	lost := rt.lost(before)
	if len(lost) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.probeTimeout())
	defer cancel()
	var readOnly, unlisted []string
	isNew := false
	for _, name := range lost {
		outage, known := before.Down[name]
		isNew = isNew || !known
		switch {
		case !slices.Contains(rt.Listed, name):
			unlisted = append(unlisted, name)
		case !outage.Closed || !rt.Proxied: // A proxy caches each route separately, so it may show the end of that too early.
			readOnly = append(readOnly, name)
		}
	}
	last, asked := r.routes.noneRetired.Load(rt.Topic)
	if isNew || !asked || time.Since(last.(time.Time)) >= retirementGap {
		var running []string
		running, rt.closed = r.takingMessages(ctx, rt, addr, readOnly)
		if isNew && rt.Proxied && !rt.GRPC { // A proxy answers from its cache, however old, and only then refreshes that.
			running, rt.closed = nil, nil
		}
		if len(unlisted) > 0 && !rt.Proxied { // A proxy passes on neither request.
			r.ReadForgotten(ctx)
			running = append(running, r.registered(ctx, addr, unlisted)...)
		}
		rt.retired = r.withoutQueues(ctx, rt.Topic, addr, running)
		if len(rt.retired) == 0 {
			r.routes.noneRetired.Store(rt.Topic, time.Now())
		}
	}
	for _, name := range unlisted {
		if r.Roster().Forgotten(name) {
			rt.retired = append(rt.retired, name)
		}
	}
}

// routeAt returns the route that one name server has, or nil.
func (r *Runtime) routeAt(ctx context.Context, addr, topic string) *Route {
	f, err := r.Exchange(ctx, addr, routeRequest(topic))
	if err != nil || f.Code != wire.RespSuccess {
		return nil
	}
	rt, _ := r.readRoute(ctx, topic, addr, f)
	return rt
}

// takingMessages divides some brokers of rt by whether a topic that every broker has is writable there.
func (r *Runtime) takingMessages(ctx context.Context, rt *Route, addr string, brokers []string) (open, closed []string) {
	if len(brokers) == 0 || rt.GRPC { // gRPC shows no system topics.
		return brokers, nil
	}
	common := r.routeAt(ctx, addr, wire.TopicSelfTest)
	if common == nil {
		return nil, nil
	}
	for _, name := range brokers {
		if hasQueueAt(common.Publish, name) {
			open = append(open, name)
		} else if common.readOnly(name) {
			closed = append(closed, name)
		}
	}
	return open, closed
}

// registered returns those of some brokers whose master is registered at a name server.
func (r *Runtime) registered(ctx context.Context, addr string, brokers []string) []string {
	f, err := r.Exchange(ctx, addr, &wire.Command{Code: wire.ReqGetBrokerClusterInfo})
	if err != nil || f.Code != wire.RespSuccess {
		return nil
	}
	info, err := wire.DecodeClusterInfo(f.Body)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(brokers), func(name string) bool { return info.Brokers[name].Addrs[MasterID] == "" })
}

// withoutQueues returns those of some running brokers that still have no writable queues of a topic. They may have
// returned since the route before was read.
func (r *Runtime) withoutQueues(ctx context.Context, topic, addr string, brokers []string) []string {
	if len(brokers) == 0 {
		return nil
	}
	again := r.routeAt(ctx, addr, topic)
	if again == nil {
		return nil
	}
	return slices.DeleteFunc(brokers, func(name string) bool { return hasQueueAt(again.Keyed, name) })
}

// ReadForgotten puts the name servers' notes of forgotten brokers into the roster. Without an answer, brokers stay missing.
func (r *Runtime) ReadForgotten(ctx context.Context) {
	request := &wire.Command{Code: wire.ReqGetKvlistByNamespace, Ext: &wire.KVRequest{Namespace: wire.NamespaceForgotten}}
	r.AskNameServers(ctx, request, func(f *wire.Frame) bool {
		notes, _ := wire.DecodeKVTable(f.Body)
		r.Roster().Merge(roster.ParseNotes(notes.Table)...)
		return false
	})
}
