package sqlmqtest

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

var killTimers = flag.Int("timers", 1200, "TestKillTimers: the least number of timers in each run")

// While relays, receivers, broker and database are killed with SIGKILL, and moves and cancellations race with the
// relays, no timer is lost or early, none fires after a cancellation that was in time, and none takes effect twice.
//
// All processes run on one machine, so the times of schedulers, database and broker come from one clock.
func TestKillTimers(t *testing.T) {
	// It does not run beside the other tests, whose deadlines do not allow for its load.
	at := func(name, program string, start func(e *env, program, dir, namesrv string) *broker) {
		t.Run(name, func(t *testing.T) {
			for _, tg := range dialects {
				t.Run(tg.name(), func(t *testing.T) {
					t.Parallel()
					r := &timerRun{newKillRun(t, tg, time.Duration(*killTimers)*30*time.Millisecond)}
					r.broker = start(r.env, program, r.dir, r.namesrv)
					r.run()
				})
			}
		})
	}
	at("rmqbroker", buildBroker(t), startOurs)
	if *killApache != "" {
		at("apache", *killApache, startApache)
	}
}

// theRelay is a kind of victim: a scheduler with its relay.
const theRelay = "relay"

// timerRun is a run with timers in place of orders.
type timerRun struct{ *killRun }

func (r *timerRun) run() {
	began := time.Now()
	r.withTimers()
	createStepTable(r.env)
	r.broker.awaitRegistered()
	r.poll("the topic exists", func() bool {
		return admin.New(r.client).CreateTopic(r.ctx, admin.TopicConfig{Name: timerTopic, Queues: 4}) == nil
	})
	r.startServices()
	kinds := []string{theRelay, receiver, theBroker}
	if r.server != nil {
		kinds = append(kinds, database)
	}
	batches := (*killTimers + timerBatch - 1) / timerBatch
	stages := *killRounds * len(kinds)
	size := (batches + stages - 1) / stages * timerBatch
	for range *killRounds {
		for _, i := range r.random.Perm(len(kinds)) {
			r.stage(kinds[i], size)
		}
	}
	// A kill comes too late if this process is held up while the others work.
	for _, kind := range kinds {
		for extra := 0; r.underLoad[kind] == 0 && extra < 10; extra++ {
			r.stage(kind, size<<(extra/2))
		}
	}
	h := r.drain()
	// All changes are in time while no relay works, and in a small run that can be most of the time.
	for extra := 0; !haveRaced(h.races()) && len(h.audit()) == 0 && extra < 5; extra++ {
		r.allow(size)
		h = r.drain()
	}

	r.t.Logf("seed %d, %.0f s: %d timers; %s", seed.Get(r.t), time.Since(began).Seconds(), r.allowed, h.summary())
	for _, kind := range kinds {
		r.t.Logf("kills of the %s: %d, under load: %d", kind, r.kills[kind], r.underLoad[kind])
		assert.Positive(r.t, r.underLoad[kind], "kills of the %s under load", kind)
	}
	faults := h.audit()
	require.Empty(r.t, faults[:min(len(faults), 20)], "%d faults", len(faults))
	require.True(r.t, haveRaced(h.races()), "each kind of change must often be in time, overdue and too late")
}

// haveRaced reports whether each result makes up a twentieth of each kind of change.
func haveRaced(races map[action]raceResults) bool {
	for _, a := range []action{actCancel, actCancelMove, actSchedule} {
		results := races[a]
		if min(results.overdue, results.tooLate) <= (results.inTime+results.tooLate)/20 {
			return false
		}
	}
	return true
}

func (r *timerRun) startServices() {
	for _, kind := range []string{receiver, theRelay} {
		for instance := range 2 {
			r.startService(kind, service{Timers: true, Instance: instance})
		}
	}
}

func (r *timerRun) allow(timers int) {
	r.allowed += timers
	r.exec(fmt.Sprint("UPDATE plan SET allowed = ", r.allowed))
}

