package testbroker

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// faults holds the rules of a cluster. The taps pass every frame to it as soon as
// there is a rule, or from the start with [Strict] or [Chaos].
type faults struct {
	g      *run.Group // goroutines that write to connections or delay requests
	strict *strict    // nil: not strict
	chaos  *chaos     // nil without the option Chaos
	cuts   *cuts
	ending func(server, addr string) // called before a server learns that the connection of a client ends
	watch  atomic.Bool
	rules  atomic.Pointer[[]*Handle] // in force; the slice is replaced, never modified

	// translated has the local addresses of the connections on which the proxy passes on gRPC calls.
	// Rules cannot see those calls at the proxy.
	translated sync.Map

	mu        sync.Mutex // guards the fields below, and replacing rules
	rulesMade []*Rule    // all that On has returned
	all       []*Handle
}

func newFaults(s *strict, ending func(server, addr string)) *faults {
	f := &faults{g: run.NewGroup(context.Background()), strict: s, cuts: newCuts(), ending: ending}
	f.rules.Store(&[]*Handle{})
	f.watch.Store(s != nil)
	return f
}

// watching reports whether frames must be passed to the rules. Once true, it stays true.
func (f *faults) watching() bool { return f.watch.Load() }

func (f *faults) addRule(r *Rule) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rulesMade = append(f.rulesMade, r)
}

// install puts a rule into force.
func (f *faults) install(r *Rule, h *Handle) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r.complete = true
	f.all = append(f.all, h)
	rules := append(slices.Clone(*f.rules.Load()), h)
	f.rules.Store(&rules)
	f.watch.Store(true)
}

func (f *faults) remove(h *Handle) {
	f.mu.Lock()
	defer f.mu.Unlock()
	rules := slices.DeleteFunc(slices.Clone(*f.rules.Load()), func(x *Handle) bool { return x == h })
	f.rules.Store(&rules)
}

// interferes reports whether a rule is in force that does more than observe.
func (f *faults) interferes() bool {
	return slices.ContainsFunc(*f.rules.Load(), func(h *Handle) bool { return h.do != nil })
}

// unused returns an error message for each rule that was never applied or that has no
// action.
func (f *faults) unused() []string {
	var out []string
	f.mu.Lock()
	all := f.all
	for _, r := range f.rulesMade {
		if !r.complete && !r.optional {
			out = append(out, "the rule "+r.text+" at "+r.where+" has no effect: end it with Reply, Delay, Drop or another method that returns a Handle")
		}
	}
	f.mu.Unlock()
	for _, h := range all {
		if why := h.unused(); why != "" {
			out = append(out, why)
		}
	}
	return out
}

// callID identifies a pending request on a connection. Both sides number their requests
// independently.
type callID struct {
	dir    int // of the request
	opaque int32
}

// pendingCall is a request whose response must be passed to rules or to [Strict].
type pendingCall struct {
	call   *Call
	rules  []*Handle // rules with AfterApply
	strict bool      // Strict checks it
	chaos  onAnswer  // nil: Chaos does not need the response
}

func opposite(dir int) int { return in + out - dir }

// applyRules applies the rules to a frame. It returns the frame to forward, or nil to
// forward nothing. It takes ownership of frame.
func (f *faults) applyRules(c *tapConn, dir int, frame []byte) []byte {
	d := &wire.Frame{}
	if d.Decode(bytes.Clone(frame)) != nil {
		return frame // the server rejects it
	}
	if d.IsResponse() {
		p := c.takePending(callID{opposite(dir), d.Opaque})
		if p == nil {
			return frame
		}
		if p.strict {
			f.strict.checkResponse(p.call, d)
		}
		for _, h := range p.rules {
			frame = h.apply(c, dir, frame, d, p.call)
		}
		if p.chaos != nil {
			frame = p.chaos(frame, d)
		}
		return frame
	}
	call := newCall(d, c.t.server, c.RemoteAddr().String(), dir == out)
	call.inTransit = c.inTransit(d.Code)
	if _, auto := d.Lookup(wire.FieldAutoBatch); auto && slices.ContainsFunc(*f.rules.Load(), func(h *Handle) bool { return h.wantsSingles(call) }) {
		return c.reply(dir, d, rocketmq.CodeNotSupported, "testbroker: a rule needs these messages singly")
	}
	p := &pendingCall{call: call, strict: f.strict != nil && !c.fromProxy()}
	if p.strict {
		f.strict.checkRequest(c, call)
	}
	var now []*Handle
	taken := false // a rule with an action applies; only observers may follow
	for _, h := range *f.rules.Load() {
		switch {
		case h.do != nil && taken || !h.matches(call):
			continue
		case h.rule.after:
			p.rules = append(p.rules, h)
		default:
			now = append(now, h)
		}
		taken = taken || h.do != nil
	}
	if f.chaos != nil && !taken && dir == in {
		frame, p.chaos = f.chaos.apply(c, call, frame)
	}
	if !call.Oneway && (p.strict || len(p.rules) > 0 || p.chaos != nil) {
		c.addPending(callID{dir, d.Opaque}, p)
	}
	for _, h := range now {
		frame = h.apply(c, dir, frame, d, call) // at most one has an action, and observers need no frame
	}
	return frame
}

// apply applies the rule to a frame.
func (h *Handle) apply(c *tapConn, dir int, frame []byte, d *wire.Frame, call *Call) []byte {
	switch {
	case h.observe != nil:
		h.observe(call)
		h.countHit()
		return frame
	case h.holds:
		defer h.countHit() // afterwards, so that a caller of Wait can release the request
	default:
		h.countHit() // before the client notices and the test calls Hits
	}
	return h.do(h, c, dir, frame, d)
}

func (c *tapConn) addPending(id callID, p *pendingCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[id] = p
}

func (c *tapConn) takePending(id callID) *pendingCall {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pending[id]
	delete(c.pending, id)
	return p
}

// connClosed is called for each connection that has ended.
func (f *faults) connClosed(c *tapConn) {
	if f.strict != nil {
		f.strict.connClosed(c)
	}
}
