package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// errRedirected ends a query for a route that is to be repeated at another name server.
var errRedirected = errors.New("another name server knows the master")

// A nameServerProbe asks one name server for masters that are missing. The name server in use may be frozen
// together with the master, or may not know the successor. Each probe has its own goroutine, so a
// silent server holds up no other. Probes publish no routes; they only choose the name server.
type nameServerProbe struct {
	r        *Runtime
	addr     string
	wake     chan struct{} // one slot: a master may be missing
	checking sync.Map      // the addresses of brokers that are being asked whether they lead
}

// wakeNameServerProbes is called when a master may be missing.
func (r *Runtime) wakeNameServerProbes() {
	addrs := r.servers.list()
	if len(addrs) < 2 {
		return
	}
	for _, addr := range addrs {
		v, running := r.nameServerProbes.LoadOrStore(addr, &nameServerProbe{r: r, addr: addr, wake: make(chan struct{}, 1)})
		s := v.(*nameServerProbe)
		if !running {
			r.group.Go(s.run)
		}
		run.Kick(s.wake)
	}
}

// run asks at the pace of [masterless], as long as the name server is on the list.
func (s *nameServerProbe) run(ctx context.Context) {
	r := s.r
	defer r.nameServerProbes.Delete(s.addr)
	missing := make(masterless)
	timer := time.NewTimer(r.cfg.RouteRefresh)
	defer timer.Stop()
	var last time.Time // when the last round ended
	for ctx.Err() == nil && slices.Contains(r.servers.list(), s.addr) {
		topics := s.sought(missing)
		pause := r.cfg.RouteRefresh
		if next, ok := missing.delay(time.Now()); ok {
			pause = time.Until(last.Add(min(next, pause)))
		}
		if pause <= 0 {
			for _, topic := range topics {
				s.ask(ctx, topic)
			}
			last = time.Now()
			continue
		}
		timer.Reset(pause)
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-timer.C:
		}
	}
}

// sought updates missing, and returns a topic for each broker without a trusted master. The route
// that has changed last counts, because that of a deleted topic stays as it was.
func (s *nameServerProbe) sought(missing masterless) (topics []string) {
	latest := make(map[string]*Route)
	for _, rt := range s.r.routes.all {
		for name := range rt.Brokers {
			if l := latest[name]; l == nil || l.Version < rt.Version {
				latest[name] = rt
			}
		}
	}
	for name := range missing {
		if latest[name] == nil {
			delete(missing, name)
		}
	}
	for name, rt := range latest {
		trusted := s.r.trusted(rt.MasterOf(name))
		missing.noteMaster(name, rt.Topic, rt.MasterOf(name), trusted)
		if !trusted && !slices.Contains(topics, rt.Topic) {
			topics = append(topics, rt.Topic)
		}
	}
	return topics
}

// ask fetches a route, and turns the client to this name server if it has a missing master.
func (s *nameServerProbe) ask(ctx context.Context, topic string) {
	r := s.r
	if s.addr == r.servers.preferred() && !r.routes.overdue() {
		return // keepRoutes asks it
	}
	f, err := r.askNameServer(ctx, r.attemptAt(s.addr), s.addr, routeRequest(topic))
	var rt *Route
	if err == nil && f.Code == wire.RespSuccess {
		rt, err = r.readRoute(ctx, topic, s.addr, f)
	}
	if ctx.Err() != nil {
		return
	}
	r.server(s.addr).note(err)
	if rt == nil {
		return
	}
	for _, master := range r.successors(rt) {
		if _, busy := s.checking.LoadOrStore(master, nil); busy {
			continue
		}
		r.group.Go(func(ctx context.Context) { // a stale master may be frozen
			defer s.checking.Delete(master)
			if r.leads(ctx, master) && slices.Contains(r.successors(rt), master) {
				r.servers.turnTo(s.addr)
				r.routes.redirect()
				r.refreshNow(topic)
			}
		})
	}
}

// successors returns the masters that rt has in the place of missing ones. It returns none if rt
// lacks a trusted master of the known route.
func (r *Runtime) successors(rt *Route) (masters []string) {
	known, _ := r.routes.get(rt.Topic)
	for name, b := range known.Brokers {
		switch master := rt.MasterOf(name); {
		case master == b.Master():
		case r.trusted(b.Master()):
			return nil
		case master != "":
			masters = append(masters, master)
		}
	}
	return masters
}

// leads reports whether the broker at addr answers a request for masters without denying that it
// is one. Routes have no term, so only the broker can tell a new master from a stale one.
func (r *Runtime) leads(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, r.probeTimeout())
	defer cancel()
	r.pool.EndBackoff(addr) // it may just have been restarted
	body := wire.LockBody{Group: wire.GroupPing, ClientID: r.id, OnlyThisBroker: true}
	f, err := r.Exchange(ctx, addr, &wire.Command{Code: wire.ReqLockBatchMQ, Body: body.AppendJSON(nil)})
	return err == nil && f.Code != wire.RespServiceNotAvailable
}
