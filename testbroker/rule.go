package testbroker

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Rule selects requests and says what happens to them. [Cluster.On] begins a
// rule, and a method that returns a [Handle] puts it into force:
//
//	busy := cluster.On(testbroker.SendMessage).Topic("orders").Times(2).Reply(rocketmq.CodeSystemBusy, "busy")
//
// If several rules select a request, the first one applies; those of
// [Rule.Observe] always do. Rules stay in force when servers restart. A Rule
// must not be used concurrently.
type Rule struct {
	c        *Cluster
	where    string // file:line of the call of On
	ops      []Op
	text     string // the calls that made it, for messages
	topic    string
	group    string
	server   string
	filter   func(*Call) bool
	skip     int
	times    int // 0: no limit
	after    bool
	optional bool
	complete bool // a method that returns a Handle was called; guarded by faults.mu
}

// On begins a rule for requests of the given kinds, or for all requests. If
// the rule is never applied, the test fails when the cluster is closed; see
// [Rule.Optional]. It also fails if the rule does not say what happens to the
// requests.
//
// Producers combine sends that pile up (producer.WithAutoBatch). So that a rule sees and counts
// each send, the cluster refuses such batches while the rule is in force, and the messages come
// singly. A rule that names [SendBatch] gets the batches instead.
func (c *Cluster) On(ops ...Op) *Rule {
	r := &Rule{c: c, ops: ops, text: "On("}
	for i, o := range ops {
		if i > 0 {
			r.text += ", "
		}
		r.text += o.String()
	}
	r.text += ")"
	if _, file, line, ok := runtime.Caller(1); ok {
		r.where = filepath.Base(file) + ":" + strconv.Itoa(line)
	}
	c.faults.addRule(r)
	return r
}

// Topic restricts the rule to requests about a topic. Retries have the topic
// %RETRY%group.
func (r *Rule) Topic(name string) *Rule { r.topic = name; return r.describe("Topic", name) }

// Group restricts the rule to requests of a producer or consumer group.
func (r *Rule) Group(name string) *Rule { r.group = name; return r.describe("Group", name) }

// Server restricts the rule to one server, for example broker-a, its slave broker-a-1, or
// namesrv-0. The rule stays with that server when another one becomes the master.
func (r *Rule) Server(name string) *Rule { r.server = name; return r.describe("Server", name) }

// Where restricts the rule to requests for which f returns true. f runs on
// goroutines of the servers, concurrently for different connections. It must
// not block or call FailNow.
func (r *Rule) Where(f func(*Call) bool) *Rule {
	r.filter = f
	r.text += ".Where(...)"
	return r
}

// Skip makes the rule ignore the first n requests.
func (r *Rule) Skip(n int) *Rule { r.skip = max(n, 0); return r.describe("Skip", n) }

// Times ends the rule after n requests. By default it ends with
// [Handle.Remove].
func (r *Rule) Times(n int) *Rule { r.times = max(n, 0); return r.describe("Times", n) }

// AfterApply lets the server carry out the request, and applies the rule to
// its answer. This causes the classic duplicate, a send whose answer is lost:
//
//	cluster.On(testbroker.SendMessage).AfterApply().Times(1).Disconnect()
//
// One-way requests have no answer, so the rule ignores them.
func (r *Rule) AfterApply() *Rule { r.after = true; r.text += ".AfterApply()"; return r }

// Optional lets the test pass if the rule is never applied.
func (r *Rule) Optional() *Rule { r.optional = true; return r }

func (r *Rule) describe(method string, arg any) *Rule {
	r.text += fmt.Sprintf(".%s(%#v)", method, arg)
	return r
}

// Reply answers requests with a code and a remark. The server does not see
// them, or with [Rule.AfterApply] its own answer is replaced.
func (r *Rule) Reply(code rocketmq.Code, remark string) *Handle {
	return r.install("Reply", func(_ *Handle, c *tapConn, dir int, _ []byte, f *wire.Frame) []byte {
		return c.reply(dir, f, code, remark)
	})
}

// reply answers the request f, or replaces the response f. It returns the frame to forward.
func (c *tapConn) reply(dir int, f *wire.Frame, code rocketmq.Code, remark string) []byte {
	answer := wire.Command{Code: int32(code), Remark: remark}
	if c.t.server == proxyName {
		answer.Ext = wire.ProxyFields(nil)
	}
	b := answer.Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: f.Opaque, Encoding: f.Encoding, JavaVersion: int32(c.t.imitates)})
	switch {
	case f.IsResponse():
		return b
	case !f.IsOneway():
		c.inject(opposite(dir), b)
	}
	return nil
}

// Delay holds requests back for d of real time. Others may overtake them.
func (r *Rule) Delay(d time.Duration) *Handle {
	return r.install("Delay", func(_ *Handle, c *tapConn, dir int, frame []byte, _ *wire.Frame) []byte {
		c.afterFunc(d, func() { c.inject(dir, frame) })
		return nil
	})
}

// Drop loses requests. The client runs into its timeout. For a send over gRPC, the proxy
// reports after a second that the broker has not responded.
func (r *Rule) Drop() *Handle {
	return r.install("Drop", func(_ *Handle, c *tapConn, _ int, _ []byte, f *wire.Frame) []byte {
		c.reportLostSend(f)
		return nil
	})
}

// Disconnect loses requests and closes their connections, which fails other
// requests there.
func (r *Rule) Disconnect() *Handle {
	return r.install("Disconnect", func(_ *Handle, c *tapConn, _ int, _ []byte, _ *wire.Frame) []byte {
		c.abort()
		return nil
	})
}

