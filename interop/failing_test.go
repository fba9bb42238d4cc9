//go:build interop

package interop

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// TestWithoutLag has rmq doctor find what leaves no lag. It has its own brokers, which soon give up a transaction.
func TestWithoutLag(t *testing.T) {
	for _, v := range versionsFor(t, "", before55...) {
		t.Run(v, func(t *testing.T) {
			c := startApache(t, v)
			rmq := func(t *testing.T) *rmqRunner {
				env := []string{"PATH=" + os.Getenv("PATH"), "NAMESRV_ADDR=" + c.namesrv, "RMQ_CONFIG=" + filepath.Join(t.TempDir(), "none")}
				return &rmqRunner{t: t, bin: goBuild(t, "..", "./cmd/rmq"), env: env}
			}
			beside(t, "retries", true, func(t *testing.T) { failingJava(t, v, c, rmq(t)) })
			beside(t, "dead letters", true, func(t *testing.T) { dyingJava(t, v, c, rmq(t)) })
			beside(t, "tags", true, func(t *testing.T) { unmatchedTag(t, c, rmq(t)) })
			beside(t, "transactions", true, func(t *testing.T) { givenUp(t, c, rmq(t)) })
		})
	}
}

// burst sends n messages with a plan.
func (g *group) burst(mode string, n int, plan ...string) {
	g.send(mode, func(i int) (*rocketmq.Message, []producer.SendOption) {
		if i == n {
			return nil, nil
		}
		return g.message(mode, i, plan...), nil
	})
}

func failingJava(t *testing.T, version string, c *cluster, r *rmqRunner) {
	g := newGroup(t, c, "failing java")
	g.burst("failing", 12, "fail=99")
	defer g.leave(g.join(java + version))
	r.doctor(g.name, `failing-group: .*waiting retries: 12,`)
	r.see("lag "+g.name, `(?s)Lag: +0\n.*Failed/min: +[1-9].*Retries: +12\n`)
	g.burst("repaired", 12)
	r.see("doctor "+g.name+" --stuck-after 2s", "No problems")
}

func dyingJava(t *testing.T, version string, c *cluster, r *rmqRunner) {
	g := newGroup(t, c, "dying java")
	g.burst("dying", 5, "dead=1")
	m := g.join(java + version)
	commands := r.doctor(g.name, `failing-group: .*dead letters in 10 minutes: 5\)`)
	g.leave(m)
	r.doctor(g.name, "failing-group") // now only the broker knows
	require.Len(t, commands, 1)
	r.see(commands[0], "5")
	r.do("consume "+g.sender.topic+" -g "+g.name+" -c 5", "dying")
	r.see("doctor "+g.name+" --stuck-after 2s", "No problems")
}

func unmatchedTag(t *testing.T, c *cluster, r *rmqRunner) {
	g := newGroup(t, c, "unmatched tag")
	r.do("send "+g.sender.topic+" a --tag paid --count 100", ".")
	m, err := consumer.NewPush(g.sender.client, g.name, consumer.Subscribe(g.sender.topic, selector.Tags("Paid"),
		consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- m.Run(t.Context()) }()
	defer func() {
		closed(t, "consumer", m.Close)
		<-ended
	}()
	r.doctor(g.name, `unmatched-tag: .*"Paid".* the 100 messages .*"paid"`)
	r.do("send "+g.sender.topic+" a --tag Paid", ".")
	r.do("send "+g.sender.topic+" a --tag paid --count 8000", ".") // more than a pull looks at in each queue
	r.see("doctor "+g.name+" | cat", "No problems|No findings yet")
}

func givenUp(t *testing.T, c *cluster, r *rmqRunner) {
	g := newGroup(t, c, "given up")
	r.do("cluster config set "+c.called()+" transactionCheckMax=2", ".")
	r.do("group create "+g.name, ".")
	r.do("group reset "+g.name+" "+g.sender.topic+" --to latest --yes", ".")
	var repaired atomic.Bool
	p, err := txn.NewProducer(g.sender.client, "checkout", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		if repaired.Load() {
			return txn.Commit, nil
		}
		return txn.Unknown, nil
	})
	require.NoError(t, err)
	defer closed(t, "producer", p.Close)
	history := func(outcome txn.State) (command string) {
		_, err := p.Send(t.Context(), g.message("txn", 0), func(_ context.Context, tx txn.Tx) (txn.State, error) {
			command = "msg history " + tx.ID
			return outcome, nil
		})
		require.NotEmpty(t, command, err)
		return command
	}
	r.see(history(txn.Rollback), "rolled back")
	lost := history(txn.Unknown)
	r.see(lost, "given up .* never be delivered")
	require.NotContains(t, r.do(lost, "(?s).+"), "waiting")
	var fix string
	for _, command := range r.doctor("", "given up 1 transaction of producer group checkout") {
		if strings.HasPrefix(command, "msg recheck") {
			fix = command
		}
	}
	repaired.Store(true)
	r.do(fix+" --yes", "about 1 transaction")
	r.see(lost, "(?s)given up.*stored")
	require.NotContains(t, r.do("doctor | cat", "(?s).+"), "transaction")
}
