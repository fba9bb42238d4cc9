package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ErrBrokerMissing means that a broker or a replica should be there, but is not registered with the name
// servers, which drop one that has stopped. Such errors also match [rocketmq.ErrUnavailable].
var ErrBrokerMissing = errors.New("rocketmq: missing from the name servers")

// missingError is the error of the brokers that it names.
type missingError struct{ text string }

func (e missingError) Error() string { return e.text }

func (missingError) Unwrap() []error { return []error{ErrBrokerMissing, rocketmq.ErrUnavailable} }

// unroutedError means that only missing brokers may have a topic.
type unroutedError struct{ missingError }

// noRouteError is that for [Client.Route], which programs call to find out whether to create a topic.
type noRouteError struct{ error }

func (e noRouteError) Unwrap() []error {
	return []error{e.error, rocketmq.ErrTopicNotFound, rocketmq.ErrNotFound}
}

func errMissing(broker string) error {
	return missingError{"it is missing from the name servers; if it is retired, run rmq cluster forget " + broker}
}

// ExpectBrokers names brokers that the cluster should have, besides those that the client has seen. Use it
// in programs that may start while a broker is down. It applies to all Clients of the same rocketmq.Client.
func (a *Client) ExpectBrokers(names ...string) {
	if rt, err := a.runtime(); err == nil {
		rt.Roster().Expect(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })...)
	}
}

// registry is the brokers that name servers list, by name.
type registry map[string]wire.BrokerData

// servers returns the distinct addresses of a broker, sorted.
func (reg registry) servers(name string) []string {
	return slices.Compact(slices.Sorted(maps.Values(reg[name].Addrs)))
}

// lacks reports whether a broker is not listed.
func (reg registry) lacks(e roster.Entry) bool { return len(reg[e.Name].Addrs) == 0 }

// lacksServers reports whether a broker is not listed, or with fewer replicas than it had.
func (reg registry) lacksServers(e roster.Entry) bool {
	return reg.lacks(e) || len(reg.servers(e.Name)) < len(e.Servers)
}

// remember puts the brokers into the roster. The name servers were asked at the given time.
func (reg registry) remember(rt *client.Runtime, asked time.Time) {
	for name, b := range reg {
		if len(b.Addrs) > 0 {
			rt.Roster().Merge(roster.Entry{Name: name, Cluster: b.Cluster, Seen: asked, Servers: reg.servers(name), ServersSeen: asked})
		}
	}
}

// missing returns the brokers of the roster and of named that are gone, unless somebody has had them forgotten.
func missing(ctx context.Context, rt *client.Runtime, gone func(roster.Entry) bool, named ...string) []roster.Entry {
	if !slices.ContainsFunc(rt.Roster().Brokers(named...), gone) && !rt.Roster().ReturnsDue() {
		return nil
	}
	rt.ReadForgotten(ctx)
	return slices.DeleteFunc(rt.Roster().Brokers(named...), func(e roster.Entry) bool { return !gone(e) })
}

// listed returns the brokers that a route from the name servers can be trusted to include. Unlike
// registered, it does not wait for a name server that hangs. It turns the client to one that has all
// known brokers, if there is one. The result is nil if they do not tell, as Apache's proxy does not.
func listed(ctx context.Context, rt *client.Runtime) (everywhere registry) {
	asked, known := time.Now(), rt.Roster().Brokers()
	defer func() { noteReturns(ctx, rt, everywhere) }()
	rt.AskNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo}, func(f *wire.Frame) bool {
		info, err := wire.DecodeClusterInfo(f.Body)
		if err != nil {
			return false
		}
		here := registry(info.Brokers)
		here.remember(rt, asked)
		complete := len(known) > 0 && !slices.ContainsFunc(known, here.lacks)
		if complete || everywhere == nil {
			everywhere = registry{}
			maps.Copy(everywhere, here)
		}
		maps.DeleteFunc(everywhere, func(name string, _ wire.BrokerData) bool { return len(here[name].Addrs) == 0 })
		return complete
	})
	return everywhere
}

// listedAtProxy is listed for Apache's proxy, which only answers for topics. Each broker has one of its
// own name, unless that is turned off or hidden, so the result is nil if none has.
func listedAtProxy(ctx context.Context, rt *client.Runtime, named []string) (reg registry) {
	for _, e := range rt.Roster().Brokers(named...) {
		rt.AskNameServers(ctx, &wire.Command{Code: wire.ReqGetRouteInfoByTopic, Ext: &wire.RouteRequest{Topic: e.Name, StandardJSONOnly: true}}, func(f *wire.Frame) bool {
			route, _ := wire.DecodeRouteData(f.Body)
			for _, b := range route.Brokers {
				if reg == nil {
					reg = registry{}
				}
				reg[b.BrokerName] = b
			}
			return true
		})
	}
	return reg
}

