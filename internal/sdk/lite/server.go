package lite

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// refreshEvery is how often a server gets all names. Brokers drop them after silence, drop a lite topic that
	// expires, and ignore one that they do not have yet unless they are its home.
	refreshEvery = 5 * time.Second
	// forgottenAfter is the silence after which a broker may have dropped the names, and so tells of no loss.
	forgottenAfter = time.Minute
	// registerTime is how long a broker that answers may take to register with the name servers.
	registerTime = 5 * time.Second
	// parallelRequests limits the requests about positions that run at a time.
	parallelRequests = 32
	// maxAdded limits the names of a request that adds some.
	maxAdded = 1000
)

var failureDelays = retry.Policy{Min: 100 * time.Millisecond, Max: time.Second}

// A server is a broker, or a proxy that passes each request on to all brokers.
//
// In an exclusive group, adding a name takes it from its owner, who is told. That also happens if the owner is the
// sender. So a name that the server may have is always removed before it is added.
type server struct {
	*Set
	addr string
	wake chan struct{}
	stop context.CancelFunc

	// Set.mu guards these.
	pending map[string]bool   // names whose state it has to be told
	sending map[string]bool   // those of the current pass
	unsent  map[string]*entry // those that the pass has yet to add
	stale   bool              // it may have forgotten names, or have given some away unnoticed
	strayed bool              // names may have got messages here since they were started, see restartAll
	passes  int
	err     error // of the last one
	doubts
	contested map[*entry]time.Time // when they are to be retaken
	repeats   map[*entry]time.Time // when they are to be taken once more; zero until the server has confirmed their retake

	roundTrip atomic.Int64 // the duration of its last change

	// Only its goroutine uses these.
	held          map[string]bool   // names that it may have
	repeating     []string          // see omitRepeating
	started       map[string]*entry // names in which it has given the group an offset, see start.go
	refusedStarts int               // in a row
	removed       time.Time         // when it has last confirmed the removal of a name
	checked       bool              // the set-up is right
	line          any               // stands for the connection on which it tells of losses
	refreshed     time.Time
	reminded      time.Time
	indexes       bool // it is known to have indexSettings
	proxied       bool // it is reached over gRPC
	auxUsed       bool // the auxiliary id may have names
}

// startServer is called with Set.mu.
func (s *Set) startServer(addr string) *server {
	ctx, stop := context.WithCancel(s.tasks.Context())
	v := &server{
		Set: s, addr: addr, wake: make(chan struct{}, 1), stop: stop, proxied: s.grpc,
		pending: make(map[string]bool), held: make(map[string]bool), started: make(map[string]*entry), stale: true, doubts: newDoubts(),
		contested: make(map[*entry]time.Time), repeats: make(map[*entry]time.Time),
	}
	s.tasks.Go(func(context.Context) { v.run(ctx) })
	return v
}

func (v *server) interruptLocked() {
	v.stale = true
	run.Kick(v.wake)
}