// Corrupt replaces requests by what f returns. frame is the whole frame with
// its length, and f may change it in place. f runs on goroutines of the
// servers. It must not block or call FailNow.
func (r *Rule) Corrupt(f func(frame []byte) []byte) *Handle {
	return r.install("Corrupt", func(_ *Handle, _ *tapConn, _ int, frame []byte, _ *wire.Frame) []byte { return f(frame) })
}

// Hold keeps requests back until [Handle.Release]. Others on the same
// connection pass.
func (r *Rule) Hold() *Handle {
	h := r.newHandle("Hold", func(h *Handle, c *tapConn, dir int, frame []byte, _ *wire.Frame) []byte {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.released {
			return frame
		}
		h.held = append(h.held, func() { c.inject(dir, frame) })
		return nil
	})
	h.holds = true
	r.c.faults.install(r, h)
	return h
}

// Observe calls f for each request, which is then served as usual. f runs on
// goroutines of the servers, concurrently for different connections. It must
// not block or call FailNow.
func (r *Rule) Observe(f func(*Call)) *Handle {
	h := r.newHandle("Observe", nil)
	h.observe = f
	r.c.faults.install(r, h)
	return h
}

// act applies a rule's action to a frame. It returns the frame to forward, or nil
// to forward nothing. The caller holds no locks.
type act func(h *Handle, c *tapConn, dir int, frame []byte, f *wire.Frame) []byte

func (r *Rule) newHandle(what string, do act) *Handle {
	return &Handle{rule: *r, text: r.text + "." + what + " at " + r.where, do: do, f: r.c.faults, hitsChanged: make(chan struct{})}
}

func (r *Rule) install(what string, do act) *Handle {
	h := r.newHandle(what, do)
	r.c.faults.install(r, h)
	return h
}

// Handle is a rule in force. All methods are safe for concurrent use.
type Handle struct {
	rule    Rule // immutable
	text    string
	do      act         // nil for Observe
	observe func(*Call) // only for Observe
	holds   bool        // requests are kept in held
	f       *faults

	mu          sync.Mutex // guards the fields below
	matched     int        // requests that the rule selected, including skipped ones
	hits        int        // requests that the rule was applied to
	removed     bool
	released    bool
	held        []func()
	hitsChanged chan struct{} // closed and replaced when hits grows
}

// Hits returns how many requests the rule has been applied to.
func (h *Handle) Hits() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hits
}

// Wait waits until the rule has been applied to n requests.
//
// When ctx ends, Wait returns the cause. If ctx has no deadline, it gives up
// after 30 seconds, or after ten minutes with [Virtual].
func (h *Handle) Wait(ctx context.Context, n int) error {
	ctx, cancel := h.rule.c.bounded(ctx)
	defer cancel()
	for {
		h.mu.Lock()
		hits, news := h.hits, h.hitsChanged
		h.mu.Unlock()
		if hits >= n {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("testbroker: the rule %s was applied to %d of %d requests: %w", h.text, hits, n, context.Cause(ctx))
		case <-h.f.g.Context().Done():
			return fmt.Errorf("testbroker: the rule %s was applied to %d of %d requests: %w", h.text, hits, n, errClosed)
		}
	}
}

// Release passes on what [Rule.Hold] has kept, oldest first, and ends the
// rule.
func (h *Handle) Release() {
	h.f.remove(h)
	h.mu.Lock()
	h.removed, h.released = true, true
	held := h.held
	h.held = nil
	h.mu.Unlock()
	for _, pass := range held {
		pass()
	}
}

// Remove ends the rule. Requests that it holds pass at once, those that it
// delays when their time has come.
func (h *Handle) Remove() { h.Release() }

// concerns reports whether a request is of the kind, the topic, the group and the server of the rule.
func (r *Rule) concerns(c *Call) bool {
	if (c.Op == QueryOffset || c.Op == CommitOffset) && wire.IsSpareQueue(int32(c.Queue)) {
		return false // That is no offset, and a rule that counts commits would be used up by it.
	}
	return (len(r.ops) == 0 || slices.Contains(r.ops, c.Op) || slices.Contains(r.ops, Op(c.Code))) &&
		(r.topic == "" || slices.Contains(c.topics, r.topic)) &&
		(r.group == "" || slices.Contains(c.groups, r.group)) &&
		(r.server == c.Server || r.server == "" && !c.inTransit)
}

// wantsSingles reports whether the rule is in force for the messages of a batch, if they come singly.
func (h *Handle) wantsSingles(batch *Call) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rule.concerns(batch) && !slices.Contains(h.rule.ops, SendBatch) && !h.endedLocked()
}

func (h *Handle) endedLocked() bool {
	return h.removed || h.rule.times > 0 && h.matched >= h.rule.skip+h.rule.times
}

// matches reports whether the rule applies to a request, and counts the request.
func (h *Handle) matches(c *Call) bool {
	r := &h.rule
	if !r.concerns(c) || r.after && c.Oneway || r.filter != nil && !r.filter(c) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.endedLocked() {
		return false
	}
	h.matched++
	return h.matched > r.skip
}

// countHit counts a request that the rule was applied to.
func (h *Handle) countHit() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hits++
	close(h.hitsChanged)
	h.hitsChanged = make(chan struct{})
}

// unused returns an error message if the rule was never applied and is not
// optional, or "".
func (h *Handle) unused() string {
	if h.rule.optional || h.Hits() > 0 {
		return ""
	}
	return "the rule " + strings.TrimSpace(h.text) + " was never applied"
}
