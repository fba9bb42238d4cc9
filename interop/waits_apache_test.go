//go:build interop

package interop

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/producer"
)

// The brokers of TestFailedMessagesAtApache differ in their delay levels. A retry stays at the broker of its message.
const (
	usualBroker   = "broker-a"
	shorterBroker = "broker-b"
	longerBroker  = "broker-c"

	shorterLevels = "messageDelayLevel=1s 2s 3s 6s 9s"
	longerLevels  = "messageDelayLevel=4s 9s 20s 50s 2m 5m"
)

// leastRights names the deployment whose members may only consume.
const leastRights = "subscriber"

// TestFailedMessagesAtApache checks that retries keep their times, and runs the trials of givingup_apache_test.go.
// Since 5.0 it also does that at the ports of a proxy. Its bounds for times need a machine that is not busy.
func TestFailedMessagesAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", before55...) {
		t.Run(version+"/open", func(t *testing.T) {
			s := &apacheSite{version: version}
			s.startNamesrv(t)
			_, startUsual := s.broker(t, usualBroker)
			_, startShorter := s.broker(t, shorterBroker, shorterLevels)
			_, startLonger := s.broker(t, longerBroker, longerLevels)
			together(t, startUsual, startShorter, startLonger)
			direct := s.deployment(t, "direct", s.namesrv)
			all := []*deployment{direct}
			if !direct.before5 {
				p := s.proxy(t, direct.admin)
				p.start(t)
				p.warmUp(t)
				all = append(all, s.deployment(t, "proxy", p.remoting),
					direct.through("grpc", grpcPort, p.grpc), direct.through("both", sharedPort, p.remoting))
			}
			var restarts sync.WaitGroup
			defer restarts.Wait()
			restarts.Go(func() { tryTogether(t, all, restartTrials) })
			join := func(group, topic string) *javaMember { return s.joinJava(t, group, topic) }
			tryTogether(t, all, func(d *deployment) []namedTrial { return slices.Concat(givingUpTrials(d), javaTrials(d, join)) })
			// These come last, when the JVMs are warm and no further one starts.
			tryTogether(t, all, func(d *deployment) []namedTrial { return slices.Concat(waitTrials(d), ownLevelTrials(d)) })
		})
		t.Run(version+"/secured", func(t *testing.T) {
			all := secured(t, &apacheSite{version: version})
			all[0].column = leastRights
			tryTogether(t, all, func(d *deployment) []namedTrial { return slices.Concat(waitTrials(d), copyTrials(d)) })
		})
	}
}

// tryTogether runs the trials of all deployments at the same time, because they mostly wait.
func tryTogether(t *testing.T, all []*deployment, trialsAt func(*deployment) []namedTrial) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, d := range all {
		for _, try := range trialsAt(d) {
			for _, kind := range try.kinds {
				running.Go(func() { tryPath(t, d, d.column+"/"+try.name+"/"+testName(kind.name), kind, try.run) })
			}
		}
	}
}

// kindsAt returns the kinds that a deployment has and that differ from those of the other deployments.
func kindsAt(d *deployment, kinds ...*path) []*path {
	has := []*path{asPush, asBroadcast, asOrdered, asPop, asSimple}
	switch {
	case d.port == grpcPort:
		has = []*path{asPush, asOrdered, asSimple}
	case d.port == sharedPort:
		has = []*path{asPop}
	case d.before5 || d.proxied:
		has = []*path{asPush, asBroadcast, asOrdered}
	}
	return slices.DeleteFunc(kinds, func(p *path) bool { return !slices.Contains(has, p) })
}

func waitTrials(d *deployment) []namedTrial {
	return []namedTrial{
		{"times", kindsAt(d, asPush, asPop), func(x *trial) { x.keepsTimes(usualBroker) }},
		{"backoff", kindsAt(d, asPush, asPop), (*trial).keepsBackoff},
		{"redeployed", kindsAt(d, asPush, asPop), (*trial).keepsTimesWhenRedeployed},
	}
}

