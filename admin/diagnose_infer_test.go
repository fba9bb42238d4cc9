package admin_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// java describes what a Java member with 4 threads tells about a queue with 100 messages that are 5 minutes old.
type java struct {
	ordered    bool
	state      wire.ProcessQueueInfo // without times
	idle       time.Duration         // since LastConsumeTime at the first look; 0: it is always now
	taken      time.Duration         // since it has the queue; the default is an hour
	others     int32                 // messages in each of its other queues, which have calls all the time
	status     wire.ConsumeStatus
	properties map[string]string
	filter     string
	clock      time.Duration // its error
	moves      bool
	pops       bool
}

func (j java) info(queues []rocketmq.Queue, first time.Time) *answer {
	now := time.Now().Add(j.clock).UnixMilli()
	info := wire.RunningInfo{
		Properties: map[string]string{
			wire.InfoOrderly: strconv.FormatBool(j.ordered), wire.InfoPoolSize: "4", wire.InfoStart: "1", "pullBatchSize": "32",
			"pullThresholdForQueue": "1000", "pullThresholdSizeForQueue": "100", "consumeConcurrentlyMaxSpan": "2000",
		},
		Subscriptions: []wire.Subscription{{Topic: "shop%orders", Expr: j.filter}},
		Status:        map[string]wire.ConsumeStatus{"shop%orders": j.status},
		Queues:        map[wire.MessageQueue]wire.ProcessQueueInfo{},
	}
	maps.Copy(info.Properties, j.properties)
	for i, q := range queues {
		s := wire.ProcessQueueInfo{Locked: true, CachedCount: j.others, LastConsumeTime: now * int64(min(j.others, 1))}
		if i == 0 {
			if s = j.state; j.moves {
				s.TransactionMin = time.Since(first).Milliseconds() / 1000
			}
			if s.LastConsumeTime = now; j.idle > 0 {
				s.LastConsumeTime = first.Add(j.clock - j.idle).UnixMilli()
			}
		}
		if s.LastPullTime, s.LastLockTime = now, first.Add(-time.Hour).UnixMilli(); j.taken > 0 {
			s.LastLockTime = first.Add(-j.taken).UnixMilli()
		}
		info.Queues[wire.MessageQueue{Topic: "shop%orders", Broker: q.Broker, QueueID: int32(q.ID)}] = s
	}
	if j.pops {
		return &answer{Body: bytes.Replace(info.AppendJSON(nil), []byte(`"mqPopTable":{`), []byte(`"mqPopTable":{{"queueId":-1}:{}`), 1)}
	}
	return &answer{Body: info.AppendJSON(nil)}
}

// as returns a client to which the member of G is j.
func (j java) as(e *env, queues []rocketmq.Queue) *admin.Client {
	first := time.Now()
	return e.intercepted(func(req *wire.Frame) *answer {
		if req.Code != wire.ReqGetConsumerRunningInfo {
			return nil
		}
		return j.info(queues, first)
	})
}

// behindAsJava returns the queues of orders, in which group G has a member and a backlog.
func behindAsJava(e *env) []rocketmq.Queue {
	c, _ := e.consume("G", selector.All(), accept)
	require.NoError(e.t, c.Pause("orders"))
	time.Sleep(time.Minute)
	e.sendEvery(0, 400)
	time.Sleep(5 * time.Minute)
	return must(e.a.Route(e.ctx, "orders")).Readable
}

func diagnosisOf(e *env, a *admin.Client, q rocketmq.Queue) admin.QueueDiagnosis {
	all := must(a.Diagnose(e.ctx, "G", admin.DiagnoseOptions{StuckAfter: 30 * time.Second, Stacks: true})).Queues
	return all[slices.IndexFunc(all, func(d admin.QueueDiagnosis) bool { return d.Queue == q })]
}

