package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A plan has the faults for the steps of the first run.
type plan struct {
	Config
	first  *record
	faults []*fault
	names  map[string]string // of messages, by key: topic/tag-number
	ranks  map[string]int    // the numbers in those names
	gaps   []string          // what is not explored, and why
}

func newPlan(cfg Config, first *record, groups []string) *plan {
	p := &plan{Config: cfg, first: first, names: map[string]string{}, ranks: map[string]int{}}
	p.nameMessages()
	calls := slices.SortedFunc(slices.Values(first.calls), func(a, b *call) int { return compareSteps(&a.step, &b.step) })
	for _, c := range calls {
		p.addCall(c)
	}
	for _, m := range first.messages {
		p.addSend(m)
	}
	for _, tx := range first.transactions {
		p.addTransaction(tx)
	}
	for _, group := range groups {
		if !slices.ContainsFunc(calls, func(c *call) bool { return IsNameOf(group, c.consumer.Group) }) {
			p.addGap("the group %s, as no handler of it was called through a client of the cluster", group)
		}
	}
	// If the runs do not suffice, the first message of each kind matters more than the tenth of one kind.
	slices.SortStableFunc(p.faults, func(a, b *fault) int { return cmp.Or(a.rank-b.rank, strings.Compare(a.key, b.key)) })
	return p
}

// IsNameOf reports whether a name at the brokers is the given name of a client, with or without a namespace.
func IsNameOf(atBroker, atClient string) bool {
	return atBroker == atClient || strings.HasSuffix(atBroker, "%"+atClient)
}

// compareSteps orders steps as the test has caused them, whatever the timing.
func compareSteps(a, b *step) int { return cmp.Or(a.phase-b.phase, strings.Compare(a.key, b.key)) }

func (p *plan) nameMessages() {
	counts := map[string]int{}
	for _, m := range slices.SortedFunc(slices.Values(p.first.messages), func(a, b *message) int { return strings.Compare(a.key, b.key) }) {
		counts[m.label()]++
		p.ranks[m.key] = counts[m.label()]
		p.names[m.key] = m.label() + "-" + strconv.Itoa(p.ranks[m.key])
	}
}

func (p *plan) addGap(format string, args ...any) {
	if gap := fmt.Sprintf(format, args...); !slices.Contains(p.gaps, gap) {
		p.gaps = append(p.gaps, gap)
	}
}

// add adds a fault with the fields of at, whose subtest is the beginning of the name.
func (p *plan) add(at fault, k *kind, suffix string) {
	at.kind = k
	at.subtest += k.name + suffix
	p.faults = append(p.faults, &at)
}

// faultOf returns the fields that the faults of a delivery share. It reports false if the delivery is not explored.
func (p *plan) faultOf(c *call, d delivery) (at fault, ok bool) {
	group := c.consumer.Group
	if c.consumer.Broadcast {
		p.addGap("the group %s, which broadcasts and so has no retries", group)
		return fault{}, false
	}
	at = fault{
		subtest: nameElement(group) + "/" + p.names[d.message.key] + "/",
		subject: p.names[d.message.key] + " for " + group,
		key:     d.key,
		rank:    p.ranks[d.message.key],
	}
	if d.nth == 1 {
		return at, true
	}
	// The last call of a message that is retried does its work. The calls between fail like the first.
	isLater := func(other *call) bool {
		return slices.ContainsFunc(other.deliveries, func(o delivery) bool {
			return o.message == d.message && other.consumer.Group == group && o.nth > d.nth
		})
	}
	if slices.ContainsFunc(d.calls, isLater) {
		p.addGap("the calls of %s between the first and the last for a message", group)
		return fault{}, false
	}
	at.subtest += "call-" + strconv.Itoa(d.nth) + "/"
	return at, true
}

func (p *plan) addCall(c *call) {
	for _, d := range c.deliveries {
		at, ok := p.faultOf(c, d)
		if !ok {
			continue
		}
		p.addHolds(at, c, d)
		if d.key != c.key {
			continue // The faults below strike the whole batch.
		}
		// An ordered consumer has one call for a queue at a time, also while the queue moves.
		if !c.consumer.Ordered {
			p.add(at, twiceAtOnce, "")
		}
		p.add(at, cancelled, "")
		p.addPoints(at, c)
	}
}

// addHolds adds the faults that hold a message back.
func (p *plan) addHolds(at fault, c *call, d delivery) {
	at.delay = min(max(p.lastStep().Sub(c.began), 0)+time.Second, p.horizon())
	if c.failure == "" {
		again := at
		if c.consumer.Ordered {
			again.delay = time.Millisecond // Nothing of its queue may pass it.
		}
		p.add(again, repeated, "")
	}
	if d.nth > 1 {
		return
	}
	p.add(at, overtaken, "")
	if partner, ok := p.partnerOf(c, d); ok && !c.consumer.Ordered {
		overlap := at
		overlap.partner = partner
		p.add(overlap, overlapping, "")
	}
	timer := p.nextTimer(c, d)
	if timer == nil {
		return
	}
	at.delay = timer.due().Sub(c.began) + timerMargin
	switch {
	case at.delay > p.horizon():
		p.addGap("messages that come after the timer %s, because its %s take too long without ManualClock", timer.label(), timer.delay)
	case slices.ContainsFunc(p.first.waits, func(w waitRecord) bool { return w.kind == NextTimer }):
		p.addGap("messages that come after a timer, because AdvanceToNext would then find none; use Advance")
	default:
		p.add(at, late, "")
	}
}

// horizon returns the longest time for which a message is held back. Virtual time is not free, as heartbeats go on.
func (p *plan) horizon() time.Duration {
	switch {
	case p.ManualClock:
		return 1 << 62
	case p.Virtual:
		return time.Hour + time.Minute
	}
	return 10 * time.Second
}

