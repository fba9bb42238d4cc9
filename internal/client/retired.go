package client

import (
	"cmp"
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

const (
	// retirementGap is how often the name servers are asked for one topic. The routes of a broker that is down
	// are refreshed far more often.
	retirementGap = time.Second
	// proxyCacheTime is how long a broker must look retired behind a proxy. That caches each route separately for
	// 20 s, and refreshes it only after it has answered, so two routes can be from different times.
	proxyCacheTime = 55 * time.Second
)

// retirement is what earlier queries have found for a topic that has lost queues. It belongs to the topic's flight.
type retirement struct {
	asked time.Time
	open  map[string]time.Time // behind a proxy: since when each broker has looked retired
}

// findRetired sets rt.retired and rt.closed. The name server at addr has sent rt.
func (r *Runtime) findRetired(ctx context.Context, rt *Route, addr string) {
	before, _ := r.routes.get(rt.Topic)
	lost := rt.lost(before)
	if len(lost) == 0 {
		r.routes.retirements.Delete(rt.Topic)
		return
	}
	stored, _ := r.routes.retirements.LoadOrStore(rt.Topic, new(retirement))
	state := stored.(*retirement)
	var readOnly, unlisted []string
	due := time.Since(state.asked) >= retirementGap
	for _, name := range lost {
		_, known := before.Down[name]
		due = due || !known
		if slices.Contains(rt.Listed, name) {
			readOnly = append(readOnly, name)
		} else {
			unlisted = append(unlisted, name)
		}
	}
	if due {
		ctx, cancel := context.WithTimeout(ctx, r.probeTimeout())
		defer cancel()
		var running []string
		running, rt.closed = r.takingMessages(ctx, rt, addr, readOnly)
		switch {
		case rt.Proxied && !rt.GRPC:
			running = state.lasting(running)
		case len(unlisted) > 0 && !rt.Proxied: // A proxy passes on neither request.
			r.ReadForgotten(ctx)
			running = append(running, r.registered(ctx, addr, unlisted)...)
		}
		rt.retired = r.withoutQueues(ctx, rt.Topic, addr, running)
		state.asked = time.Now()
	}
	for _, name := range unlisted {
		if r.Roster().Forgotten(name) {
			rt.retired = append(rt.retired, name)
		}
	}
}

// lasting takes the brokers that look retired now, and returns those that have for proxyCacheTime.
func (s *retirement) lasting(brokers []string) (retired []string) {
	open := make(map[string]time.Time, len(brokers))
	for _, name := range brokers {
		open[name] = cmp.Or(s.open[name], time.Now())
		if time.Since(open[name]) >= proxyCacheTime {
			retired = append(retired, name)
		}
	}
	s.open = open
	return retired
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

// registered returns the brokers in a list whose master is registered at a name server.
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

// withoutQueues returns the running brokers in a list that still have no writable queues of a topic. They may have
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
