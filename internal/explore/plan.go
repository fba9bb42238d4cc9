package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"
)

// A plan has the faults for the steps of the first run.
type plan struct {
	Config
	first    *record
	faults   []*fault
	subtests map[string]bool   // of the faults
	names    map[string]string // of messages, by key: topic/tag-number
	ranks    map[string]int    // the numbers in those names
	gaps     []string          // what is not explored, and why

	lastStep      time.Time                   // when the last step has ended that no timer has caused
	timers        []*message                  // by due time
	deliveries    map[subscription][]delivery // the first ones of all messages but timers, sorted
	subscriptions []subscription              // of those deliveries, sorted
}

func newPlan(cfg Config, first *record, groups []string) *plan {
	p := &plan{Config: cfg, first: first, subtests: map[string]bool{}, names: map[string]string{}, ranks: map[string]int{}, deliveries: map[subscription][]delivery{}}
	p.nameMessages()
	p.index()
	// The last retry of a message comes first, because it has the operations that do the work.
	calls := slices.Clone(first.calls)
	slices.Reverse(calls)
	for _, c := range calls {
		p.addCall(c)
	}
	for _, m := range first.messages {
		p.addSend(m)
	}
	for _, tx := range first.transactions {
		p.addTransaction(tx)
	}
	called := map[string]bool{}
	for _, c := range calls {
		called[c.consumer.Group] = true
	}
	for _, group := range groups {
		_, withoutNamespace, _ := strings.Cut(group, "%")
		if !called[group] && !called[withoutNamespace] {
			p.addGap("the group %s, which has got no message without a fault, or has no handler with a client of the cluster", group)
		}
	}
	// If the runs do not suffice, the first message of each kind matters more than the tenth of one kind.
	slices.SortStableFunc(p.faults, func(a, b *fault) int { return cmp.Or(a.rank-b.rank, strings.Compare(a.key, b.key)) })
	return p
}

