package pairs

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// callTime is how long each call takes at least, so that concurrent calls overlap in virtual time.
const callTime = 10 * time.Millisecond

// A call is one call of the router by the consumer.
type call struct {
	msgs         []*rocketmq.MessageView
	began, ended time.Time // ended is zero while the call runs
	err          error
}

func (c call) overlaps(other call) bool {
	return c.began.Before(other.ended) && other.began.Before(c.ended)
}

// A run is one event in one call of the function of a route.
type run struct {
	script *script
	m      *rocketmq.MessageView
	ctx    context.Context // that the function got for this event
	tx     *sql.Tx         // nil without an inbox
	batch  int             // the number of events in the call of the function
	// effective says that the function has succeeded, and that its transaction, if any, has committed.
	// For a transaction it is only known after the service has stopped; see readEffects.
	effective bool
}

// A journal records what a service has done. It is safe for concurrent use.
type journal struct {
	changed chan struct{} // wakes await to check its condition again

	mu      sync.Mutex
	scripts []*script
	calls   []call
	runs    []run
}

func newJournal() *journal { return &journal{changed: make(chan struct{}, 1)} }

// update changes the journal, or the variables of a feature, under the lock.
func (j *journal) update(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f()
	select {
	case j.changed <- struct{}{}:
	default:
	}
}

func snapshot[T any](j *journal, list *[]T) []T {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(*list)
}

func (j *journal) allScripts() []*script { return snapshot(j, &j.scripts) }
func (j *journal) allCalls() []call      { return snapshot(j, &j.calls) }
func (j *journal) allRuns() []run        { return snapshot(j, &j.runs) }

func (j *journal) addScript(e *script) { j.update(func() { j.scripts = append(j.scripts, e) }) }

func (j *journal) script(id string) *script {
	all := j.allScripts()
	return all[slices.IndexFunc(all, func(e *script) bool { return e.id == id })]
}

func (j *journal) addRun(r run) (index int) {
	j.update(func() {
		index = len(j.runs)
		j.runs = append(j.runs, r)
	})
	return index
}

func (j *journal) markEffective(index int) { j.update(func() { j.runs[index].effective = true }) }

// recordCalls is the outermost middleware of the consumer.
func (j *journal) recordCalls(next consumer.Handler) consumer.Handler {
	return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		var index int
		j.update(func() {
			index = len(j.calls)
			j.calls = append(j.calls, call{msgs: slices.Clone(msgs), began: time.Now()})
		})
		time.Sleep(callTime)
		for _, m := range msgs {
			if hold := j.script(idOf(m)).hold; hold != nil {
				select {
				case <-hold:
				case <-ctx.Done():
				}
			}
		}
		err := next.Handle(ctx, msgs)
		j.update(func() {
			j.calls[index].ended = time.Now()
			j.calls[index].err = err
		})
		return err
	})
}

func (j *journal) callsWith(e *script) []call {
	return slices.DeleteFunc(j.allCalls(), func(c call) bool {
		return !slices.ContainsFunc(c.msgs, func(m *rocketmq.MessageView) bool { return idOf(m) == e.id })
	})
}

// results counts the deliveries of an event that were done, and the deliveries that failed. Untried ones are neither.
func (j *journal) results(e *script) (done, failed int) {
	for _, c := range j.allCalls() {
		for i, m := range c.msgs {
			if idOf(m) != e.id || c.ended.IsZero() {
				continue
			}
			switch outcome, _ := consumer.OutcomeOf(consumer.ErrorOf(c.err, i)); outcome {
			case rocketmq.ConsumeDone:
				done++
			case rocketmq.ConsumeUntried:
			default:
				failed++
			}
		}
	}
	return done, failed
}

// String lists the calls, for the message of a failure.
func (j *journal) String() string {
	var b strings.Builder
	for _, c := range j.allCalls() {
		fmt.Fprint(&b, c.began.Format("04:05.000"))
		for _, m := range c.msgs {
			fmt.Fprintf(&b, " %s(%s, queue %d, attempt %d)", idOf(m), m.Tag, m.Queue.ID, m.Attempt)
		}
		fmt.Fprintf(&b, ": %v\n", c.err)
	}
	return b.String()
}
