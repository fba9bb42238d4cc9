package interop

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// This file has the trials about what becomes of a message that fails, waits or ends its process, and what is said about it.

// ownDelayLevels make the default retries quick. By default level 2 has 5 s, and level 3 has 10 s.
var ownDelayLevels = "messageDelayLevel=1s 9s" + strings.Repeat(" 1s", 16) + " 4s"

type nilError struct{ cause error }

func (e *nilError) Error() string { return "nil error" }
func (e *nilError) Unwrap() error { return e.cause }

// outlivesMistakes has a handler that makes another mistake at the first attempt of each of some messages.
func (x *trial) outlivesMistakes() {
	in := &inbox{x: x}
	var tried sync.Map
	o := memberOptions{topic: x.topic("FIFO")}
	x.joinWith(func(ctx context.Context, m *rocketmq.MessageView) error {
		n := numberOf(m.Body)
		if _, again := tried.LoadOrStore(n, nil); again {
			return in.handle(ctx, m)
		}
		switch n {
		case 0:
			return (*nilError)(nil)
		case 1:
			return consumer.RetryAfter(time.Second, (*nilError)(nil))
		case 2:
			panic((*nilError)(nil))
		case 3:
			runtime.Goexit()
		}
		return in.handle(ctx, m)
	}, o)
	in.expect(x.publishMore(o.topic, new([]*rocketmq.Message), 40)...)
	in.requireOnce()
	if x.path.keepsOrder() {
		in.requireOrder()
	}
}

// runUntilCrash runs a member whose process ends when it handles message poison. It returns false if done comes first.
// Its other calls take a moment, so that they end with the process.
func (x *trial) runUntilCrash(in *inbox, o memberOptions, poison int, done func() bool) (crashed bool) {
	l := x.link()
	o.client = l.options()
	var dead atomic.Bool
	m := x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) == poison && !dead.Load() {
			time.Sleep(20 * time.Millisecond)
			l.CutFor(time.Hour)
			dead.Store(true)
		} else {
			time.Sleep(100 * time.Millisecond)
		}
		if dead.Load() {
			<-ctx.Done()
			return errFailed
		}
		return in.handle(ctx, m)
	}, o)
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(context.Background()) })
	defer running.Wait()
	defer func() { _ = m.kill() }()
	x.until("the member has crashed, or is done", func() bool { return dead.Load() || done() })
	if dead.Load() {
		return true
	}
	x.ok(m.Close(x.ctx))
	return false
}

// letters returns the group's dead letters.
func (x *trial) letters() (all []*rocketmq.MessageView) {
	for m, err := range x.d.admin.Read(x.ctx, "%DLQ%"+x.name, admin.Range{}) {
		if err == nil { // The topic is missing at first.
			all = append(all, m)
		}
	}
	return all
}

// givesUpOnCrashingMessage has two attempts for a message that ends the process.
func (x *trial) givesUpOnCrashingMessage() {
	const poison = 5
	in := &inbox{x: x}
	o := memberOptions{topic: x.topic("FIFO"), attempts: 2, invisible: 10 * time.Second}
	mostCrashes := 3 // two attempts and the last call
	if x.d.port == grpcPort {
		mostCrashes = 17 // the group's attempts
		ctx, cancel := context.WithTimeout(x.Context(), 10*time.Minute)
		x.Cleanup(cancel)
		x.ctx = ctx
	}
	x.join(in, o).stop()
	ms := x.publishMore(o.topic, new([]*rocketmq.Message), 12)
	others := slices.Delete(slices.Clone(ms), poison, poison+1)
	crashes := 0
	defer func() { x.Logf("%d crashes; handled: %v", crashes, in.labels()) }()
	for x.runUntilCrash(in, o, poison, func() bool { return len(x.letters()) > 0 && len(without(labelsOf(others), in.labels())) == 0 }) {
		crashes++
		require.LessOrEqual(x, crashes, mostCrashes)
	}
	letters := x.letters()
	require.Len(x, letters, 1)
	require.Equal(x, poison, numberOf(letters[0].Body))
	if !x.d.usesGRPC(x.path) {
		require.Contains(x, letters[0].DeadLetterReason(), "the process ended during the last call")
	}
}