// A Java member is stuck only if its own pace rules out that it is slow, and a message is named only if it is known to be the cause.
func TestDiagnoseJavaMember(t *testing.T) {
	slow.Test(t)
	type state = wire.ProcessQueueInfo
	const s, unknown, hangs = time.Second, admin.StuckUnknown, rocketmq.StuckHandler
	var (
		inCall  = state{Locked: true, TransactionCount: 1}
		alone   = state{Locked: true, CachedCount: 1}
		backlog = state{Locked: true, CachedCount: 100, CachedMaxOffset: 99}
		holes   = state{CachedCount: 50, CachedMaxOffset: 99}
		quick   = wire.ConsumeStatus{ConsumeRT: 20, OKTPS: 5}
		busy    = wire.ConsumeStatus{ConsumeRT: 100, OKTPS: 40}
		slowly  = wire.ConsumeStatus{ConsumeRT: 45_000, OKTPS: 0.08}
		batches = map[string]string{"consumeMessageBatchMaxSize": "8"}
	)
	cases := map[string]struct {
		java
		want   rocketmq.StuckReason
		blamed bool
	}{
		"ordered, hanging":           {java{ordered: true, state: inCall, idle: 40 * s, status: quick}, hangs, true},
		"ordered, hanging batch":     {java{ordered: true, state: state{Locked: true, TransactionCount: 8}, idle: 40 * s, status: quick}, hangs, false},
		"ordered, past its timeout":  {java{ordered: true, state: inCall, idle: 200 * s, properties: map[string]string{"consumeTimeout": "3"}}, hangs, true},
		"ordered, always that slow":  {java{ordered: true, state: inCall, idle: 80 * s, status: slowly, properties: map[string]string{"consumeTimeout": "1"}}, unknown, false},
		"ordered, slow":              {java{ordered: true, state: inCall, idle: 40 * s, status: slowly}, "", false},
		"ordered, slower than usual": {java{ordered: true, state: inCall, idle: 200 * s, status: slowly}, unknown, false},
		"ordered, first call":        {java{ordered: true, state: inCall, idle: 40 * s}, unknown, false},
		"ordered, late clock":        {java{ordered: true, state: inCall, idle: s, status: quick, clock: -2 * time.Minute}, "", false},
		"ordered, moving":            {java{ordered: true, state: inCall, moves: true}, "", false},
		"ordered, no lock":           {java{ordered: true, idle: 40 * s}, rocketmq.StuckLock, false},
		"ordered, no call":           {java{ordered: true, state: alone, idle: 40 * s}, admin.StuckNoProgress, false},
		"ordered, awaits its turn": {
			java{ordered: true, state: backlog, idle: 200 * s, others: 9, status: busy, properties: map[string]string{wire.InfoPoolSize: "1"}}, "", false,
		},
		"ordered, failing":       {java{ordered: true, state: alone, status: wire.ConsumeStatus{FailedTPS: 1}}, rocketmq.StuckSuspended, true},
		"ordered, failing batch": {java{ordered: true, state: backlog, status: wire.ConsumeStatus{FailedTPS: 8}, properties: batches}, rocketmq.StuckSuspended, false},
		"ordered, rare failure":  {java{ordered: true, state: backlog, status: wire.ConsumeStatus{OKTPS: 40, FailedTPS: 0.05}}, unknown, false},
		"ordered, slow failures": {java{ordered: true, state: inCall, idle: 5 * s, status: wire.ConsumeStatus{ConsumeRT: 10_000, FailedTPS: 0.09}}, unknown, false},

		"one call hangs":                 {java{state: alone, status: quick}, hangs, true},
		"one call hangs, with a filter":  {java{state: alone, status: quick, filter: "paid"}, hangs, true},
		"one call hangs, and no traffic": {java{state: alone, idle: 295 * s, taken: 300 * s}, hangs, true},
		"one batch hangs":                {java{state: state{CachedCount: 3, CachedMaxOffset: 2}, status: quick, properties: batches}, hangs, false},
		"all calls hang":                 {java{state: backlog, idle: 40 * s, status: quick}, admin.StuckNoProgress, false},
		"slow":                           {java{state: backlog, idle: 40 * s, status: slowly}, "", false},
		"first calls":                    {java{state: backlog, idle: 40 * s}, unknown, false},
		"awaits a thread":                {java{state: backlog, idle: 200 * s, others: 1000, status: busy}, "", false},
		"gaps of a filter":               {java{state: holes, idle: 200 * s, others: 1000, status: busy, filter: "paid"}, "", false},
		"longer call in a backlog":       {java{state: holes, others: 1000, status: busy}, unknown, false},
		"last call of a backlog":         {java{state: alone, status: busy}, unknown, false},
		"has just taken the queue":       {java{state: alone, status: quick, taken: 5 * s}, "", false},
	}
	virtual(t, func(t *testing.T, e *env) {
		queues := behindAsJava(e)
		for name, tc := range cases {
			got := diagnosisOf(e, tc.as(e, queues), queues[0])
			assert.Equal(t, []any{tc.want, tc.want != "" && tc.want != unknown, tc.blamed}, []any{got.Reason, got.Stuck, got.Message != nil}, "%s: %+v", name, got)
		}
	})
}

