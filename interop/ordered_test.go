//go:build interop

package interop

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
)

// accounts is the number of sharding keys of ordered messages. It is larger than the
// number of queues.
const accounts = 3 * queues

// account gives message i the next sharding key.
func account(m *rocketmq.Message, i int) *rocketmq.Message {
	m.ShardingKey = "account " + strconv.Itoa(i%accounts)
	m.Properties["step"] = strconv.Itoa(i/accounts + 1)
	return m
}

// inOrder lets an ordered member handle a topic. Two messages fail. One succeeds at its
// third attempt, the other becomes a dead letter. Only their own queues wait for them.
func inOrder(t *testing.T, c *cluster, who string) {
	const n = 10 * accounts
	g := newGroup(t, c, "order of "+who)
	g.ordered, g.most = true, 3
	const late, dead = accounts + 1, accounts + 2
	g.send("order", func(i int) (*rocketmq.Message, []producer.SendOption) {
		switch i {
		case n:
			return nil, nil
		case late:
			return account(g.message("order", i, "fail=2"), i), nil
		case dead:
			return account(g.message("order", i, "fail=99"), i), nil
		}
		return account(g.message("order", i, "work=10"), i), nil
	})
	const calls = n + 4
	m := g.join(who)
	g.until(fmt.Sprint(calls, " calls"), func(all []delivery) bool { return len(all) >= calls })
	// Java sends the dead letter with the delay of a retry. The broker of 4.9.7 applies
	// the delay, which is a minute here. Others ignore it.
	atOnce := c.name != "apache 4.9.7" || who == us
	var lying []record
	if letters := "%DLQ%" + g.name; atOnce {
		c.waitRoute(t, letters)
		lying = receiveOurs(t, c, letters, 1)
	}
	g.leave(m)

	faults, duplicates := g.checkOrder(n - 1)
	for _, i := range []int{late, dead} {
		faults = append(faults, g.checkSuspended(g.sender.sent[i])...)
	}
	if s := g.sender.sent[dead]; atOnce && (len(lying) != 1 || lying[0].key() != s.key()) {
		faults = append(faults, fmt.Sprintf("the dead letters are %v, want %s", lying, s.key()))
	} else if atOnce {
		r := original(lying[0])
		if r["p.ORIGIN_MESSAGE_ID"] == s["id"] { // what Java makes of it where it sends the copy itself
			r["p.ORIGIN_MESSAGE_ID"] = s["offsetId"]
		}
		faults = append(append(faults, copied(s, r)...), unchanged(s, r)...)
	}
	line := fmt.Sprintf("%s duplicates %d suspended 4 dead letters %d faults %d", g.counts(), duplicates, len(lying), len(faults))
	if len(faults) > 0 || len(g.all()) != calls || duplicates > 0 {
		t.Fatalf("%s, want %d calls\n%s", line, calls, strings.Join(faults[:min(20, len(faults))], "\n"))
	}
	pairing(c.name, who+" in order"+g.control(who), "%s", line)
}

// checkSuspended checks that a message was handled three times, that its queue
// delivered no other message in between, and that other queues did.
func (g *group) checkSuspended(s record) (faults []string) {
	var calls []delivery
	others := 0
	all := g.all()
	for _, c := range all {
		if c.key() == s.key() {
			calls = append(calls, c)
		}
	}
	if len(calls) != 3 {
		return []string{fmt.Sprintf("%s: %d calls, want 3", s.key(), len(calls))}
	}
	for i, c := range calls {
		if c.record["attempts"] != strconv.Itoa(i) {
			faults = append(faults, fmt.Sprintf("%s: call %d has %s attempts before it", s.key(), i, c.record["attempts"]))
		}
		if i > 0 && time.Duration(c.begin-calls[i-1].end)*time.Microsecond < 950*time.Millisecond {
			faults = append(faults, fmt.Sprintf("%s: suspended for %d us, want 1 s", s.key(), c.begin-calls[i-1].end))
		}
	}
	for _, c := range all {
		if c.key() == s.key() || c.end < calls[0].end || c.begin > calls[2].begin {
			continue
		}
		if others++; c.record["queue"] == s["queue"] {
			faults = append(faults, fmt.Sprintf("%s was handled while its queue was suspended for %s", c.key(), s.key()))
		}
	}
	if others == 0 {
		faults = append(faults, fmt.Sprintf("no message of another queue was handled while %s was suspended", s.key()))
	}
	return faults
}