// lastStep returns when the last step has ended that no timer has caused.
func (p *plan) lastStep() (last time.Time) {
	note := func(s *step) {
		if s.ended.After(last) && !s.follows((*message).isTimer) {
			last = s.ended
		}
	}
	for _, m := range p.first.messages {
		note(&m.step)
		if m.isTimer() || m.follows((*message).isTimer) {
			continue
		}
		for _, c := range m.calls {
			note(&c.step)
		}
	}
	for _, tx := range p.first.transactions {
		note(&tx.step)
	}
	return last
}

// nextTimer returns the first timer that is due after a call and does not depend on its message, or nil.
func (p *plan) nextTimer(c *call, d delivery) (next *message) {
	isOwn := func(m *message) bool { return m == d.message }
	for _, m := range p.first.messages {
		if !m.isTimer() || isOwn(m) || m.follows(isOwn) || !m.due().After(c.began) {
			continue
		}
		if next == nil || m.due().Before(next.due()) {
			next = m
		}
	}
	return next
}

// partnerOf returns the key of the next first delivery of a subscription that does not depend on d.
func (p *plan) partnerOf(c *call, d delivery) (key string, ok bool) {
	isOwn := func(m *message) bool { return m == d.message }
	candidates := map[*message]string{}
	for _, other := range p.first.calls {
		if other == c || other.subscription() != c.subscription() {
			continue
		}
		for _, o := range other.deliveries {
			if o.nth == 1 && compareSteps(&o.step, &d.step) > 0 && !o.follows(isOwn) && !o.isTimer() {
				candidates[o.message] = o.key
			}
		}
	}
	if len(candidates) == 0 {
		return "", false
	}
	next := slices.MinFunc(slices.Collect(maps.Keys(candidates)), func(a, b *message) int { return compareSteps(&a.step, &b.step) })
	return candidates[next], true
}

// addPoints adds the faults that interrupt a call.
func (p *plan) addPoints(at fault, c *call) {
	unseen := len(c.operations) == 0
	for i, o := range c.operations {
		at.point = point{operation: o.operationID}
		suffix := "-" + strconv.Itoa(i+1)
		unseen = unseen || o.derives
		p.add(at, cancelledAt, suffix)
		// Inside a transaction of package sqlmq, another call would wait for its outcome, and a commit has faults of its own.
		if o.inTransaction {
			continue
		}
		if i == len(c.operations)-1 && !o.derives {
			p.add(at, cancelledEnd, suffix)
		}
		if o.pausable && !c.consumer.Ordered {
			p.add(at, takenOver, suffix)
		}
	}
	// Operations with a derived context are found by their time, which is the same in each run only if it is virtual.
	took := c.ended.Sub(c.began)
	if !unseen || !p.Virtual || p.ManualClock || took < time.Millisecond {
		return
	}
	for _, percent := range []time.Duration{31, 97} { // These are unlikely to coincide with a timer of the handler.
		at.point = point{after: took * percent / 100}
		suffix := fmt.Sprintf("-%dpct", percent)
		p.add(at, cancelledAt, suffix)
		if !c.consumer.Ordered {
			p.add(at, takenOver, suffix)
		}
	}
}

// faultIn returns the fields that the faults of a handler's step share. what names the step in a subtest, without its number.
func (p *plan) faultIn(s *step, what string) (at fault, ok bool) {
	at, ok = p.faultOf(s.parent, s.parent.least())
	at.key = s.key
	if s.nth > 1 {
		what += "-" + strconv.Itoa(s.nth)
	}
	at.subtest += what + "-"
	at.rank = max(at.rank, s.nth)
	return at, ok
}

func (p *plan) addSend(m *message) {
	if m.foreign || m.outbox {
		return // A message of the outbox shares the fate of its transaction.
	}
	name := p.names[m.key]
	at := fault{subtest: "send/" + name + "/", key: m.key, rank: p.ranks[m.key]}
	if m.parent != nil {
		var ok bool
		at, ok = p.faultIn(&m.step, "send-"+strings.ReplaceAll(strings.TrimSuffix(m.label(), "/message"), "/", "-"))
		if !ok {
			return
		}
	}
	at.subject = name
	p.add(at, sendFails, "")
	p.add(at, sendUnconfirmed, "")
	groups := map[string]bool{}
	for _, c := range m.calls {
		groups[c.consumer.Group] = true
	}
	at.calls = len(groups)
	if !m.half {
		if at.calls > 0 && !m.isTimer() {
			p.add(at, sendReturnsLate, "")
		}
		return
	}
	p.add(at, decisionLost, "")
	// The service's own timeouts may prevent an early check, and they only apply in virtual time.
	if p.Virtual && !p.ManualClock {
		p.add(at, checkedEarly, "")
	} else {
		p.addGap("checks that come during a local transaction, which need Virtual")
	}
}

func (p *plan) addTransaction(tx *transaction) {
	at := fault{
		subtest: fmt.Sprintf("transaction/%s-%d/", tx.function, tx.nth),
		subject: "the transaction of " + tx.function,
		key:     tx.key,
		rank:    tx.nth,
	}
	if tx.parent != nil {
		var ok bool
		at, ok = p.faultIn(&tx.step, "transaction")
		if !ok {
			return
		}
		at.subject = "the transaction of " + tx.parent.consumer.Group + " for " + p.names[tx.parent.least().message.key]
	}
	p.add(at, beginsLate, "")
	if !tx.committed {
		return
	}
	if tx.parent != nil && tx.nth == 1 {
		at.subtest = strings.TrimSuffix(at.subtest, "transaction-")
	}
	p.add(at, commitConflicts, "")
	p.add(at, commitFails, "")
	p.add(at, commitUnconfirmed, "")
}