// pastAttempts returns the options of members with one attempt, and n messages that have had it in a member that has died.
func (x *trial) pastAttempts(n int) (o memberOptions, ms []*rocketmq.Message) {
	o = memberOptions{topic: x.topic("FIFO"), attempts: 1, invisible: 10 * time.Second}
	var calls atomic.Int32
	l, dying := x.link(), o
	dying.client = l.options()
	m := x.joinWith(func(context.Context, *rocketmq.MessageView) error {
		calls.Add(1)
		return consumer.Postpone(time.Hour, errFailed)
	}, dying)
	x.publishMore(o.topic, &ms, n)
	x.until("the member has the messages", func() bool { return int(calls.Load()) == n })
	l.CutFor(time.Hour)
	_ = m.kill()
	return o, ms
}

// handlesWhatRestartsGaveBack has messages that are past their attempts, and are postponed through two more restarts.
func (x *trial) handlesWhatRestartsGaveBack() {
	o, ms := x.pastAttempts(8)
	for range 2 {
		var calls atomic.Int32
		m := x.joinWith(func(context.Context, *rocketmq.MessageView) error {
			calls.Add(1)
			return consumer.Postpone(time.Hour, errFailed)
		}, o)
		x.until("the member has the messages", func() bool { return int(calls.Load()) == len(ms) })
		x.ok(m.Close(x.ctx))
	}
	in := &inbox{x: x}
	x.join(in, o)
	in.expect(ms...)
	require.Greater(x, in.all()[0].Attempt, 1)
	require.Empty(x, x.letters())
}

// operatorSkipsCrashingMessage skips a message after the committed offset.
func (x *trial) operatorSkipsCrashingMessage() {
	const poison = 17
	in := &inbox{x: x}
	o := memberOptions{topic: x.topic("FIFO")}
	x.join(in, o).stop()
	ms := x.publishMore(o.topic, new([]*rocketmq.Message), 40)
	queues := x.queues(o.topic)
	var q rocketmq.Queue
	var offset int64
	for m, err := range x.d.admin.Read(x.ctx, o.topic, admin.Range{Queues: queues}) {
		if x.ok(err); numberOf(m.Body) == poison {
			q, offset = m.Queue, m.Offset
		}
	}
	var err error
	x.until("the member has left", func() bool {
		_, err = x.d.admin.SkipMessage(x.ctx, x.name, q, offset)
		return strings.Contains(err.Error(), "--ahead")
	})
	require.ErrorIs(x, err, rocketmq.ErrNotFound)
	_, err = x.d.admin.SkipAhead(x.ctx, x.name, q, offset)
	x.ok(err)
	_, err = x.d.admin.SkipAhead(x.ctx, x.name, q, offset)
	require.ErrorIs(x, err, rocketmq.ErrNotFound)

	x.join(in, o)
	in.expect(slices.Delete(slices.Clone(ms), poison, poison+1)...)
	x.until("there is a dead letter", func() bool { return len(x.letters()) == 1 })
	require.Equal(x, poison, numberOf(x.letters()[0].Body))
	if !x.d.proxied {
		_, err = x.d.admin.SkipAhead(x.ctx, x.name, q, offset+1)
		require.ErrorIs(x, err, rocketmq.ErrUnsupported)
	}
}

// operatorSkipsCrashingRetry skips the second message of a retry queue in which the group has committed nothing.
func (x *trial) operatorSkipsCrashingRetry() {
	o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
	var failed atomic.Int32
	m := x.joinWith(func(context.Context, *rocketmq.MessageView) error {
		failed.Add(1)
		return consumer.RetryAfter(4*time.Second, errFailed)
	}, o)
	ms := x.publishMore(o.topic, new([]*rocketmq.Message), 8)
	x.until("all have failed", func() bool { return int(failed.Load()) == len(ms) })
	x.ok(m.Close(x.ctx))
	retries := "%RETRY%" + x.name
	x.until("the retries are due", func() bool { return x.ends(retries) == len(ms) })
	skipped, err := x.d.admin.SkipAhead(x.ctx, x.name, rocketmq.Queue{Topic: retries, Broker: "broker-a"}, 1)
	x.ok(err)
	x.join(in, o)
	x.until("the others have come", func() bool { return len(in.all()) == len(ms)-1 })
	x.lull()
	for _, v := range in.all() {
		require.NotEqual(x, skipped.ID, v.ID)
	}
}

// retriesAtOwnLevels needs brokers with ownDelayLevels. A member that went by the default ones would warn of a late retry.
func (x *trial) retriesAtOwnLevels() {
	require.Equal(x, []string{"message failed, retrying it"}, x.retriesNotBefore(5*time.Second))
}