func (v *server) run(ctx context.Context) {
	defer v.leave(ctx)
	timer := time.NewTimer(0)
	defer timer.Stop()
	warned := false
	for failures := 0; ctx.Err() == nil; {
		err := v.pass(ctx)
		var next time.Duration
		if err == nil {
			next, err = v.remind(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		v.notePass(err)
		if err != nil {
			if !warned && v.checked && v.rt.LevelOf(err) == slog.LevelWarn {
				warned = true
				v.log.Warn("a broker may not know which lite topics are followed, trying again", "addr", v.addr, "err", err)
			}
			v.rt.RefreshRoute(v.topic)
			clock.Sleep(ctx, clock.Real(), failureDelays.Delay(failures))
			failures++
			continue
		}
		if warned {
			v.log.Info("a broker knows again which lite topics are followed", "addr", v.addr)
		}
		failures = 0
		warned = false
		timer.Reset(min(next, v.retakeContested(), v.repeatRetakes(), time.Until(v.refreshed.Add(refreshEvery))))
		select {
		case <-ctx.Done():
		case <-v.wake:
		case <-timer.C:
		}
	}
}

func (v *server) notePass(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.passes, v.err = v.passes+1, err
	if err != nil && !refusedForGood(err) && !errors.Is(err, rocketmq.ErrBusy) {
		v.stale = true
	}
	v.signalLocked()
}

// pass brings the server up to date.
func (v *server) pass(ctx context.Context) error {
	err := v.connect(ctx)
	if err == nil {
		err = v.reclaim(ctx)
	}
	if err == nil {
		err = v.omitRepeating(ctx)
	}
	if err == nil {
		err = v.sendChanges(ctx)
	}
	if err == nil {
		err = v.restartAll(ctx)
	}
	// A proxy reports a failure while one of its brokers is down, and the others must not forget the names.
	if v.checked && time.Since(v.refreshed) >= refreshEvery && (err == nil || v.proxied || refusedForGood(err)) {
		err = cmp.Or(err, v.refresh(ctx))
	}
	return err
}

// connect makes sure that losses can be told, and notices if they could not for a while.
func (v *server) connect(ctx context.Context) error {
	ctx, cancel := v.rt.Limited(ctx)
	defer cancel()
	if !v.checked {
		if err := v.checkSetup(ctx); err != nil {
			return v.explain(err)
		}
	}
	line, err := v.currentLine(ctx)
	if err != nil {
		return v.explain(err)
	}
	if line != v.line || time.Since(v.refreshed) > forgottenAfter {
		v.mu.Lock()
		v.stale = true
		v.mu.Unlock()
	}
	v.line, v.checked = line, true
	return nil
}

func (v *server) currentLine(ctx context.Context) (any, error) {
	if !v.proxied {
		return v.rt.Conn(ctx, v.addr)
	}
	link, err := v.rt.Link(ctx, v.addr)
	if err != nil {
		return nil, err
	}
	group, err := link.Join(ctx, v.session(), wire.TagSubscription(v.topic, "*"))
	if err == nil {
		v.setQuota(group.LiteQuota)
	}
	return group.Since, err
}

func (v *server) session() client.Session {
	return client.Session{Name: v.group, Kind: client.LiteSession, Group: v.group, Ordered: true}
}

// reclaim lets a stale server start without names, so that all are added again. A refresh would make the member
// share an exclusive name with a later owner. This way one of them has it, and the other is told.
func (v *server) reclaim(ctx context.Context) error {
	v.mu.Lock()
	stale := v.stale
	v.mu.Unlock()
	if !stale {
		return nil
	}
	if err := v.send(ctx, wire.LiteChange{Action: wire.LiteAdd}); err != nil { // changes nothing unless all brokers answer
		return err
	}
	if !v.proxied {
		v.awaitListed(ctx)
	}
	v.mu.Lock()
	v.stale = false
	v.noteStrayedLocked(v) // Producers have sent the names of this broker to others.
	for _, e := range v.names {
		v.retakeLocked(e)
	}
	v.mu.Unlock()
	if err := v.send(ctx, wire.LiteChange{Action: wire.LiteReplace}); err != nil {
		return err
	}
	clear(v.held)
	clear(v.started)
	v.removed = time.Now()
	v.refreshed = time.Now()
	return nil
}

// awaitListed waits until the route has a restarted broker. A broker reads the route on the first claim of a name, and
// caches the result for 30 s. While missing from that route, the broker ignores claims of names without messages.
func (v *server) awaitListed(ctx context.Context) {
	for until := time.Now().Add(registerTime); ; {
		route, ok := v.rt.CachedRoute(v.topic)
		if !ok || route.ListsMaster(v.addr) {
			return
		}
		if v.rt.RefreshRoute(v.topic); !v.rt.AwaitRouteChange(ctx, v.topic, route, until) {
			return
		}
	}
}

// sendChanges tells the server of the pending names.
func (v *server) sendChanges(ctx context.Context) error {
	var removed []string
	added := make(map[string]*entry)
	v.mu.Lock()
	v.sending, v.pending = v.pending, make(map[string]bool)
	for name := range v.sending {
		if v.held[name] {
			removed = append(removed, name)
		}
		e := v.names[name]
		if e == nil {
			delete(v.started, name)
			continue
		}
		added[name] = e
	}
	v.unsent = added
	v.mu.Unlock()
	err := v.startAll(ctx, added)
	began := time.Now()
	if err == nil {
		err = v.remove(ctx, removed)
	}
	if err == nil && len(added) > 0 {
		err = v.addAll(ctx, added)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		maps.Copy(v.pending, v.sending)
	}
	v.planRepeatsLocked(added, time.Since(began))
	for _, e := range added {
		v.active[e.name] = time.Now() // for a reminder: a poll that begins to wait at this moment is not woken
		if err != nil || v.pending[e.name] {
			continue
		}
		if e.noteAdded(); e.restoring == v {
			e.from, e.restoring = rocketmq.Position{}, nil
		}
	}
	v.sending, v.unsent = nil, nil
	v.noteNewsLocked(len(added), false)
	v.signalLocked()
	return err
}

func (v *server) remove(ctx context.Context, names []string) error {
	for some := range slices.Chunk(names, maxAdded) {
		if err := v.send(ctx, wire.LiteChange{Action: wire.LiteRemove, Names: some}); err != nil {
			return err
		}
		for _, name := range some {
			delete(v.held, name)
		}
		v.removed = time.Now()
	}
	return nil
}

// addAll adds names that the server does not have.
//
// A broker ignores a move to the offset at which the group is. An acknowledgement of the previous owner could then
// take the group past messages that the member has asked for. So the group is first moved to the next offset, by the
// auxiliary id, which gets no messages.
func (v *server) addAll(ctx context.Context, added map[string]*entry) error {
	byStart := make(map[rocketmq.Position][]string)
	moves := make(map[*entry]rocketmq.Position)
	anyNew := false
	v.mu.Lock()
	for name, e := range added {
		if v.names[name] == nil { // given up during the removal; adding it would take it from its owner
			delete(added, name)
			continue
		}
		anyNew = anyNew || !e.sent
		from := e.moveAtLocked(v)
		byStart[from] = append(byStart[from], name)
		if k := from.Kind(); k == rocketmq.PositionEarliest || k == rocketmq.PositionOffset {
			e.movesInFlight++
			moves[e] = from
		}
	}
	v.mu.Unlock()
	var before, changes []wire.LiteChange
	for from, names := range byStart {
		for some := range slices.Chunk(names, maxAdded) {
			c := wire.LiteChange{Action: wire.LiteAdd, Names: some}
			switch from.Kind() {
			case rocketmq.PositionLatest, rocketmq.PositionStrictLatest:
				c.StartType, c.StartValue = wire.LiteByPolicy, wire.LiteFromMax
			case rocketmq.PositionEarliest, rocketmq.PositionOffset:
				c.StartType, c.StartValue = wire.LiteByOffset, from.Offset()
				before = append(before, wire.LiteChange{Action: wire.LiteAdd, ClientID: v.auxID(), Names: some, StartType: c.StartType, StartValue: c.StartValue + 1})
			}
			changes = append(changes, c)
		}
	}
	v.auxUsed = v.auxUsed || len(before) > 0
	// The second step follows even after a failure or Leave, or the group would stay one message ahead.
	running := ctx
	if len(before) > 0 {
		ctx = context.WithoutCancel(ctx)
	}
	err := v.sendAll(ctx, before)
	if len(before) > 0 {
		v.awaitNotices(running, time.Now())
	} else if anyNew {
		v.awaitNotices(running, v.removed)
	}
	v.mu.Lock()
	for name, e := range added {
		e.sent, v.held[name] = true, true
	}
	v.unsent = nil
	v.mu.Unlock()
	err = cmp.Or(v.sendAll(ctx, changes), err)
	v.mu.Lock()
	for e, to := range moves {
		e.endMoveLocked(v, to, err)
	}
	v.mu.Unlock()
	return cmp.Or(err, v.clearAux(ctx))
}

// sendAll begins no request after one has had no answer, so a server that hangs costs one timeout.
func (v *server) sendAll(ctx context.Context, changes []wire.LiteChange) error {
	var hangs atomic.Bool
	return cmp.Or(run.EachLimited(ctx, parallelRequests, changes, func(ctx context.Context, c wire.LiteChange) (err error) {
		if !hangs.Load() {
			if err = v.send(ctx, c); errors.Is(err, rocketmq.ErrTimeout) {
				hangs.Store(true)
			}
		}
		return err
	})...)
}

// refresh sends all names that the server should have by now.
func (v *server) refresh(ctx context.Context) error {
	if v.proxied {
		// A proxy skips a broker that has left its route, and gives its polls to another. Only the route shows
		// that, and the return, at which the names must be reclaimed. Apache's proxy keeps a route for 20 s.
		v.rt.RefreshRoute(v.topic)
	}
	names := make([]string, 0, len(v.held))
	v.mu.Lock()
	for name := range v.held {
		if e := v.names[name]; e != nil && e.sent {
			names = append(names, name)
		}
	}
	v.mu.Unlock()
	v.refreshed = time.Now()
	return v.send(ctx, wire.LiteChange{Action: wire.LiteReplace, Names: names})
}

// auxID is a second client id, which never polls.
func (v *server) auxID() string { return v.id + "@aux" }

// clearAux removes the names of the auxiliary id. The broker passes its news on to the members.
func (v *server) clearAux(ctx context.Context) error {
	if !v.auxUsed {
		return nil
	}
	err := v.send(ctx, wire.LiteChange{Action: wire.LiteRemoveAll, ClientID: v.auxID()})
	v.auxUsed = err != nil
	return err
}

// leave makes one attempt, because the broker forgets a silent member anyway.
func (v *server) leave(ctx context.Context) {
	if !v.checked || v.rt.Down(v.addr) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(v.rt.RequestTimeout(), time.Second))
	defer cancel()
	if err := cmp.Or(v.send(ctx, wire.LiteChange{Action: wire.LiteRemoveAll}), v.clearAux(ctx)); err != nil {
		v.log.Debug("lite topics not removed at a broker", "addr", v.addr, "err", err)
	}
}

// send sends a change of the member, unless that has a client id.
func (v *server) send(ctx context.Context, c wire.LiteChange) error {
	c.ClientID, c.Group, c.Topic = cmp.Or(c.ClientID, v.id), v.group, v.topic
	began := time.Now()
	_, err := v.rt.Call(ctx, v.addr, c.Command())
	v.roundTrip.Store(int64(time.Since(began)))
	return v.explain(err)
}
