package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// failedFor is how long a name server that did not respond is asked after the others.
const failedFor = 30 * time.Second

// nameServers is the list of name servers. Each has all routes, so the client uses one
// as long as it responds, or until a [nameServerProbe] finds a missing master at another.
type nameServers struct {
	mu       sync.Mutex // guards all below
	addrs    []string
	prefer   string    // responded last, or was chosen by a probe
	resolved time.Time // zero: the resolver is due
	failing  bool      // the last call of the resolver failed
}

func (s *nameServers) init(addrs []string) {
	s.addrs = slices.Clone(addrs)
	if len(addrs) > 0 {
		s.prefer = addrs[chance.New().N(len(addrs))] // not every client the same one
	}
}

func (s *nameServers) list() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.addrs)
}

func (s *nameServers) preferred() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prefer
}

// answered prefers addr, unless the preference is no longer what it was before the request: a late
// answer must not undo the choice of a probe.
func (s *nameServers) answered(addr, before string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prefer == before {
		s.prefer = addr
	}
}

func (s *nameServers) turnTo(addr string) {
	s.mu.Lock()
	s.prefer = addr
	s.mu.Unlock()
}

// expire makes the resolver due.
func (s *nameServers) expire() {
	s.mu.Lock()
	s.resolved = time.Time{}
	s.mu.Unlock()
}

// due reports whether the resolver has to be called now, and assumes that it is.
func (s *nameServers) due(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.addrs) > 0 && !s.resolved.IsZero() && now.Sub(s.resolved) < ResolveEvery {
		return false
	}
	s.resolved = now
	return true
}

func (s *nameServers) replace(addrs []string) {
	s.mu.Lock()
	s.addrs = slices.Clone(addrs)
	s.mu.Unlock()
}

// noteResolver records whether the resolver failed, and returns whether it had failed
// before.
func (s *nameServers) noteResolver(failed bool) (before bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, s.failing = s.failing, failed
	return before
}

// nameServerOrder returns the name servers in the order in which to ask them: the one that
// responded last, then those that have not failed lately, then the others.
func (r *Runtime) nameServerOrder(ctx context.Context) []string {
	now := time.Now()
	if r.cfg.Resolve != nil && r.servers.due(now) {
		addrs, err := r.cfg.Resolve(ctx)
		failed := r.servers.noteResolver(err != nil)
		if failed && err == nil {
			r.cfg.Logger.Info("the resolver of name servers succeeds again")
		}
		switch {
		case err != nil:
			r.cfg.Logger.Warn("the resolver of name servers failed, keeping the known addresses", "err", err)
			r.servers.expire()
		case len(addrs) > 0:
			r.servers.replace(addrs)
		}
	}
	r.servers.mu.Lock()
	addrs, prefer := slices.Clone(r.servers.addrs), r.servers.prefer
	r.servers.mu.Unlock()
	rank := func(a string) int {
		switch {
		case r.server(a).failedSince(now.Add(-failedFor)):
			return 2
		case a == prefer:
			return 0
		}
		return 1
	}
	ranks := make(map[string]int, len(addrs))
	for _, a := range addrs {
		ranks[a] = rank(a)
	}
	slices.SortStableFunc(addrs, func(a, b string) int { return ranks[a] - ranks[b] })
	return addrs
}

// nameServerResult is how a request to one name server has ended.
type nameServerResult struct {
	Answer
	frame *wire.Frame
}

