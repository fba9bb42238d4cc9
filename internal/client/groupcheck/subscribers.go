package groupcheck

import (
	"context"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Subscribers remembers which members subscribe to a topic. Brokers only list the members of the whole group. The zero
// value is ready for use, by one goroutine at a time.
type Subscribers struct {
	known map[string]bool // whether a member subscribes, as of its last response
}

// Among returns the members that may subscribe to the topic of a route: all that have not said otherwise. Apache's proxy
// forwards no such question.
func (s *Subscribers) Among(ctx context.Context, w *Watcher, route *client.Route, members []string) []string {
	brokers := slices.DeleteFunc(route.BrokerNames(), func(name string) bool {
		return route.MasterOf(name) == "" || w.rt.Down(route.MasterOf(name))
	})
	known := make(map[string]bool)
	var doubtful []string
	for _, id := range members {
		if subscribes, ok := s.known[id]; ok {
			known[id] = subscribes
		}
		if !known[id] && id != w.rt.ClientID() {
			doubtful = append(doubtful, id)
		}
	}
	if !route.Proxied && len(brokers) > 0 {
		ctx, cancel := context.WithTimeout(ctx, filtersLimit)
		defer cancel()
		var mu sync.Mutex // guards known
		run.EachLimited(ctx, mostAsked, doubtful, func(ctx context.Context, id string) error {
			if info, err := w.ask(ctx, route.MasterOf(brokers[0]), id); err == nil {
				mu.Lock()
				defer mu.Unlock()
				known[id] = slices.ContainsFunc(info.Subscriptions, func(sub wire.Subscription) bool { return sub.Topic == route.Topic })
			}
			return nil
		})
	}
	s.known = known
	return slices.DeleteFunc(slices.Clone(members), func(id string) bool {
		subscribes, ok := known[id]
		return ok && !subscribes
	})
}
