//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

var loadTime = flag.Duration("load", 90*time.Second, "how long TestHealthyGroups runs")

// A healthyLoad is a topic, which a group of each kind consumes.
type healthyLoad struct {
	name           string
	threads, batch int
	tag            string
	work           [2]int // the shortest and longest call, in ms
	failEvery      int    // such messages fail once
	backlog        bool   // there is one at the start, which lasts for most of the test
	every          time.Duration
}

var healthyLoads = []healthyLoad{
	{name: "idle", threads: 20, batch: 1, tag: "*"},
	{name: "busy", threads: 4, batch: 1, tag: "*", work: [2]int{100, 400}, backlog: true, every: time.Second},
	{name: "batches", threads: 2, batch: 8, tag: "*", work: [2]int{1000, 3000}, backlog: true},
	{name: "slow", threads: 2, batch: 1, tag: "*", work: [2]int{2000, 8000}, backlog: true},
	{name: "slowest", threads: 8, batch: 1, tag: "*", work: [2]int{25_000, 45_000}, backlog: true},
	{name: "selective", threads: 20, batch: 1, tag: "rare", work: [2]int{5, 20}, every: 100 * time.Millisecond},
	{name: "flaky", threads: 20, batch: 1, tag: "*", work: [2]int{5, 20}, failEvery: 100, every: 100 * time.Millisecond},
	{name: "flakybusy", threads: 8, batch: 1, tag: "*", work: [2]int{400, 1200}, failEvery: 100, backlog: true},
}

func (l healthyLoad) message(topic string, i int) *rocketmq.Message {
	work := l.work[0] + (l.work[1]-l.work[0])*(i%11)/10
	if i < 2*queues { // a first call that is longer than --stuck-after cannot be told from one that hangs
		work = l.work[0]
	}
	m := &rocketmq.Message{Topic: topic, Tag: "common", Body: []byte("x"), Properties: map[string]string{"work": strconv.Itoa(work)}}
	if i%97 == 0 {
		m.Tag = "rare"
	}
	if l.failEvery > 0 && i%l.failEvery == l.failEvery-1 {
		m.Properties["fail"] = "1"
	}
	return m
}

// TestHealthyGroups runs rmq doctor all the time while groups of Go and Java work, however slowly. It must find
// nothing. It may say that it cannot tell. The long form has the flag -load 10m.
func TestHealthyGroups(t *testing.T) {
	if !slices.Contains(versions, popVersion) {
		t.Skip("needs Apache " + popVersion)
	}
	c := startApache(t, popVersion)
	r := newRmq(t, c)
	var javas []string
	var ours []func()
	for _, l := range healthyLoads {
		g := newGroup(t, c, l.name)
		topic := g.sender.topic
		for _, how := range []string{"concurrently", "orderly", "pop"} {
			ours = append(ours, func() { l.consume(t, c, topic, how) })
			if g.name = "java_" + l.name + "_" + how; how == "pop" {
				if l.work[1] > 1000 { // Java does not renew what it has popped, and would repeat it
					continue
				}
				g.popMode(popVersion)
			}
			javas = append(javas, fmt.Sprintf("group=%s,topic=%s,how=%s,threads=%d,batch=%d,tag=%s", g.name, topic, how, l.threads, l.batch, l.tag))
		}
		sent := 0
		if l.backlog {
			calls := int(loadTime.Milliseconds()) * 3 / 4 * l.threads / ((l.work[0] + l.work[1]) / 2)
			g.sender.with(func(ctx context.Context, p *producer.Producer) {
				for ; sent < calls*l.batch; sent++ {
					_, err := p.Send(ctx, l.message(topic, sent))
					require.NoError(t, err)
				}
			})
		}
		if l.every > 0 {
			defer traffic(t, g.sender, l.every, func(i int) *rocketmq.Message { return l.message(topic, sent+i) })()
		}
	}
	startWork(t, popVersion, c, javas...)
	for _, start := range ours {
		start()
	}
	for _, member := range javas {
		group, _, _ := strings.Cut(strings.TrimPrefix(member, "group="), ",")
		r.see("group members "+group, "JAVA")
	}

	runs, unanswered, unsure := 0, 0, map[string]bool{}
	for end := time.Now().Add(*loadTime); time.Now().Before(end); runs++ {
		time.Sleep(200 * time.Millisecond)
		cmd := exec.Command(r.bin, "doctor", "-o", "json")
		cmd.Env = r.env
		out, _ := cmd.Output() // its exit code is 3 if it cannot tell
		var report struct {
			Groups    int
			Findings  []struct{ Kind, Problem, Error string }
			Unchecked []string
		}
		require.NoError(t, json.Unmarshal(out, &report))
		require.Empty(t, report.Findings, "with %v left", time.Until(end).Round(time.Second))
		if time.Until(end) < *loadTime/2 {
			require.GreaterOrEqual(t, report.Groups, len(javas)+len(ours))
		}
		for _, line := range report.Unchecked {
			unsure[line] = true
		}
		if slices.ContainsFunc(report.Unchecked, func(line string) bool { return strings.Contains(line, ", member ") }) {
			unanswered++
		}
	}
	require.Less(t, unanswered, runs/2, "a member that does not answer gets no finding either")
	for line := range unsure {
		t.Log("not checked:", line)
	}
	pairing("rmq doctor", c.name, "healthy groups %d for %v runs %d unanswered %d findings 0", len(javas)+len(ours), *loadTime, runs, unanswered)
}

// consume runs a member of ours that behaves like java/Work.java until the test ends.
func (l healthyLoad) consume(t *testing.T, c *cluster, topic, how string) {
	handler := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
		work, _ := strconv.Atoi(msgs[0].Properties.Get("work"))
		select {
		case <-time.After(time.Duration(work) * time.Millisecond):
		case <-t.Context().Done():
		}
		if msgs[0].Properties.Get("fail") != "" && msgs[0].Attempt == 1 {
			return errPlanned
		}
		return nil
	})
	filter := selector.All()
	if l.tag != "*" {
		filter = selector.Tags(l.tag)
	}
	cl, group, earliest := newSender(t, c, topic).client, "go_"+l.name+"_"+how, consumer.StartFrom(rocketmq.Earliest())
	subscribe := consumer.Subscribe(topic, filter, handler, consumer.Concurrency(l.threads), consumer.Batch(l.batch))
	var member runner
	var err error
	switch how {
	case "pop":
		member, err = consumer.NewPop(cl, group, subscribe, earliest)
	case "orderly":
		member, err = consumer.NewOrdered(cl, group, subscribe, earliest)
	default:
		member, err = consumer.NewPush(cl, group, subscribe, earliest)
	}
	require.NoError(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = member.Run(t.Context()) })
	t.Cleanup(running.Wait)
	require.NoError(t, member.Ready(t.Context()))
}

// traffic sends messages at an interval until stop is called.
func traffic(t *testing.T, s *sender, every time.Duration, next func(i int) *rocketmq.Message) (stop func()) {
	p, err := producer.New(s.client, producer.WithTimeout(20*time.Second), producer.WithAttemptTimeout(10*time.Second))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for i, tick := 0, time.Tick(every); ctx.Err() == nil; i++ {
			if _, err := p.Send(ctx, next(i)); ctx.Err() == nil {
				assert.NoError(t, err)
			}
			<-tick
		}
	})
	return func() {
		cancel()
		sending.Wait()
		closed(t, "producer", p.Close)
	}
}