func (p *plan) nameMessages() {
	counts := map[string]int{}
	for _, m := range slices.SortedFunc(slices.Values(p.first.messages), func(a, b *message) int { return strings.Compare(a.key, b.key) }) {
		if p.ranks[m.key] > 0 {
			continue // Another retry has sent it again.
		}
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

// add adds a copy of at with the given kind. It appends the name of the kind and the suffix to the name of the subtest.
func (p *plan) add(at fault, k *kind, suffix string) {
	at.kind = k
	at.subtest += k.name + suffix
	if !p.subtests[at.subtest] { // The retries of a message share their faults.
		p.subtests[at.subtest] = true
		p.faults = append(p.faults, &at)
	}
}

// faultOf returns the fields that the faults of a delivery share. It reports false if the delivery is not explored.
func (p *plan) faultOf(c *call, d delivery) (at fault, ok bool) {
	group := c.consumer.Group
	if c.consumer.Broadcast {
		p.addGap("the group %s, which broadcasts and so has no retries at the broker", group)
		return fault{}, false
	}
	at = fault{
		subtest: nameElement(group) + "/" + p.names[d.message.key] + "/",
		subject: p.names[d.message.key] + " for " + group,
		key:     d.key,
		rank:    p.ranks[d.message.key],
	}
	if d.isRetry {
		at.subtest += "retry/"
	}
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
			continue // The faults below apply to the whole batch.
		}
		if c.failure == "" {
			p.add(at, repeated, "")
		}
		if c.consumer.Batch > 1 {
			p.add(at, repeatedInBatch, "")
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
	at.delay = min(max(p.lastStep.Sub(c.began), 0)+time.Second, p.horizon())
	if c.failure == "" && !c.consumer.Ordered {
		p.add(at, repeatedLater, "")
	}
	if d.isRetry {
		return
	}
	p.add(at, overtaken, "")
	for _, s := range p.subscriptions {
		if partner, ok := p.partnerOf(c, d, s); ok {
			p.addOverlap(at, c, s, partner.key)
		}
	}
	timer := p.nextTimer(c, d)
	if timer == nil {
		return
	}
	at.delay = timer.due().Sub(c.began) + timerMargin
	switch {
	case at.delay > p.horizon():
		p.addGap("messages that come after the timer %s, because its %s take too long without ManualClock", timer.label(), timer.delay)
		return
	case len(p.first.waits) == 0:
		p.addGap("messages that come after a timer, because the test calls no wait of the cluster")
		return
	case slices.ContainsFunc(p.first.waits, func(w waitRecord) bool { return w.kind == NextTimer }):
		p.addGap("messages that come after a timer, because AdvanceToNext would then find none; use Advance")
		return
	}
	p.add(at, late, "")
	for _, other := range timer.calls {
		p.addOverlap(at, c, other.subscription(), firstCallKey(timer, other.consumer.Group))
	}
}

// addOverlap adds the fault that makes a call overlap a call of subscription s. That keeps every order: a message that has to
// follow the held message does not arrive.
func (p *plan) addOverlap(at fault, c *call, s subscription, partner string) {
	suffix := "-" + nameElement(s.group) + "-" + nameElement(s.topic)
	at.partner = partner
	p.add(at, overlapping, suffix)
}

// index prepares what addHolds needs for each delivery.
func (p *plan) index() {
	note := func(s *step) {
		if s.ended.After(p.lastStep) && !s.afterTimer {
			p.lastStep = s.ended
		}
	}
	for _, m := range p.first.messages {
		note(&m.step)
		if m.isTimer() {
			p.timers = append(p.timers, m)
		}
	}
	slices.SortStableFunc(p.timers, func(a, b *message) int { return a.due().Compare(b.due()) })
	for _, tx := range p.first.transactions {
		note(&tx.step)
	}
	for _, c := range p.first.calls {
		note(&c.step)
		for _, d := range c.deliveries {
			if !d.isRetry && !d.message.isTimer() && !c.consumer.Broadcast {
				p.deliveries[c.subscription()] = append(p.deliveries[c.subscription()], d)
			}
		}
	}
	for _, all := range p.deliveries {
		slices.SortFunc(all, compareDeliveries)
	}
	p.subscriptions = slices.SortedFunc(maps.Keys(p.deliveries), func(a, b subscription) int {
		return cmp.Or(strings.Compare(a.group, b.group), strings.Compare(a.topic, b.topic))
	})
}

// compareDeliveries orders deliveries as the test has caused them, whatever the timing.
func compareDeliveries(a, b delivery) int {
	return cmp.Or(a.message.phase-b.message.phase, strings.Compare(a.key, b.key))
}

// nextTimer returns the first timer that is due after a call and would fire without its message, or nil.
func (p *plan) nextTimer(c *call, d delivery) *message {
	later := sort.Search(len(p.timers), func(i int) bool { return p.timers[i].due().After(c.began) })
	for _, m := range p.timers[later:] {
		fires := m.withdrawal == nil || len(m.calls) > 0 || m.withdrawal.follows(d.message)
		if fires && m != d.message && !m.follows(d.message) {
			return m
		}
	}
	return nil
}

// partnerOf returns the next delivery to a subscription that is in another call than d, and neither depends on d nor causes it.
func (p *plan) partnerOf(c *call, d delivery, s subscription) (partner delivery, ok bool) {
	all := p.deliveries[s]
	from, _ := slices.BinarySearchFunc(all, d, compareDeliveries)
	for _, other := range all[from:] {
		inSameCall := s == c.subscription() && slices.Contains(other.message.calls, c)
		if !inSameCall && !other.message.follows(d.message) && !d.message.follows(other.message) {
			return other, true
		}
	}
	return delivery{}, false
}

// addPoints adds the faults that interrupt a call.
func (p *plan) addPoints(at fault, c *call) {
	unseen := len(c.operations) == 0
	if unseen {
		p.addGap("single operations of %s for %s, as its handler has not used its context", c.consumer.Group, c.topic)
	}
	for i, o := range c.operations {
		at.point = point{operation: o.operationID}
		suffix := "-" + strconv.Itoa(i+1)
		unseen = unseen || o.derives
		if o.derives {
			p.addGap("single operations of %s after %s, which derives another context", c.consumer.Group, o.location)
		}
		p.add(at, operationFails, suffix)
		p.add(at, cancelledAt, suffix)
		// Inside a transaction of package sqlmq, another call would wait for its outcome, and a commit has faults of its own.
		if o.inTransaction {
			continue
		}
		if i == len(c.operations)-1 && !o.derives {
			p.add(at, cancelledEnd, suffix)
		}
		if !c.consumer.Ordered {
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
		p.addGap("checks that come during a local transaction, which need Virtual without ManualClock")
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