// lane names the messages that are in order with r: those of its queue, or of its key there.
func (g *group) lane(r record) string {
	if g.byKey {
		return r["queue"] + "/" + r["sharding"]
	}
	return r["queue"]
}

// checkOrder checks all calls of ordered members: each lane has one call at a time, each
// queue one member, and messages are unchanged and in order. If a message is repeated, all
// messages after it in its lane must be repeated, too.
func (g *group) checkOrder(want int) (faults []string, duplicates int) {
	sent, place, length := make(map[string]record), make(map[string]int64), make(map[string]int64)
	for _, s := range g.sender.sent {
		sent[s.key()], place[s.key()] = s, length[g.lane(s)]
		length[g.lane(s)]++
	}
	latest := make(map[string]delivery) // by queue: the call that ends last
	last, next, step := make(map[string]delivery), make(map[string]int64), make(map[string]int64)
	good := make(map[string]bool)
	for _, c := range g.all() {
		s, q := sent[c.key()], g.lane(c.record)
		if s == nil {
			faults = append(faults, c.key()+": received but never sent")
			continue
		}
		faults = append(faults, unchanged(s, c.record)...)
		for _, name := range []string{"queue", "offset", "offsetId"} {
			if s[name] != c.record[name] {
				faults = append(faults, fmt.Sprintf("%s: %s sent %q, received %q", s.key(), name, s[name], c.record[name]))
			}
		}
		other := latest[s["queue"]]
		if c.begin < other.end && c.member != other.member {
			faults = append(faults, fmt.Sprintf("%s and %s had queue %s at once", other.member, c.member, s["queue"]))
		}
		if c.end > other.end {
			latest[s["queue"]] = c
		}
		before, some := last[q]
		if some && c.begin < before.end {
			faults = append(faults, fmt.Sprintf("%s and %s of queue %s were handled at once, by %s and %s", before.key(), c.key(), q, before.member, c.member))
		}
		last[q] = c
		at, key := place[c.key()], s["sharding"]
		if at > next[q] {
			faults = append(faults, fmt.Sprintf("%s of queue %s has place %d, the next is %d", c.key(), q, at, next[q]))
		}
		if some && at > place[before.key()]+1 {
			faults = append(faults, fmt.Sprintf("%s of queue %s came after %s", c.key(), q, before.key()))
		}
		if key != "" {
			if n := c.number(g.t, "p.step"); n > step[key]+1 {
				faults = append(faults, fmt.Sprintf("step %d of %s came after %d", n, key, step[key]))
			} else {
				step[key] = n
			}
		}
		if c.failed && (g.most == 0 || c.number(g.t, "attempts")+1 < int64(g.most)) {
			continue // the message is repeated
		}
		if at < next[q] {
			duplicates++
		}
		next[q] = max(next[q], at+1)
		if !c.failed {
			good[c.key()] = true
		}
	}
	if len(good) != want {
		faults = append(faults, fmt.Sprintf("%d messages were handled, want %d", len(good), want))
	}
	return faults, duplicates
}

// orderedGroup runs our ordered member and that of another client in one group. Ours
// leaves under load and returns, then the other one leaves.
func orderedGroup(t *testing.T, c *cluster, we, who string) {
	g := newGroup(t, c, "ordered group of "+we+" with "+who)
	g.ordered, g.byKey = true, we == usByKey
	other := g.join(who)
	ours := g.join(we)
	g.settle("joining")
	g.load("steady", nil)
	g.load("ours leaves", ours)
	ours = g.join(we)
	g.settle("back")
	g.load("other leaves", other)
	g.leave(ours)

	faults, duplicates := g.checkOrder(len(g.sender.sent))
	by, twice := g.duplicates()
	// Our client commits before it releases a queue. Java's client, when it gives
	// queues to a new member, commits before its handlers have finished, so one message
	// per queue may be repeated. When it leaves, it repeats everything handled since
	// the last commit, which was at most 5 s ago.
	bounds := map[string]int{"joining": queues, "back": queues, "other leaves": loaded}
	for mode, n := range by {
		if n > bounds[mode] {
			faults = append(append(faults, fmt.Sprintf("%d duplicates in %q", n, mode)), twice...)
		}
	}
	line := fmt.Sprintf("%s duplicates %d%s faults %d", g.counts(), duplicates, when(by), len(faults))
	if len(faults) > 0 {
		t.Fatalf("%s\n%s", line, strings.Join(faults[:min(20, len(faults))], "\n"))
	}
	pairing(c.name, we+" and "+who+" in order", "%s", line)
}

