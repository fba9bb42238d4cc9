//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// stuckQueues finds and repairs stuck queues with rmq. Its parts mostly wait, so they run in parallel.
func stuckQueues(t *testing.T, version string, c *cluster) {
	beside(t, "ours", true, func(t *testing.T) { stuckOurs(t, c) })
	beside(t, "java", true, func(t *testing.T) { stuckJava(t, version, c) })
	beside(t, "java call hangs", version != "4.9.7", func(t *testing.T) { hangingJava(t, version, c) })
	beside(t, "java hot key", true, func(t *testing.T) { hotJava(t, version, c) })
	beside(t, "beyond the end", true, func(t *testing.T) { beyondEnd(t, version, c) })
}

// stuckGroup returns a group whose topic has three messages in each of two queues. The second ones have the plans.
func stuckGroup(t *testing.T, c *cluster, name string, plans [2]string) (*group, *rmqRunner) {
	g := newGroup(t, c, name)
	g.ordered = true
	g.send("stuck", func(i int) (*rocketmq.Message, []producer.SendOption) {
		if i == 6 {
			return nil, nil
		}
		m := g.message("stuck", i)
		if i/2 == 1 {
			m = g.message("stuck", i, plans[i%2])
		}
		return m, []producer.SendOption{producer.To(rocketmq.Queue{Topic: m.Topic, Broker: c.called(), ID: i % 2})}
	})
	return g, newRmq(t, c)
}

func newRmq(t *testing.T, c *cluster) *rmqRunner {
	r := &rmqRunner{t: t, bin: goBuild(t, "..", "./cmd/rmq")}
	r.env = []string{"PATH=" + os.Getenv("PATH"), "NAMESRV_ADDR=" + c.namesrv, "RMQ_CONFIG=" + filepath.Join(t.TempDir(), "none")}
	return r
}

// startWork runs members as java/Work.java describes them.
func startWork(t *testing.T, version string, c *cluster, members ...string) *server {
	s, _ := startServer(t, "work", "ready", apache.Java(javaHome(t, "work-"+version), javaClasses(t, version), toolFlags,
		"Work", append([]string{c.namesrv}, members...)...))
	s.killAtEnd(t)
	return s
}

func (g *group) worker(how string, batch int) string {
	return fmt.Sprintf("group=%s,topic=%s,how=%s,threads=20,batch=%d,tag=*", g.name, g.sender.topic, how, batch)
}

// doctor waits until rmq doctor has findings that match a pattern, and returns its commands without "rmq".
func (r *rmqRunner) doctor(group, pattern string) (commands []string) {
	r.t.Helper()
	for line := range strings.Lines(r.repeat(time.Minute, "doctor "+group+" --stuck-after 2s | cat", "(?s)^.*"+pattern+".*")) {
		if _, command, ok := strings.Cut(line, "  rmq "); ok {
			commands = append(commands, strings.TrimSpace(command))
		}
	}
	return commands
}

func waitForPayment(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func stuckOurs(t *testing.T, c *cluster) {
	g, r := stuckGroup(t, c, "stuck ours", [2]string{"fail=1", "hang=1"})
	member, err := consumer.NewOrdered(g.sender.client, g.name, consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe(g.sender.topic, selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			switch {
			case m.Properties.Get("fail") != "":
				return errors.New("no such account")
			case m.Properties.Get("hang") != "":
				return waitForPayment(ctx)
			}
			return nil
		})))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- member.Run(t.Context()) }()
	defer func() {
		closed(t, "consumer", member.Close)
		<-ended
	}()
	commands := r.doctor(g.name, `offset 1 has failed.*no such account.*offset 1 has not returned.*waitForPayment`)
	require.Len(t, commands, 2)
	for _, command := range commands {
		r.do(command+" --yes", "dead letter")
	}
	r.see("lag "+g.name, `Lag: +0\n`)
	r.see("dlq list "+g.name, `(?s)stuck-2.*stuck-3`)
	r.do("doctor "+g.name+" --stuck-after 2s", "No problems")
	pairing("rmq doctor", c.name, "stuck queues of %s found 2 repaired 2", us)
}