// stage allows more timers, and kills a process when a random part of them is set.
func (r *timerRun) stage(kind string, size int) {
	const lastTimer = "SELECT COALESCE(MAX(id), 0) FROM steps"
	moment := r.allowed + 1 + r.random.IntN(size/2+1)
	instances := []int{r.random.IntN(2)}
	if kind == theRelay && r.kills[kind]%2 == 0 {
		instances = []int{0, 1} // Only this is certain to hit the holder of the leases.
	}
	down := time.Duration(r.random.IntN(500)) * time.Millisecond

	// Until the relays have recovered from the last kill, changes would have nothing to race with.
	r.awaitDue(time.Now())
	effects := r.number(lastEffect)
	r.allow(size)
	r.until("timers are set", func() bool { return r.number(lastTimer) >= moment })
	r.until("timers take effect", func() bool { return r.number(lastEffect) > effects })
	// Under load means that timers are taking effect, and that others are about to fire.
	r.kills[kind]++
	if r.timersDueBy(time.Now().Add(100*time.Millisecond)) > 0 {
		r.underLoad[kind]++
	}
	r.restart(kind, down, instances...)
}

func (r *timerRun) timersDueBy(t time.Time) int {
	return r.number(fmt.Sprint("SELECT COUNT(*) FROM rocketmq_timers WHERE due_ms <= ", t.UnixMilli()))
}

// awaitDue waits until the broker has the timers that are due by t.
func (r *timerRun) awaitDue(t time.Time) {
	r.poll("the due timers are in the outbox", func() bool { return r.timersDueBy(t) == 0 })
	last := r.number("SELECT COALESCE(MAX(seq), 0) FROM rocketmq_outbox")
	r.poll("the due timers are sent", func() bool {
		return r.number(fmt.Sprint("SELECT COUNT(*) FROM rocketmq_outbox WHERE seq <= ", last)) == 0
	})
}

// drain waits until only the timers of a fortnight could still take effect, and returns what has happened.
func (r *timerRun) drain() *timerHistory {
	steps := r.allowed
	for timer := 1; timer <= r.allowed; timer++ {
		if changeOf(timer) != noAction {
			steps++
		}
	}
	r.poll("all steps are committed", func() bool { return r.number("SELECT COUNT(*) FROM steps") == steps })
	drained := time.Now().Add(time.Hour)
	r.awaitDue(drained)
	h := &timerHistory{storedMs: map[orderEvent][]int64{}, effects: map[orderEvent]int{}, waiting: map[orderEvent]bool{}, drainedMs: drained.UnixMilli()}
	r.poll("the group has handled all messages", func() bool {
		lag, err := admin.New(r.client).Lag(r.ctx, timerTopic)
		return err == nil && len(lag.Queues) >= 4 && lag.Total() == 0
	})
	for m, err := range admin.New(r.client).Read(r.ctx, timerTopic, admin.Range{}) {
		require.NoError(r.t, err)
		v := r.versionIn(m.Body)
		h.storedMs[v] = append(h.storedMs[v], m.StoredAt.UnixMilli())
	}
	// A retry that waits at the broker is no lag. The audit names what is missing, so this waits only as long as retries can take.
	since := time.Now()
	r.poll("all messages have taken effect", func() bool {
		return r.number("SELECT COUNT(DISTINCT attempt) FROM applied") >= len(h.storedMs) || time.Since(since) > 2*time.Minute
	})

	var err error
	h.steps, err = readSteps(r.ctx, r.db)
	require.NoError(r.t, err)
	require.NoError(r.t, eachRow(r.ctx, r.db, "SELECT id, attempt, step FROM applied", func(timer int, attempt int64, step int) {
		h.effects[orderEvent{Order: timer, Attempt: attempt, Step: step}]++
	}))
	for timer, err := range r.store.Timers(r.ctx, sqlmq.ByTopic(timerTopic)) {
		require.NoError(r.t, err)
		h.waiting[r.versionIn(timer.Message.Body)] = true
	}
	return h
}

func (r *timerRun) versionIn(body []byte) (v orderEvent) {
	require.NoError(r.t, json.Unmarshal(body, &v))
	return v
}

func (h *timerHistory) summary() string {
	copies := 0
	var lateMs []int64
	for _, step := range h.steps {
		if stored := h.storedMs[step.version()]; len(stored) > 0 {
			copies += len(stored) - 1
			lateMs = append(lateMs, slices.Min(stored)-max(step.dueMs, step.beganMs))
		}
	}
	if len(lateMs) == 0 {
		return "none has fired"
	}
	slices.Sort(lateMs)
	races := h.races()
	return fmt.Sprintf("%d versions fired, %d duplicates at the broker, %d took effect, %d still wait; ms late: least %d, median %d, most %d\n"+
		"Cancel %+v\nCancel and Schedule %+v\nSchedule %+v",
		len(lateMs), copies, len(h.effects), len(h.waiting), lateMs[0], lateMs[len(lateMs)/2], lateMs[len(lateMs)-1],
		races[actCancel], races[actCancelMove], races[actSchedule])
}