// Without a mean, the message before shows how long a call takes. That only holds if the member was running when it arrived.
func TestJavaMemberIsMeasuredByTheMessageBefore(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		queues, first := behindAsJava(e), time.Now()
		must(e.a.ResetOffset(e.ctx, "G", "orders", rocketmq.AtOffset(1), queues[0]))
		for start, want := range map[time.Duration]rocketmq.StuckReason{time.Hour: rocketmq.StuckHandler, 299 * time.Second: admin.StuckUnknown} {
			j := java{ordered: true, state: wire.ProcessQueueInfo{Locked: true, TransactionCount: 1, TransactionMin: 1}, idle: 298 * time.Second}
			j.properties = map[string]string{wire.InfoStart: fmt.Sprint(first.Add(-start).UnixMilli())}
			require.Equal(t, want, diagnosisOf(e, j.as(e, queues), queues[0]).Reason)
		}
	})
}

// A backlog that a member does not list has not been left behind if the member uses POP, or has just started.
func TestJavaMemberWithoutQueues(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		q := behindAsJava(e)[0]
		require.True(t, diagnosisOf(e, java{}.as(e, nil), q).Stuck)
		young := java{properties: map[string]string{wire.InfoStart: fmt.Sprint(time.Now().UnixMilli())}}
		require.False(t, diagnosisOf(e, young.as(e, nil), q).Stuck)
		pop := java{pops: true}.as(e, nil)
		require.Equal(t, admin.StuckUnknown, diagnosisOf(e, pop, q).Reason)
		require.ErrorIs(t, errOf(pop.SkipMessage(e.ctx, "G", q, 0)), rocketmq.ErrUnsupported)
	})
}

// A stack is given only if no other thread of the group can be the one with the message.
func TestJavaStack(t *testing.T) {
	slow.Test(t)
	thread := func(group string, id int, frame string) string {
		name := fmt.Sprintf("%-40s", fmt.Sprint("ConsumeMessageThread_", group, "_", id))
		return fmt.Sprintf("%sTID: %d STATE: WAITING\n%[1]s%[3]s\n%[1]sConsumeMessageConcurrentlyService$ConsumeRequest.run(X.java:1)\n\n", name, id, frame)
	}
	hung := thread("shop%G", 1, "Shop.pay(Shop.java:7)")
	for name, tc := range map[string]struct {
		dumps []string
		want  string
	}{
		"beside another group": {[]string{hung + thread("shop%G_2", 2, "Other.run()")}, "Shop.pay(Shop.java:7)\n"},
		"beside passing calls": {[]string{hung + thread("shop%G", 2, "Shop.log()"), hung + thread("shop%G", 3, "Shop.log()")}, "Shop.pay(Shop.java:7)\n"},
		"one of two":           {[]string{hung + thread("shop%G", 2, "Shop.log()")}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				queues, first := behindAsJava(e), time.Now()
				var mu sync.Mutex
				got := diagnosisOf(e, e.intercepted(func(req *wire.Frame) *answer {
					switch req.Code {
					case wire.ReqGetConsumerConnectionList:
						return &answer{Body: []byte(`{"connectionSet":[{"clientId":"j","language":"JAVA"}],"consumeType":"CONSUME_PASSIVELY"}`)}
					case wire.ReqGetConsumerRunningInfo:
						a := java{state: wire.ProcessQueueInfo{CachedCount: 1}, status: wire.ConsumeStatus{OKTPS: 1}}.info(queues, first)
						info := must(wire.DecodeRunningInfo(a.Body))
						mu.Lock()
						defer mu.Unlock()
						if req.Bool("jstackEnable") {
							info.Stack, tc.dumps = tc.dumps[0], tc.dumps[min(1, len(tc.dumps)-1):]
						}
						return &answer{Body: info.AppendJSON(nil)}
					}
					return nil
				}), queues[0])
				require.Equal(t, tc.want, got.Message.Stack)
			})
		})
	}
}