// retriesNotBefore lets a message fail once, with a pause.
func (x *trial) retriesNotBefore(pause time.Duration) (warnings []string) {
	var log logMessages
	calls := make(chan time.Time, 2)
	o := memberOptions{topic: x.topic("FIFO"), client: []rocketmq.Option{rocketmq.WithLogger(warningsOf(x, &log))}}
	x.joinWith(func(_ context.Context, m *rocketmq.MessageView) error {
		if calls <- time.Now(); m.Attempt == 1 {
			return consumer.RetryAfter(pause, errFailed)
		}
		return nil
	}, o)
	x.publishMore(o.topic, new([]*rocketmq.Message), 1)
	x.until("the retry has come", func() bool { return len(calls) == 2 })
	first := <-calls
	require.GreaterOrEqual(x, (<-calls).Sub(first), pause)
	return log.read()
}

// warnsOfOwnLevels needs brokers with ownDelayLevels that the member cannot read.
func (x *trial) warnsOfOwnLevels() {
	var log logMessages
	o := memberOptions{topic: x.topic("FIFO"), client: []rocketmq.Option{rocketmq.WithLogger(warningsOf(x, &log))}}
	m := x.joinWith(func(_ context.Context, m *rocketmq.MessageView) error {
		if m.Attempt == 1 {
			return consumer.RetryAfter(5*time.Second, errFailed)
		}
		return nil
	}, o)
	x.until("the member reads the retries", func() bool { return len(m.queues("%RETRY%"+x.name)) == 2 })
	x.lull()
	x.publishMore(o.topic, new([]*rocketmq.Message), 1)
	x.until("it has warned", func() bool {
		return slices.ContainsFunc(log.read(), func(line string) bool { return strings.Contains(line, "messageDelayLevel") })
	})
}

// outcomeCounts is a hook.
type outcomeCounts [rocketmq.ConsumeRevoked + 1]atomic.Int32

func (c *outcomeCounts) OnConsume(_ context.Context, info rocketmq.ConsumeInfo) {
	c[info.Outcome].Add(1)
}

// countsDeadLetter lets a message use up the attempts of its group.
func (x *trial) countsDeadLetter(attempts int) {
	if attempts != 17 {
		x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, MaxRetries: new(attempts - 1)}))
	}
	var counts outcomeCounts
	o := memberOptions{topic: x.topic("FIFO"), client: []rocketmq.Option{rocketmq.WithHooks(&counts)}}
	x.joinWith(func(context.Context, *rocketmq.MessageView) error { return consumer.RetryAfter(time.Second, errFailed) }, o)
	x.publishMore(o.topic, new([]*rocketmq.Message), 1)
	x.until("there is a dead letter", func() bool { return len(x.letters()) == 1 })
	require.EqualValues(x, attempts-1, counts[rocketmq.ConsumeRetry].Load())
	require.EqualValues(x, 1, counts[rocketmq.ConsumeDeadLetter].Load())
}

// resendsToDeclaredGroup resends the dead letters of a group with the setting Ordered, whose members use remoting.
func (x *trial) resendsToDeclaredGroup(running bool) {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Ordered: new(true)}))
	in := &inbox{x: x}
	var repaired atomic.Bool
	handle := func(ctx context.Context, m *rocketmq.MessageView) error {
		if !repaired.Load() {
			return consumer.RetryAfter(time.Millisecond, errFailed)
		}
		return in.handle(ctx, m)
	}
	o := memberOptions{topic: x.topic("FIFO"), attempts: 3}
	m := x.joinWith(handle, o)
	ms := x.publishMore(o.topic, new([]*rocketmq.Message), 24)
	x.until("all are dead letters", func() bool { return len(x.letters()) == len(ms) })
	x.until("the member reads the retries", func() bool { return len(m.queues("%RETRY%"+x.name)) == 2 })
	repaired.Store(true)
	if !running {
		x.ok(m.Close(x.ctx))
	}
	resent, err := x.d.admin.Resend(x.ctx, x.name)
	x.ok(err)
	require.Len(x, resent, len(ms))
	if !running {
		x.joinWith(handle, o)
	}
	in.expect(ms...)
	in.requireOrder()
	for _, v := range in.all() {
		require.Equal(x, 1, v.Attempt)
	}
	require.Len(x, x.letters(), len(ms), "no copy has become a dead letter")
	resent, err = x.d.admin.Resend(x.ctx, x.name)
	x.ok(err)
	require.Empty(x, resent)
	in.requireOnce()
}

