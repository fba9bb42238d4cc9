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
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// stuckQueues finds and repairs stuck queues with rmq. Its parts mostly wait, so they run in parallel.
func stuckQueues(t *testing.T, version string, c *cluster) {
	beside(t, "ours", true, func(t *testing.T) { stuckOurs(t, c) })
	beside(t, "java", true, func(t *testing.T) { stuckJava(t, version, c) })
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
	r := &rmqRunner{t: t, bin: goBuild(t, "..", "./cmd/rmq")}
	r.env = []string{"PATH=" + os.Getenv("PATH"), "NAMESRV_ADDR=" + c.namesrv, "RMQ_CONFIG=" + filepath.Join(t.TempDir(), "none")}
	return g, r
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
