package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// An address is not an identity: brokers that are restarted may get each other's, and Apache's
// brokers ignore the name in a request. So a new connection is only used when it is known which
// broker it leads to. The broker is asked first. If it does not tell, for example because the user
// lacks the permission, the name servers must list the address.

// freshFor is how long a new address in a route is taken on trust.
const freshFor = time.Second

var errUnlisted = errors.New("the name servers do not say which broker has this address now")

// owner is which broker has an address.
type owner struct {
	known    bool
	listed   time.Time       // when a route first had the address; zero after the first connection
	unlisted time.Time       // since when the name servers have failed to name its broker
	expected string          // the broker that callers mean: from the first route, or the last connection
	name     string          // the broker that the last check found; "": unknown
	at       time.Time       // when that check ended
	ended    <-chan struct{} // the connection that was checked; the record must not keep its buffers
}

func (r *Runtime) updateOwner(addr string, change func(x *owner)) {
	s := r.server(addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.owner.known {
		s.owner.known, s.owner.listed = true, time.Now()
	}
	change(&s.owner)
}

// current reports whether the name still holds. It outlasts its connection for a moment, until the
// routes are corrected.
func (x *owner) current() bool {
	return !run.IsClosed(x.ended) || time.Since(x.at) < DefaultRequestTimeout
}

// foreign reports whether addr is known to belong to another broker than the named one.
func (r *Runtime) foreign(broker, addr string) (yes bool) {
	r.updateOwner(addr, func(x *owner) {
		x.expected = cmp.Or(x.expected, broker)
		yes = x.name != "" && x.name != broker && x.current()
	})
	return yes
}

// admit is called before a new connection is used. If it leads to another broker than routes say, admit
// corrects them and refuses it, so that those who wait for it look up their address again.
func (r *Runtime) admit(ctx context.Context, c *remoting.Conn) error {
	addr := c.Dialed()
	if r.IsProxy(addr) || slices.Contains(r.servers.list(), addr) || r.topicAt(addr) == "" {
		return nil
	}
	fresh := false
	r.updateOwner(addr, func(x *owner) { fresh, x.listed, x.name = time.Since(x.listed) < freshFor, time.Time{}, "" })
	if fresh {
		return nil
	}
	began := time.Now()
	name, err := r.identify(ctx, c)
	if topic := r.topicAt(addr); err == nil && topic != "" && time.Since(began) > r.probeTimeout() {
		// A server that has hung may complete a majority, and the search for a master has slowed down by now.
		r.group.Go(func(ctx context.Context) {
			if clock.Sleep(ctx, clock.Real(), freshFor/5) {
				r.refreshNow(topic)
			}
		})
	}
	former := ""
	r.updateOwner(addr, func(x *owner) {
		if name != "" && name != x.expected { // callers may have an old route, even if it has been replaced by now
			former, x.expected = x.expected, name
		}
		x.name, x.at, x.ended = name, time.Now(), c.Done()
		switch {
		case err != errUnlisted:
			x.unlisted = time.Time{}
		case x.unlisted.IsZero():
			x.unlisted = x.at
		case x.at.Sub(x.unlisted) > DefaultRouteRefresh: // brokers register that often
			x.unlisted, err = time.Time{}, nil
		}
	})
	if err != nil {
		return err
	}
	if former = cmp.Or(r.disown(ctx, addr), former); former != "" {
		r.cfg.Logger.Warn("an address belongs to another broker now", "addr", addr, "was", former, "is", name)
		return fmt.Errorf("the address belongs to %s now, not to %s", name, former)
	}
	return nil
}

// identify returns the name of the broker behind c. It is "" if nobody can be asked: brokers must
// stay usable while the name servers are down.
func (r *Runtime) identify(ctx context.Context, c *remoting.Conn) (name string, err error) {
	asking, cancel := context.WithTimeout(ctx, 2*r.silence()) // its admin threads may be stuck
	defer cancel()
	f, err := c.Call(asking, &wire.Command{Code: wire.ReqGetTopicStatsInfo, Ext: &wire.TopicRequest{Topic: wire.TopicSelfTest}})
	if err != nil && (c.Err() != nil || ctx.Err() != nil) {
		return "", err
	}
	if err == nil && f.Code == wire.RespSuccess {
		if stats, err := wire.DecodeTopicStats(f.Body); err == nil {
			for q := range stats.Offsets {
				return q.Broker, nil
			}
		}
	}
	r.askNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo}, func(_ string, f *wire.Frame) (bool, error) {
		info, bad := wire.DecodeClusterInfo(f.Body)
		if f.Code != wire.RespSuccess || bad != nil {
			return false, nil
		}
		maps.DeleteFunc(info.Brokers, func(_ string, b wire.BrokerData) bool {
			return !slices.Contains(slices.Collect(maps.Values(b.Addrs)), c.Dialed())
		})
		if len(info.Brokers) == 1 {
			name = slices.Collect(maps.Keys(info.Brokers))[0]
		} else {
			err = errUnlisted
		}
		return name != "", nil
	})
	if name != "" {
		return name, nil
	}
	if err == errUnlisted {
		return "", err
	}
	return "", context.Cause(ctx) // the dial may have been abandoned
}

// disown removes addr from the routes that list it for another broker than its owner, and returns
// the name of such a broker, "" if there is none.
func (r *Runtime) disown(ctx context.Context, addr string) (former string) {
	for topic := range r.routes.all {
		for ctx.Err() == nil && !r.Closed() {
			rt, _ := r.routes.get(topic)
			name := rt.brokerAt(addr, func(name string) bool { return r.foreign(name, addr) })
			if name == "" {
				break
			}
			former = name
			r.republish(ctx, topic) // which removes the address
			r.refreshNow(topic)
		}
	}
	return former
}

// brokerAt returns the name of a broker that has addr and matches, "" if there is none.
func (r *Route) brokerAt(addr string, match func(name string) bool) string {
	for name, b := range r.Brokers {
		for _, a := range b.Addrs {
			if a == addr && match(name) {
				return name
			}
		}
	}
	return ""
}

// dropForeign removes the addresses that belong to other brokers. The queues stay, as they do while a
// broker is down.
func (r *Route) dropForeign(foreign func(broker, addr string) bool) {
	for name, b := range r.Brokers {
		b.Addrs = maps.Clone(b.Addrs)
		maps.DeleteFunc(b.Addrs, func(_ int64, addr string) bool { return foreign(name, addr) })
		r.Brokers[name] = b
	}
}