func ownLevelTrials(d *deployment) []namedTrial {
	if d.port != remotingPort {
		return nil
	}
	longer := func(x *trial) { x.keepsTimes(longerBroker) }
	if d.proxied {
		longer = (*trial).learnsLongerLevels
	}
	return []namedTrial{
		{"shorter levels", []*path{asPush}, func(x *trial) { x.keepsTimes(shorterBroker) }},
		{"longer levels", []*path{asPush}, longer},
	}
}

// A timetable is a handler that fails each numbered message once for each of its pauses, and notes the calls.
type timetable struct {
	x      *trial
	pauses [][]time.Duration // by the number of the message
	silent bool              // the handler leaves the pauses to WithBackoff

	mu    sync.Mutex
	calls map[int][]timedCall
}

type timedCall struct {
	at      time.Time
	attempt int
}

func (x *trial) timetable(seconds ...[]int) *timetable {
	tt := &timetable{x: x, pauses: make([][]time.Duration, len(seconds)), calls: map[int][]timedCall{}}
	for n, pauses := range seconds {
		for _, pause := range pauses {
			tt.pauses[n] = append(tt.pauses[n], time.Duration(pause)*time.Second)
		}
	}
	return tt
}

func (tt *timetable) handle(_ context.Context, m *rocketmq.MessageView) error {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	n := numberOf(m.Body)
	earlier := len(tt.calls[n])
	tt.calls[n] = append(tt.calls[n], timedCall{time.Now(), m.Attempt})
	switch {
	case earlier >= len(tt.pauses[n]):
		return nil
	case tt.silent:
		return errFailed
	}
	return consumer.RetryAfter(tt.pauses[n][earlier], errFailed)
}

func (tt *timetable) callsOf(n int) []timedCall {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	return slices.Clone(tt.calls[n])
}

// start runs a member, and sends the messages to a broker.
func (tt *timetable) start(broker string, more ...any) (memberOptions, *pathMember) {
	x := tt.x
	o := memberOptions{topic: x.topic("NORMAL"), more: more}
	m := x.member(tt.handle, o)
	m.stop = x.start(m, nil)
	x.sendTo(broker, numbered(o.topic, 0, len(tt.pauses))...)
	return o, m
}

// popSlack is how late a hidden message may come. Apache's brokers look for those that are due in rounds.
const popSlack = 15 * time.Second

// check waits for all calls. None may be early, and only the first excused retries of a message may be late.
func (tt *timetable) check(excused int) {
	x := tt.x
	for n, pauses := range tt.pauses {
		x.until(fmt.Sprint("message ", n, " has had its calls"), func() bool { return len(tt.callsOf(n)) > len(pauses) })
	}
	x.lull()
	var report []string
	for n, pauses := range tt.pauses {
		calls := tt.callsOf(n)
		assert.Len(x, calls, len(pauses)+1, "calls of message %d", n)
		for i, pause := range pauses {
			late := calls[i+1].at.Sub(calls[i].at) - pause
			report = append(report, fmt.Sprintf("%v%+.2f", pause, late.Seconds()))
			assert.Equal(x, i+2, calls[i+1].attempt, "the attempt after a pause of %v", pause)
			assert.GreaterOrEqual(x, late, time.Duration(0), "a pause of %v is too short", pause)
			slack := max(pause/10, time.Second)
			if x.path == asPop || x.d.usesGRPC(x.path) {
				slack = popSlack
			}
			if i >= excused {
				assert.LessOrEqual(x, late, slack, "a pause of %v is too long", pause)
			}
		}
	}
	x.Logf("pauses, and how many seconds late: %s", strings.Join(report, " "))
}

// sendTo stores messages in the first queue of a broker.
func (x *trial) sendTo(broker string, ms ...*rocketmq.Message) {
	x.Helper()
	for _, m := range ms {
		_, err := x.directProducer().Send(x.ctx, m, producer.To(rocketmq.Queue{Topic: m.Topic, Broker: broker}))
		x.ok(err)
	}
}

func (x *trial) keepsTimes(broker string) {
	tt := x.timetable([]int{2, 4, 7, 12}, []int{45})
	tt.start(broker)
	tt.check(0)
}