// stuckJava has a message that keeps failing. Brokers of 4.9 can only skip it while the group is offline.
func stuckJava(t *testing.T, version string, c *cluster) {
	g, r := stuckGroup(t, c, "stuck java", [2]string{"fail=99999", "work=0"})
	m := g.join(java + version)
	commands := r.doctor(g.name, `queue 0 .*offset 1 keeps failing`)
	require.Len(t, commands, 1)
	skip := commands[0] + " --yes"
	if version == "4.9.7" {
		r.do(skip+" 2>&1 | cat", "stop them and skip again")
		g.leave(m)
		r.see(skip, "dead letter")
		r.do("lag "+g.name, ` 0 +2 +3 +1 `)
	} else {
		r.do(skip, "dead letter")
		g.send("wake", func(i int) (*rocketmq.Message, []producer.SendOption) { // ends the pull that the broker holds
			if i > 0 {
				return nil, nil
			}
			return g.message("wake", i), []producer.SendOption{producer.To(rocketmq.Queue{Topic: g.sender.topic, Broker: c.called()})}
		})
		g.until("the next message", func(calls []delivery) bool {
			return slices.ContainsFunc(calls, func(d delivery) bool { return d.key() == "stuck-4" })
		})
		g.leave(m)
	}
	c.waitRoute(t, "%DLQ%"+g.name)
	var keys []string
	for l, err := range admin.New(g.sender.client).DeadLetters(t.Context(), g.name, admin.Range{}) {
		require.NoError(t, err)
		keys = append(keys, fmt.Sprint(l.Topic, " ", l.Keys[0]))
	}
	require.Equal(t, []string{g.sender.topic + " stuck-2"}, keys)
	pairing("rmq doctor", c.name, "stuck queues of %s found 1 repaired 1", java+version)
}

// hangingJava has one call of a concurrent listener that hangs, while messages keep coming and pass it.
func hangingJava(t *testing.T, version string, c *cluster) {
	g, r := newGroup(t, c, "hanging java"), newRmq(t, c)
	startWork(t, version, c, g.worker("concurrently", 1))
	send := "send " + g.sender.topic + " x --sharding-key k -p "
	r.do(send+"work=20 -c 3", "Sent")
	id := r.do(send+"hang=1", "[0-9A-F]{32,}")
	defer traffic(t, g.sender, 200*time.Millisecond, func(int) *rocketmq.Message {
		return &rocketmq.Message{Topic: g.sender.topic, ShardingKey: "k", Body: []byte("x"), Properties: map[string]string{"work": "20"}}
	})()
	commands := r.doctor(g.name, `offset 3 has not returned.*`+id+`.*waitForPayment`)
	require.Len(t, commands, 1)
	r.do(commands[0]+" --yes", "dead letter")
	r.see("lag "+g.name, `Lag: +\d\n`)
	r.see("doctor "+g.name+" --stuck-after 2s", "No problems")
	r.see("dlq list "+g.name, id)
	pairing("rmq doctor", c.name, "hanging calls of %s found 1 repaired 1", java+version)
}

// hotJava has a key that gets more than an ordered listener can do, until that takes batches.
func hotJava(t *testing.T, version string, c *cluster) {
	g, r := newGroup(t, c, "hot java"), newRmq(t, c)
	member := startWork(t, version, c, g.worker("orderly", 1))
	r.do("send "+g.sender.topic+" x -c 16", "Sent")
	r.do("send "+g.sender.topic+" x -c 900 --sharding-key whale -p work=200", "Sent")
	require.Empty(t, r.doctor(g.name, `hot-queue: .*the key "whale".*take batches.*Found 1 problem`))
	member.kill(t)
	startWork(t, version, c, g.worker("orderly", 32))
	r.repeat(patience, "lag "+g.name, `Lag: +0\n`) // the locks of the first process last for a minute
	r.do("doctor "+g.name+" --stuck-after 2s", "No problems")
	pairing("rmq doctor", c.name, "hot keys of %s found 1 repaired 1", java+version)
}

// beyondEnd has an offset of 5,000 in a queue of three messages. After the fix, a Java member misses none.
func beyondEnd(t *testing.T, version string, c *cluster) {
	g, r := stuckGroup(t, c, "beyond end", [2]string{"work=0", "work=0"})
	r.do("group create "+g.name, "Saved")
	pull, err := consumer.NewPull(g.sender.client, g.name)
	require.NoError(t, err)
	require.NoError(t, pull.Commit(t.Context(), rocketmq.Queue{Topic: g.sender.topic, Broker: c.called()}, 5000))
	commands := r.doctor(g.name, `offset-beyond-end: .*at offset 5000, but the queue ends at 3`)
	r.do(commands[0]+" --yes", ` 0 +5000 +0\n`)
	g.join(java + version)
	g.handled()
	r.see("doctor "+g.name+" --stuck-after 2s", "No problems")
	pairing("rmq doctor", c.name, "offsets beyond the end found 1 repaired 1")
}