// askNameServers sends a request to one name server after the other until accept
// returns true for a response. If accept returns an error, the response is invalid and
// counts as none. The next server is asked after the attempt timeout, so that a dead one does not use
// up the caller's time, but a late response still counts. If none responds, the resolver is asked for
// others. Without an accepted response, askNameServers returns nil and the results of all servers.
func (r *Runtime) askNameServers(ctx context.Context, req *wire.Command, accept func(addr string, f *wire.Frame) (bool, error)) (*wire.Frame, []Answer) {
	ctx, cancel := r.Limited(ctx)
	defer cancel()
	preferred, requests := r.servers.preferred(), run.NewGroup(ctx)
	results, waiting := make(chan nameServerResult), make(map[string]time.Time)
	servers := r.nameServerOrder(ctx)
	var asked []Answer
	giveUp := func() []Answer { // on the servers that are still being asked
		requests.Cancel(nil)
		for addr, start := range waiting {
			took := time.Since(start)
			if took >= r.cfg.AttemptTimeout {
				r.server(addr).note(ErrTimeout)
			}
			asked = append(asked, Answer{Addr: addr, Took: took, Err: cmp.Or(whyEnded(ctx), ErrTimeout)})
		}
		requests.Wait()
		slices.SortFunc(asked, func(a, b Answer) int { return slices.Index(servers, a.Addr) - slices.Index(servers, b.Addr) })
		return asked
	}
	answered, resolved := false, false
	for next := 0; ; {
		if next == len(servers) && !answered && !resolved {
			resolved = true // they may have moved
			r.servers.expire()
			for _, addr := range r.nameServerOrder(ctx) {
				if !slices.Contains(servers, addr) {
					servers = append(servers, addr)
				}
			}
		}
		var overdue <-chan time.Time
		switch {
		case next < len(servers):
			addr, start := servers[next], time.Now()
			if next++; answered && r.server(addr).failedSince(start.Add(-failedFor)) {
				continue // not worth the wait: another server has responded
			}
			waiting[addr], overdue = start, time.After(r.attemptAt(addr))
			requests.Go(func(ctx context.Context) {
				f, err := r.askNameServer(ctx, r.limitFor(ctx), addr, req)
				select {
				case results <- nameServerResult{Answer{Addr: addr, Took: time.Since(start), Err: err}, f}:
				case <-ctx.Done():
				}
			})
		case answered || len(waiting) == 0:
			return nil, giveUp()
		}
		var x nameServerResult
		select {
		case <-ctx.Done():
			return nil, giveUp()
		case <-overdue:
			continue
		case x = <-results:
		}
		if x.Err != nil && ctx.Err() != nil {
			return nil, giveUp()
		}
		delete(waiting, x.Addr)
		accepted := false
		if x.Err == nil {
			accepted, x.Err = accept(x.Addr, x.frame)
		}
		r.server(x.Addr).note(x.Err)
		if x.Err != nil {
			r.cfg.Logger.Debug("name server did not respond", "addr", x.Addr, "err", x.Err)
			asked = append(asked, x.Answer)
			continue
		}
		if !answered || accepted { // one that knows the answer is better than one that only responds
			r.servers.answered(x.Addr, preferred)
			answered, preferred = true, x.Addr
		}
		if accepted {
			return x.frame, giveUp()
		}
		x.Code, x.Remark = x.frame.Code, string(x.frame.Remark)
		asked = append(asked, x.Answer)
	}
}

// AskNameServers passes the successful responses of one name server after the other to enough, until
// that returns true. The client then prefers that server. One that hangs costs at most the attempt timeout.
func (r *Runtime) AskNameServers(ctx context.Context, req *wire.Command, enough func(*wire.Frame) bool) {
	if r.ready(ctx) == nil {
		r.askNameServers(ctx, req, func(_ string, f *wire.Frame) (bool, error) { return f.Code == wire.RespSuccess && enough(f), nil })
	}
}

// attemptAt returns the attempt timeout of a name server. If its next dial is not due yet, the
// time starts then.
func (r *Runtime) attemptAt(addr string) time.Duration {
	return max(time.Until(r.RetryAt(addr)), 0) + r.cfg.AttemptTimeout
}

// askNameServer asks one name server.
func (r *Runtime) askNameServer(ctx context.Context, limit time.Duration, addr string, req *wire.Command) (*wire.Frame, error) {
	f, err := r.exchangeAtAnyAddress(ctx, limit, addr, req)
	if err == nil && wire.FromProxy(f) {
		r.noteProxy(addr)
	}
	return f, err
}

// AskAllNameServers sends one request to all name servers at the same time and
// returns the answers by address, whatever their codes. Each has the request
// timeout, or a part of it if it has just failed and another has not; those that do not
// answer in time are left out. If none answers the error is a [*PingError].
func (r *Runtime) AskAllNameServers(ctx context.Context, req *wire.Command) (map[string]*wire.Frame, error) {
	if err := r.ready(ctx); err != nil {
		return nil, err
	}
	servers := make(map[string]struct{})
	for _, addr := range r.nameServerOrder(ctx) {
		servers[addr] = struct{}{}
	}
	suspect := func(addr string) bool { return r.server(addr).failedSince(time.Now().Add(-failedFor)) }
	someWell := slices.ContainsFunc(slices.Collect(maps.Keys(servers)), func(addr string) bool { return !suspect(addr) })
	var mu sync.Mutex // guards answers and failed
	answers, failed := make(map[string]*wire.Frame), []Answer{}
	_ = forEach(ctx, servers, func(ctx context.Context, addr string, _ struct{}) error {
		start, limit, brief := time.Now(), r.cfg.RequestTimeout, someWell && suspect(addr)
		if brief {
			limit = min(limit, r.probeTimeout())
		}
		f, err := r.askNameServer(ctx, limit, addr, req)
		if ctx.Err() == nil && (err == nil || !brief) { // it gets the full time again after failedFor
			r.server(addr).note(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failed = append(failed, Answer{Addr: addr, Took: time.Since(start), Err: err})
		} else {
			answers[addr] = f
		}
		return nil
	})
	if len(answers) == 0 {
		r.servers.expire()
		return nil, &PingError{failed}
	}
	return answers, nil
}