func (x *trial) keepsBackoff() {
	tt := x.timetable([]int{2, 4, 8, 13, 13})
	tt.silent = true
	tt.start(usualBroker, consumer.WithBackoff(2*time.Second, 13*time.Second))
	tt.check(0)
}

// keepsTimesWhenRedeployed replaces the member during the first step of two waits.
func (x *trial) keepsTimesWhenRedeployed() {
	tt := x.timetable([]int{22, 4}, []int{45})
	o, old := tt.start(usualBroker)
	x.until("both have failed", func() bool { return len(tt.callsOf(0)) > 0 && len(tt.callsOf(1)) > 0 })
	old.stop()
	x.start(x.member(tt.handle, o), nil)
	tt.check(0)
}

// learnsLongerLevels has a member that cannot read the levels. Only the retries that reveal them may be late.
func (x *trial) learnsLongerLevels() {
	tt := x.timetable([]int{2, 7, 12, 2, 4, 7, 12})
	tt.start(longerBroker)
	tt.check(3)
}

// A javaMember is a process of java/Consume.java.
type javaMember struct {
	*server
	t *testing.T
}

type javaJoiner func(group, topic string) *javaMember

func (s *apacheSite) joinJava(t *testing.T, group, topic string) *javaMember {
	cmd := apache.Java(javaHome(t, "consume"), javaClasses(t, s.version), toolFlags, "Consume", s.namesrv, group, topic, "concurrently", "-1")
	process, _ := startServer(t, "consume", "ready", cmd)
	return &javaMember{process, t}
}

// leaveAfter stops the member when it has made n calls, and returns them.
func (j *javaMember) leaveAfter(x *trial, n int) (calls []record) {
	x.until("Java has made its calls", func() bool {
		log, err := os.ReadFile(j.log)
		x.ok(err)
		calls = nil
		for line := range strings.Lines(string(log)) {
			if fields, isCall := strings.CutPrefix(line, "call "); isCall && strings.HasSuffix(line, "\n") {
				calls = append(calls, parseRecord(j.t, j.log, strings.TrimSpace(fields)))
			}
		}
		return len(calls) >= n
	})
	x.ok(j.stop())
	return calls
}

func javaTrials(d *deployment, join javaJoiner) []namedTrial {
	all := []namedTrial{{"zero value", kindsAt(d, asPush), func(x *trial) { x.sendsZeroValue(join) }}}
	if d.port == remotingPort {
		all = append(all, namedTrial{"with Java", []*path{asPush}, func(x *trial) { x.sharesRetriesWithJava(join) }})
	}
	return all
}

// sharesRetriesWithJava passes retries from Go to Java and back. Java's copies inherit a due time, which must not hold them.
func (x *trial) sharesRetriesWithJava(join javaJoiner) {
	const pause = 110 * time.Second // Its first step takes a minute.
	failed, in := &inbox{x: x}, &inbox{x: x}
	o := memberOptions{topic: x.topic("NORMAL")}
	first := x.joinWith(func(_ context.Context, m *rocketmq.MessageView) error {
		failed.add(m)
		return consumer.RetryAfter(pause, errFailed)
	}, o)
	ms := numbered(o.topic, 0, 12)
	var keys []string
	for _, m := range ms {
		m.Keys, m.Properties = []string{label(m.Body)}, map[string]string{"fail": "2", "level": "3"}
		keys = append(keys, label(m.Body))
	}
	due := time.Now().Add(pause)
	x.sendTo(usualBroker, ms...)
	failed.expect(ms...)
	x.ok(first.Close(x.ctx))

	var atJava []string
	for _, call := range join(x.name, o.topic).leaveAfter(x, len(ms)) {
		require.Equal(x, o.topic, call["topic"])
		require.Equal(x, "1", call["attempts"])
		require.Equal(x, "true", call["failed"])
		atJava = append(atJava, call.key())
	}
	require.ElementsMatch(x, keys, atJava)

	x.join(in, o)
	in.expect(ms...)
	require.True(x, time.Now().Before(due), "the retries of Java have waited for the earlier due time")
	for _, m := range in.all() {
		require.Equal(x, 3, m.Attempt)
	}
}