// loaded is the number of messages sent while members join and leave.
const loaded = 20 * accounts

// settle sends a message to each queue until every member has handled exactly its
// share, twice in a row. Clients release queues up to a second after a new member has
// joined, and until then two members may handle a queue.
func (g *group) settle(mode string) {
	g.t.Helper()
	good := 0
	for end, round := time.Now().Add(patience), 0; good < 2; round++ {
		if time.Now().After(end) {
			g.t.Fatalf("the members do not share the queues: %s", g.counts())
		}
		first := len(g.sender.sent)
		g.send(mode, func(i int) (*rocketmq.Message, []producer.SendOption) {
			if i == queues {
				return nil, nil
			}
			return g.message(mode, round*queues+i), []producer.SendOption{producer.To(rocketmq.Queue{Topic: g.sender.topic, Broker: brokerName, ID: i})}
		})
		g.handled()
		time.Sleep(500 * time.Millisecond) // time for unexpected messages
		sent := make(map[string]bool)
		for _, s := range g.sender.sent[first:] {
			sent[s.key()] = true
		}
		share, total := make(map[string]int), 0
		for _, c := range g.all() {
			if sent[c.key()] {
				share[c.member]++
				total++
			}
		}
		fair := total == queues
		for _, m := range g.members {
			fair = fair && share[m.name] >= queues/len(g.members)
		}
		if good++; !fair {
			good = 0
		}
	}
}

// load sends messages for at least half a second. A member leaves when half of them are
// sent. load returns when all are handled.
func (g *group) load(mode string, leaver *member) {
	g.t.Helper()
	left := make(chan struct{})
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	// The steps of each account continue where the previous load ended.
	before := 0
	for _, s := range g.sender.sent {
		if s["sharding"] != "" {
			before++
		}
	}
	g.send(mode, func(i int) (*rocketmq.Message, []producer.SendOption) {
		if i == loaded {
			return nil, nil
		}
		if i == loaded/2 && leaver != nil {
			go func() {
				defer close(left)
				leaver.leave()
			}()
		}
		<-pace.C
		work := "work=3"
		if g.byKey && i%accounts%6 == 0 {
			work = "work=80" // other keys overtake these, so a member that leaves has gaps to fill
		}
		return account(g.message(mode, before+i, work), before+i), nil
	})
	if leaver != nil {
		<-left
		g.leave(leaver)
	}
	g.handled()
}

// duplicates counts repeated calls by mode, and returns which member repeated which
// message.
func (g *group) duplicates() (by map[string]int, who []string) {
	calls := make(map[string][]delivery)
	for _, c := range g.all() {
		if !c.failed {
			calls[c.key()] = append(calls[c.key()], c)
		}
	}
	by = make(map[string]int)
	for _, s := range g.sender.sent {
		twice := calls[s.key()]
		by[s["mode"]] += max(len(twice)-1, 0)
		for i := 1; i < len(twice); i++ {
			who = append(who, fmt.Sprintf("%s of queue %s offset %s came to %s, and %d us later to %s",
				s.key(), s["queue"], s["offset"], twice[i-1].member, twice[i].begin-twice[i-1].end, twice[i].member))
		}
	}
	return by, who
}

// when lists the phases in which messages were repeated.
func when(by map[string]int) string {
	var parts []string
	for _, mode := range slices.Sorted(maps.Keys(by)) {
		if by[mode] > 0 {
			parts = append(parts, fmt.Sprint(mode, " ", by[mode]))
		}
	}
	if parts == nil {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}
