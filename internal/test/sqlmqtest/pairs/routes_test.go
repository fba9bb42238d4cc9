package pairs

import (
	"slices"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
)

// A route is a part of the router. The backlog has events with its tag.
type route struct {
	make func(s *service, e event.Type[payment]) event.Route
	tag  string // "" if the route has no events

	once     bool // It has an inbox.
	ignored  bool // The router skips its events.
	filtered bool // The brokers skip its events, if they can.
}

func (s *service) addRoute(r route, tag string) {
	r.tag = tag
	s.routes = append(s.routes, r)
}

func (s *service) routeOf(tag string) route {
	i := slices.IndexFunc(s.routes, func(r route) bool { return r.tag == tag })
	if i < 0 {
		return route{}
	}
	return s.routes[i]
}

func (s *service) hasRoute(tag string) bool { return s.routeOf(tag).make != nil }

var (
	handle = route{make: func(s *service, e event.Type[payment]) event.Route {
		return e.Handle(s.handle)
	}}
	handleOnce = route{once: true, make: func(s *service, e event.Type[payment]) event.Route {
		return e.HandleOnce(s.inbox, s.handleInTx)
	}}
)

// routeFeatures add a route with events of its own. The invariants check the outcomes of these events.
var routeFeatures = []feature{
	{covers: []string{"event.Type.Handle"}, apply: func(s *service) { s.addRoute(handle, "handle") }},

	// Every service has two routes of HandleOnce, in a router that it subscribes.
	{covers: []string{"event.Type.HandleOnce", "event.Router.Subscribe", "consumer.Subscribe"}},

	{covers: []string{"event.Type.Route"}, apply: func(s *service) {
		s.addRoute(route{make: func(s *service, e event.Type[payment]) event.Route {
			return e.Route(consumer.TypedWith(s.unmarshal, s.handle))
		}}, "route")
	}},
	{covers: []string{"event.Batch"}, apply: func(s *service) {
		s.useBatches()
		s.addRoute(route{make: func(s *service, e event.Type[payment]) event.Route {
			return event.Batch(s.handleBatch, e)
		}}, "batch")
		s.whileRunning.add(func() { s.checkBatchRoute("batch") })
	}},
	{covers: []string{"event.BatchOnce"}, apply: func(s *service) {
		s.useBatches()
		s.addRoute(route{once: true, make: func(s *service, e event.Type[payment]) event.Route {
			return event.BatchOnce(s.inbox, s.handleBatchInTx, e)
		}}, "batch-once")
		s.whileRunning.add(func() { s.checkBatchRoute("batch-once") })
	}},
	{covers: []string{"event.Type.Ignore"}, apply: func(s *service) {
		s.addRoute(route{ignored: true, make: func(s *service, e event.Type[payment]) event.Route {
			return e.Ignore()
		}}, "ignored")
	}},
	// IgnoreOthers subscribes with a filter, which Streams does not take.
	{covers: []string{"event.IgnoreOthers"}, kinds: []kind{push, ordered, pop, popInOrder}, apply: func(s *service) {
		s.addRoute(route{filtered: true, make: func(*service, event.Type[payment]) event.Route {
			return event.IgnoreOthers()
		}}, "unknown")
	}},
	{covers: []string{"event.NoTag"}, apply: func(s *service) { s.addRoute(handleOnce, event.NoTag) }},
	{covers: []string{"event.OneTransaction"}, apply: func(s *service) {
		s.useBatches()
		s.addRoute(route{make: func(*service, event.Type[payment]) event.Route { return event.OneTransaction() }}, "")
		s.whileRunning.add(func() {
			runs := s.runTogether("paid", "refunded")
			assert.Same(s.t, runs[0].tx, runs[1].tx, "the events of one call share a transaction")
		})
	}},
}

func (s *service) checkBatchRoute(tag string) {
	for _, r := range s.runTogether(tag, tag) {
		assert.Equal(s.t, 2, r.batch, "events in the call of the function")
	}
}

// runTogether sends two events so that one call gets both, and returns their runs.
func (s *service) runTogether(firstTag, secondTag string) []run {
	first, second := &script{tag: firstTag}, &script{tag: secondTag}
	require.NoError(s.t, s.consumer.Pause(topic))
	s.sendAndRest(&script{}) // A pull that was in flight at the pause returns this event alone.
	s.send(first, second)
	require.NoError(s.t, s.consumer.Resume(topic))
	s.settle()
	require.Equal(s.t, s.journal.callsWith(first), s.journal.callsWith(second), "one call gets both\n%v", s.journal)
	runs := slices.DeleteFunc(s.journal.allRuns(), func(r run) bool { return r.script != first && r.script != second })
	require.Len(s.t, runs, 2)
	return runs
}
