package interop

import (
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A ledger records what the model's producers were told, what its consumers did, and which faults they met.
// Only the test's goroutine uses sends and lostResponses.
type ledger struct {
	began         time.Time
	sends         []ledgerSend // by the number of the message
	lostResponses bool         // at any time

	mu           sync.Mutex
	groups       map[string]*history
	disturbances []disturbance
	outage       int // the index of the disturbance for a server that is down
	trace        []string
}

func newLedger() *ledger { return &ledger{began: time.Now(), groups: map[string]*history{}} }

type ledgerSend struct {
	receipt *receipt
	at      time.Time
	way     *path
	certain bool // success means that it is stored
	ordered bool // the way to send keeps the order of a key
}

// A history is what one group has done.
type history struct {
	events  []event        // in the order in which they happened
	calls   []*handlerCall // in the order in which they began
	crashed map[int]bool   // by the number of the member
	// untried has the messages that have failed with their batch before it was their turn.
	untried []int
	// passedOver has the first time at which a call has left a message untried. The member had it by then.
	passedOver map[int]time.Time
	// mayLackRetry has the messages whose retry or dead letter a broker may have lost.
	mayLackRetry map[int]bool
}

// An event is a call of a handler that has succeeded, or the beginning of a reset or skip.
type event struct {
	*handlerCall
	reset   bool
	skipped *[]admin.QueueOffset // complete when the skip has ended
}

type handlerCall struct {
	place
	number       int // of the message
	key          string
	member       int
	began, ended time.Time
	failed       bool
	cancelled    bool
	running      bool           // and its member has not crashed
	overlaps     []*handlerCall // the calls in its queue that were running when it began
}

// A place is the position of a message in a queue. A lite topic counts as a queue at each broker.
type place struct {
	queue  rocketmq.Queue
	offset int64
}

func queueOf(m *rocketmq.MessageView) rocketmq.Queue {
	if m.LiteTopic != "" {
		return rocketmq.Queue{Topic: m.LiteTopic, Broker: m.Queue.Broker}
	}
	return m.Queue
}

// log adds a line to the trace, which a script that fails prints.
func (l *ledger) log(format string, args ...any) {
	line := fmt.Sprintf("%9s ", l.clock(time.Now())) + fmt.Sprintf(format, args...)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trace = append(l.trace, line)
}

// logger returns a logger that adds the warnings of a client to the trace, apart from those that
// planned failures cause again and again.
func (l *ledger) logger(group, client string) rocketmq.Option {
	return rocketmq.WithLogger(slog.New(slog.NewTextHandler(traceWriter{l, group, client}, &slog.HandlerOptions{Level: slog.LevelWarn})))
}

type traceWriter struct {
	ledger *ledger
	group  string
	client string
}

var plannedWarning = regexp.MustCompile(`^"(message failed|handler panicked|repeated log lines|heartbeats failed|no name server responded|rebalance incomplete)`)

func (w traceWriter) Write(line []byte) (int, error) {
	_, text, _ := strings.Cut(strings.TrimSpace(string(line)), " msg=")
	// A member can go back long after the outage. Without one, that is no excuse.
	if strings.Contains(text, "after an outage, going back") && w.ledger.disturbedSince(w.group, w.ledger.began) {
		w.ledger.excuse(w.group, repeats|overlaps|moving, 5*time.Second)
	}
	if !plannedWarning.MatchString(text) {
		w.ledger.log("    %s: %s", w.client, text)
	}
	return len(line), nil
}

// clock returns a time as the trace shows it.
func (l *ledger) clock(t time.Time) string { return fmt.Sprintf("%.3fs", t.Sub(l.began).Seconds()) }

func (l *ledger) historyLocked(group string) *history {
	if l.groups[group] == nil {
		l.groups[group] = &history{crashed: map[int]bool{}, mayLackRetry: map[int]bool{}}
	}
	return l.groups[group]
}

func (l *ledger) note(group string, e event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.historyLocked(group)
	h.events = append(h.events, e)
}

func (l *ledger) beginCall(group string, member int, m *rocketmq.MessageView) *handlerCall {
	call := &handlerCall{place: place{queueOf(m), m.Offset}, number: numberOf(m.Body), key: m.ShardingKey, member: member, began: time.Now()}
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.historyLocked(group)
	if h.crashed[member] {
		return call
	}
	for _, other := range h.calls {
		if other.running && other.queue == call.queue {
			call.overlaps = append(call.overlaps, other)
		}
	}
	call.running = true
	h.calls = append(h.calls, call)
	return call
}

func (l *ledger) cancelCall(call *handlerCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	call.cancelled = true
}

func (l *ledger) endCall(group string, call *handlerCall, succeeded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	call.running = false
	call.ended = time.Now()
	call.failed = !succeeded
	if succeeded {
		h := l.historyLocked(group)
		h.events = append(h.events, event{handlerCall: call})
	}
}

func (l *ledger) failUntried(group string, msgs []*rocketmq.MessageView) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.historyLocked(group)
	for _, m := range msgs {
		n := numberOf(m.Body)
		h.untried = append(h.untried, n)
		if h.passedOver == nil {
			h.passedOver = map[int]time.Time{}
		}
		if _, known := h.passedOver[n]; !known {
			h.passedOver[n] = time.Now()
		}
	}
}

