package explore

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// Cluster is what a run needs of its cluster.
type Cluster interface {
	// Now returns the brokers' time.
	Now() time.Time
	// DelayOf returns how long the brokers hold a message with a delay.
	DelayOf(d rocketmq.Delay) time.Duration
	// PassTime returns when the brokers' time has reached until.
	PassTime(ctx context.Context, until time.Time) error
	// Settle is WaitSettled, and Finish is WaitFinished.
	Settle(ctx context.Context, outboxes []Outbox) error
	Finish(ctx context.Context, outboxes []Outbox) error
	// CheckTransactions lets the time for the first check of a half message pass, and waits for the producer's response.
	CheckTransactions(ctx context.Context) error
	// Pending returns the work that is left.
	Pending(ctx context.Context) (Pending, error)
	// Groups returns the names of the consumer groups.
	Groups() []string
}

// Outbox is a store of package sqlmq.
type Outbox = interface{ WaitSent(context.Context) error }

// Pending counts the messages of a cluster that are not finished. Timers are not counted.
type Pending struct {
	Due     int64 // can be handled now
	Waiting int64 // wait for a retry or for a check
}

// A Run is one execution of a test, with one fault or none. Pass it to the clients as a hook.
type Run struct {
	explorer *explorer
	fault    *fault // nil in the first run
	cluster  Cluster
	began    time.Time // by the brokers' clock

	mu sync.Mutex // guards the fields below, and all steps of the record
	record
	ended   bool // the test's function has returned, so steps are not recorded and get no fault
	claimed bool // the fault's step has begun
	faulted bool // the fault has taken effect
	running map[*call]bool
	// changed is closed and replaced when a call ends.
	changed  chan struct{}
	lastWait time.Time // when the last wait has returned, or the test has begun
	hold     hold
	verdict  verdict
	story    []string
	omitted  int // lines that did not fit into the story
}

var (
	_ inject.Injector      = (*Run)(nil)
	_ rocketmq.HookConsume = (*Run)(nil)
)

func newRun(x *explorer, f *fault) *Run {
	return &Run{
		explorer: x,
		fault:    f,
		verdict:  verdict{contexts: map[<-chan struct{}]bool{}},
		running:  map[*call]bool{},
		byID:     map[string]*message{}, counts: map[string]int{},
	}
}

// begin is called before the test's function, and in its bubble, as waiting for a channel from outside would stop virtual time.
func (r *Run) begin(cluster Cluster) {
	r.cluster = cluster
	r.began = cluster.Now()
	r.lastWait = time.Now()
	r.changed = make(chan struct{})
}

// end is called after the test's function. The steps of its clean-up are not explored.
func (r *Run) end(skipped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.skipped = skipped
	r.ended = true
	r.hold.active = false
}

// HasFault reports whether the run injects a fault.
func (r *Run) HasFault() bool { return r.fault != nil }

// claimLocked returns the run's fault if it belongs to the step with the given key. It does so once, unless the claim is released.
func (r *Run) claimLocked(key string) *fault {
	if r.fault == nil || r.claimed || r.ended || !r.fault.isAt(key) {
		return nil
	}
	r.claimed = true
	return r.fault
}

// releaseClaim is called when a step has ended. If its fault f has not taken effect, the next retry gets that fault.
func (r *Run) releaseClaim(f *fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f != nil && !r.faulted {
		r.claimed = false
	}
}

// noteFault notes that the fault takes effect now, in a call or outside of handlers if c is nil.
func (r *Run) noteFault(c *call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faulted = true
	if c != nil {
		c.faulted = true
	}
	r.verdict.callerHasError = c == nil && r.fault.returnsError()
	// The steps just before the fault are enough to understand it.
	r.story = r.story[max(len(r.story)-linesBefore, 0):]
	r.tellLocked("FAULT: %s", r.fault)
}

// The story has at most this many lines before the fault, and in all.
const (
	linesBefore = 4
	linesInAll  = 20
)

// tellLocked adds a line to the story.
func (r *Run) tellLocked(format string, args ...any) {
	if r.fault == nil || r.ended {
		return
	}
	if r.faulted && len(r.story) >= linesInAll {
		r.omitted++
		return
	}
	at := r.cluster.Now().Sub(r.began).Round(time.Millisecond)
	r.story = append(r.story, fmt.Sprintf("%9s  ", at)+fmt.Sprintf(format, args...))
}

// quoted returns the text of an error as one line. It calls the user's code, so the caller must not hold the lock.
func quoted(err error) string { return fmt.Sprintf("%.200q", err) }

// nameOf returns the name of a message in the story. Messages that the first run lacks have no number.
func (r *Run) nameOf(m *message) string {
	if name, ok := r.explorer.plan.names[m.key]; ok {
		return name
	}
	return m.label()
}

// writeStory explains a run that has failed.
func (r *Run) writeStory(w io.Writer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.faulted {
		fmt.Fprintln(w, "The test has failed before its fault, although the first run has passed. So it fails by chance, or needs a fresh state for each run.")
		return
	}
	fmt.Fprintf(w, "Fault: %s.\n", r.fault)
	fmt.Fprintf(w, "In production: %s.\n", r.fault.cause)
	for _, line := range r.story {
		fmt.Fprintln(w, line)
	}
	if r.omitted > 0 {
		fmt.Fprintf(w, "%9s  and %d more steps\n", "", r.omitted)
	}
	for _, c := range r.failingLocked() {
		fmt.Fprintf(w, "Last error of %s, for %s\n", c.consumer.Group, c.failure)
	}
}

// failingLocked returns the last call of each subscription that has ended with an error.
func (r *Run) failingLocked() (failing []*call) {
	last := map[subscription]*call{}
	for _, c := range r.calls {
		if !c.ended.IsZero() {
			last[c.subscription()] = c
		}
	}
	for _, c := range r.calls {
		if last[c.subscription()] == c && c.failure != "" {
			failing = append(failing, c)
		}
	}
	return failing
}

// pauseUntil returns when done reports true, after a limit, or when ctx ends. It checks after each call of a handler, and holds
// the lock meanwhile. In virtual time the limit is long enough for a handler's remote calls, and costs nothing.
func (r *Run) pauseUntil(ctx context.Context, done func() bool) {
	limit := 100 * time.Millisecond
	if r.explorer.Virtual {
		limit = time.Second
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		r.mu.Lock()
		finished := done()
		changed := r.changed
		r.mu.Unlock()
		if finished {
			return
		}
		select {
		case <-changed:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}