// fetchRoute returns the route of a topic, whose name is that on the wire. Its Missing has the brokers
// that may have further queues: nobody can tell which topics a missing broker has. named are brokers
// that the caller has seen in the route before.
func fetchRoute(ctx context.Context, rt *client.Runtime, topic string, named ...string) (r *client.Route, err error) {
	var before, after registry
	routed := func(name string) bool { return r != nil && len(r.Brokers[name].Addrs) > 0 }
	unrouted := func(e roster.Entry) bool { return !routed(e.Name) }
	// The route is from between two lists that agree, so that no broker comes or goes unnoticed.
	after = listed(ctx, rt)
	for range 3 {
		before = after
		if r, err = rt.FetchRoute(ctx, topic); err != nil && !errors.Is(err, rocketmq.ErrTopicNotFound) {
			return nil, err
		} else if err == nil {
			r = r.Registered()
		}
		if r != nil && r.Static() { // its queues name no real broker
			named = nil
		}
		if !slices.ContainsFunc(rt.Roster().Brokers(named...), unrouted) || before == nil {
			break
		}
		if after = listed(ctx, rt); after == nil || maps.EqualFunc(before, after, func(_, _ wire.BrokerData) bool { return true }) {
			break
		}
	}
	if before == nil && slices.ContainsFunc(rt.Roster().Brokers(named...), unrouted) {
		before = listedAtProxy(ctx, rt, named)
	}
	var absent []string
	for _, e := range missing(ctx, rt, func(e roster.Entry) bool {
		if before == nil {
			return unrouted(e) && slices.Contains(named, e.Name)
		}
		return unrouted(e) && (before.lacks(e) || after != nil && after.lacks(e))
	}, named...) {
		absent = append(absent, e.Name)
	}
	unsure := map[string]client.Broker{} // only a master tells the name servers which topics it has
	for name, b := range before {
		if b.Addrs[client.MasterID] == "" && !routed(name) {
			unsure[name] = client.Broker{Name: name, Addrs: b.Addrs}
		}
	}
	switch {
	case ctx.Err() != nil: // the lists may be incomplete
		return nil, context.Cause(ctx)
	case err != nil && len(absent) > 0:
		return nil, unroutedError{missingError{fmt.Sprintf("no registered broker has topic %s, but it may be on %s, missing from the name servers; if retired, see rmq cluster forget",
			rt.Unwrap(topic), strings.Join(absent, ", "))}}
	case err != nil && len(unsure) > 0:
		return nil, unroutedError{missingError{fmt.Sprintf("no registered master has topic %s, but it may be on %s, whose master is missing from the name servers",
			rt.Unwrap(topic), strings.Join(slices.Sorted(maps.Keys(unsure)), ", "))}}
	case err != nil:
		return nil, rt.WhyNotFound(ctx, topic, err)
	}
	r.Unsure, r.Missing = unsure, slices.Compact(slices.Sorted(slices.Values(append(absent, unservedIn(r, before)...))))
	return r, nil
}

// unservedIn returns the brokers that the other brokers or the name servers assign queues to, in a topic
// that is static or has an order configuration, but that are not registered. If no broker claims a queue
// of a static topic, the name that clients use for its broker stands in.
func unservedIn(r *client.Route, reg registry) (names []string) {
	for _, q := range r.Publish {
		host := r.Host(q.Broker, q.ID)
		if host == "" {
			host = q.Broker
		}
		if len(r.Brokers[host].Addrs) == 0 && len(reg[host].Addrs) == 0 {
			names = append(names, host)
		}
	}
	return names
}

// hearOfBrokers puts the brokers that a member knows into the roster. Members of this SDK name them for as
// long as they run. Java's do so only until they have given up their queues, which takes less than a minute.
func hearOfBrokers(rt *client.Runtime, info wire.RunningInfo, asked time.Time) {
	if text, ok := info.Properties[roster.InfoKey]; ok {
		rt.Roster().Merge(roster.ParseReport(text, asked)...)
		return
	}
	for q := range info.Queues {
		if q.Broker != "" && !strings.HasPrefix(q.Broker, wire.StaticBrokerName("")) {
			rt.Roster().Merge(roster.Entry{Name: q.Broker, Seen: roster.Once()})
		}
	}
}

// orNewlyMissing returns err, or if that is nil an error for the missing brokers that members have named
// during a call.
func (a *Client) orNewlyMissing(ctx context.Context, op string, knownBefore int, err error) error {
	if err != nil || len(a.h.Runtime.Roster().Brokers()) == knownBefore {
		return err
	}
	_, brokers, err := a.allBrokers(ctx)
	if err == nil {
		_, err = fanOut(ctx, op, brokers, func(context.Context, string) ([]struct{}, error) { return nil, nil })
	}
	return err
}