// crash ends the calls of a member, whose goroutines outlive its imitated death.
func (l *ledger) crash(group string, member int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.historyLocked(group)
	h.crashed[member] = true
	for _, call := range h.calls {
		if call.member == member {
			call.running = false
		}
	}
}

// losePower excuses the loss of what a broker had not flushed: recent messages, and the copies of failed or moved ones.
func (l *ledger) losePower(moved []*rocketmq.MessageView) {
	const unflushed = 15 * time.Second
	for i, s := range l.sends {
		if time.Since(s.at) < unflushed+aftermath { // It may have waited for a broker.
			l.sends[i].certain, l.sends[i].ordered = false, false
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.groups {
		for _, call := range h.calls {
			if call.failed {
				h.mayLackRetry[call.number] = true
			}
		}
		for _, number := range h.untried {
			h.mayLackRetry[number] = true
		}
	}
	for _, m := range moved {
		if time.Since(m.StoredAt) < unflushed {
			l.historyLocked(m.Properties.Get(wire.PropMovedBy)).mayLackRetry[numberOf(m.Body)] = true
		}
	}
}

// A disturbance is a time in which a fault or an operator affects a group.
type disturbance struct {
	group    string
	effects  effect
	from, to time.Time
}

const allGroups = ""

// An effect is something that a disturbance is, or may cause.
type effect uint8

const (
	repeats      effect = 1 << iota // messages may be handled again
	overlaps                        // two members may work in one lane
	moving                          // FollowFrom is at work, so another member may get the second message of a name first
	cut                             // a member has no network
	lostResponse                    // of a request that was carried out
	delay                           // of requests or responses
	recovery                        // a server is down, or may still seem so through the proxy
)

// excuse records a disturbance that begins now.
func (l *ledger) excuse(group string, effects effect, lasts time.Duration) {
	l.add(disturbance{group, effects, time.Now(), time.Now().Add(lasts)})
}

// excuseSince records a disturbance that ends now.
func (l *ledger) excuseSince(group string, effects effect, from time.Time) {
	l.add(disturbance{group, effects, from, time.Now()})
}

func (l *ledger) add(d disturbance) (index int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disturbances = append(l.disturbances, d)
	return len(l.disturbances) - 1
}

func (l *ledger) beginOutage() {
	l.outage = l.add(disturbance{allGroups, repeats | recovery, time.Now(), time.Now().Add(24 * time.Hour)})
}

func (l *ledger) endOutage() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disturbances[l.outage].to = time.Now()
}

// active reports whether a disturbance with one of the effects has not ended, in any group.
func (l *ledger) active(effects effect) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.disturbances, func(d disturbance) bool { return d.effects&effects != 0 && d.to.After(time.Now()) })
}

// disturbedSince reports whether requests of a group may have failed since a time.
func (l *ledger) disturbedSince(group string, from time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.disturbedLocked(group, cut|lostResponse|delay|recovery, from, time.Now())
}

func (l *ledger) disturbedLocked(group string, effects effect, from, to time.Time) bool {
	return slices.ContainsFunc(l.disturbances, func(d disturbance) bool {
		applies := d.group == allGroups || d.group == group
		return applies && d.effects&effects != 0 && !d.from.After(to) && !d.to.Before(from)
	})
}