// showsPostponement looks at a group again and again while its handlers postpone all messages. Each call takes a while.
func (x *trial) showsPostponement() {
	o := memberOptions{topic: x.topic("FIFO"), concurrency: 3, stuckAfter: time.Second}
	m := x.joinWith(func(context.Context, *rocketmq.MessageView) error {
		time.Sleep(300 * time.Millisecond)
		return consumer.Postpone(300*time.Millisecond, errFailed)
	}, o)
	x.publishMore(o.topic, new([]*rocketmq.Message), 40)
	time.Sleep(4 * time.Second)
	operator := x.client(x.d.direct)
	since := map[rocketmq.Queue]time.Time{}
	for range 12 {
		postponed := 0
		for _, q := range m.queues(o.topic) {
			require.Equal(x, rocketmq.StuckPostponed, q.Stuck, "%v", q)
			require.Greater(x, q.Age(), 3*time.Second)
			if first, seen := since[q.Queue]; seen {
				require.Equal(x, first, q.PostponedSince)
			}
			since[q.Queue] = q.PostponedSince
			postponed += q.Postponed
		}
		require.GreaterOrEqual(x, postponed, 3)
		if !x.d.proxied { // Brokers cannot ask a member there.
			report, err := doctor.Check(x.ctx, operator, doctor.Options{Group: x.name, StuckAfter: 2 * time.Second})
			x.ok(err)
			require.Len(x, report.Findings, 1)
			f := report.Findings[0]
			require.Equal(x, "postponed", f.Kind)
			require.Equal(x, errFailed.Error(), f.Queue.Error)
			require.Nil(x, f.Command)
		}
		time.Sleep(130 * time.Millisecond)
	}
}

// failureTrials need brokers with ownDelayLevels. readsSettings says that members can learn these, and the group's attempts.
func failureTrials(d *deployment, readsSettings bool) []namedTrial {
	push, pulling, popping, ordered := []*path{asPush}, []*path{asPush, asOrdered, asByKey}, []*path{asPop}, []*path{asOrdered, asByKey}
	switch {
	case d.port == grpcPort:
		pulling, ordered = nil, nil
	case d.before5 || d.proxied:
		popping = nil
	default:
		ordered = append(ordered, asInOrder)
	}
	withHandlers := slices.Concat([]*path{asPush, asOrdered, asByKey}, popping)
	all := []namedTrial{
		{"mistakes", withHandlers, (*trial).outlivesMistakes},
		{"a message ends the process", popping, (*trial).givesUpOnCrashingMessage},
		{"restarts give back", popping, (*trial).handlesWhatRestartsGaveBack},
		{"skip ahead", pulling, (*trial).operatorSkipsCrashingMessage},
		{"17 attempts", push, func(x *trial) { x.countsDeadLetter(17) }},
		{"resend while running", ordered, func(x *trial) { x.resendsToDeclaredGroup(true) }},
		{"resend while stopped", ordered, func(x *trial) { x.resendsToDeclaredGroup(false) }},
		{"postponed", withHandlers, (*trial).showsPostponement},
	}
	if readsSettings {
		all = append(all, namedTrial{"skip a retry", push, (*trial).operatorSkipsCrashingRetry})
	}
	if readsSettings || d.port == grpcPort {
		return append(all,
			namedTrial{"own levels", push, (*trial).retriesAtOwnLevels},
			namedTrial{"1 attempt", push, func(x *trial) { x.countsDeadLetter(1) }},
			namedTrial{"3 attempts", push, func(x *trial) { x.countsDeadLetter(3) }})
	}
	return append(all,
		namedTrial{"short level", push, func(x *trial) { x.retriesNotBefore(10 * time.Second) }},
		namedTrial{"late retry", push, (*trial).warnsOfOwnLevels})
}

func TestMessagesThatFailOrWait(t *testing.T) {
	imitation := variant{"apache", "Bundled", false, []testbroker.Option{testbroker.Apache("5.3.3")}, remotingPort}
	for _, v := range []variant{plainVariant, imitation, leastRightsVariant, proxyVariant, grpcVariant} {
		v.tryAll(t, failureTrials(v.describe(nil), !v.secured), testbroker.BrokerConf(ownDelayLevels))
	}
}
