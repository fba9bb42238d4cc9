package interop

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// pause freezes servers for some time. resumed waits for the end of that.
func (x *trial) pause(d time.Duration, servers ...string) (resumed func()) {
	for _, server := range servers {
		x.d.cluster.Freeze(server)
	}
	var thawing sync.WaitGroup
	thawing.Go(func() {
		time.Sleep(d)
		for _, server := range servers {
			x.d.cluster.Thaw(server)
		}
	})
	return thawing.Wait
}

// Each way to send, with its default timeouts, outlasts pauses without a duplicate, and retries lost requests.
func TestPausesAndLostRequests(t *testing.T) {
	slow.Test(t)
	const lasts = 2500 * time.Millisecond
	faults := []struct {
		name  string
		keyed bool
		begin func(x *trial) (ended func())
	}{
		{"all brokers pause", false, func(x *trial) func() { return x.pause(lasts, x.d.cluster.Brokers()...) }},
		{"one broker pauses", true, func(x *trial) func() { return x.pause(lasts, "broker-a") }},
		{"requests are lost", true, func(x *trial) func() {
			lost := 2
			if x.d.proxied && x.d.port == remotingPort { // the publisher may not probe brokers there
				lost = 1
			}
			return x.d.cluster.On(testbroker.SendMessage).Times(lost).Drop().Remove
		}},
	}
	for _, v := range []*variant{&plainVariant, &leastRightsVariant, &proxyVariant, &grpcVariant} {
		for _, way := range slices.DeleteFunc(slices.Clone(sendPaths), func(p *path) bool { return p == byOneway }) {
			for _, fault := range faults {
				v.inBubble(t, testName(way.name)+"/"+fault.name, nil, func(t *testing.T, d *deployment) {
					x := newTrial(t, d)
					x.path = way
					kind := "NORMAL"
					keyed := fault.keyed && (way != byTransaction || !d.proxied)
					if keyed {
						kind = "FIFO"
					}
					topic := x.topicFor(kind)
					ms := numbered(topic, 0, 80)
					for i := 0; keyed && i < len(ms); i++ {
						ms[i].ShardingKey = fmt.Sprint(i % 10)
					}
					s := x.sender(senderOptions{topic: topic, defaultTimeouts: true})
					s.mustSend(ms[:40])
					ended := sync.OnceFunc(fault.begin(x))
					defer ended()
					s.mustSend(ms[40:])
					ended()
					time.Sleep(time.Second)
					require.Equal(t, len(ms), len(x.stored(topic, ms...).all()))
				})
			}
		}
	}
}

// Over gRPC no probe reaches a broker. Shortly before their timeout a few sends try again blindly, not all.
func TestFewSendsAreRepeatedBlindly(t *testing.T) {
	grpcVariant.inBubble(t, "Send", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic := x.topic("NORMAL")
		p, err := producer.New(x.client(d.operator), producer.WithAutoBatch(false))
		x.ok(err)
		ms := numbered(topic, 0, 41)
		x.send(p, ms[0])
		resumed := x.pause(2900*time.Millisecond, d.cluster.Brokers()...)
		var senders sync.WaitGroup
		for _, m := range ms[1:] {
			senders.Go(func() {
				_, err := p.Send(t.Context(), m)
				assert.NoError(t, err)
			})
		}
		senders.Wait()
		resumed()
		time.Sleep(time.Second)
		require.LessOrEqual(t, len(x.stored(topic, ms...).all()), len(ms)+3)
	})
}

// A failed message is stored for its retry once, even if the brokers pause for longer than a request may take.
func TestRetryIsStoredOnceDuringAPause(t *testing.T) {
	plainVariant.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asPush
		topic := x.topic("NORMAL")
		attempts := make(chan int, 10)
		x.start(x.member(func(_ context.Context, m *rocketmq.MessageView) error {
			attempts <- m.Attempt
			if m.Attempt > 1 {
				return nil
			}
			time.Sleep(time.Second)
			return errFailed
		}, memberOptions{topic: topic}), nil)
		x.publish(published(topic, 0, 1))
		require.Equal(t, 1, <-attempts)
		x.pause(12*time.Second, d.cluster.Brokers()...)()
		require.Equal(t, 2, <-attempts)
		time.Sleep(30 * time.Second)
		require.Empty(t, attempts)
	})
}

// logMessages is a log of which only the messages count, and not their attributes.
type logMessages struct{ logtest.Log }

var messageOfLine = regexp.MustCompile(`msg="([^"]*)"`)

func (l *logMessages) read() (messages []string) {
	for _, line := range l.Lines() {
		messages = append(messages, messageOfLine.FindStringSubmatch(line)[1])
	}
	return messages
}

func TestOutageLogsOneWarning(t *testing.T) {
	slow.Test(t)
	outages := map[string]func(x *trial){
		"pause": func(x *trial) { x.pause(30*time.Second, "broker-a")() },
		"restart": func(x *trial) {
			x.d.cluster.Kill("broker-a")
			time.Sleep(30 * time.Second)
			x.d.cluster.Restart("broker-a")
		},
	}
	for _, kind := range consumePaths {
		for name, outage := range outages {
			plainVariant.inBubble(t, testName(kind.name)+"/"+name, nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = kind
				o, _ := x.backlog(10)
				var log logMessages
				o.client = append(o.client, rocketmq.WithLogger(warningsOf(x, &log)))
				o.persistent = true
				x.join(&inbox{x: x}, o)
				time.Sleep(2 * time.Second)
				outage(x)
				time.Sleep(30 * time.Second)
				require.Equal(t, []string{"broker does not answer"}, log.read())
			})
		}
	}
}

func TestCommitOutlastsAPause(t *testing.T) {
	plainVariant.inBubble(t, "Transaction", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = byTransaction
		topic := x.topicFor("NORMAL")
		var log logMessages
		s := x.sender(senderOptions{topic: topic, defaultTimeouts: true, client: []rocketmq.Option{rocketmq.WithLogger(warningsOf(x, &log))}})
		d.cluster.On(testbroker.EndTransaction).AfterApply().Delay(2500 * time.Millisecond)
		s.mustSend(numbered(topic, 0, 1))
		require.Empty(t, log.read())
	})
}

func TestOutageBehindTheProxyIsLogged(t *testing.T) {
	proxyVariant.inBubble(t, "Send", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic := x.topic("NORMAL")
		var log logMessages
		p, err := producer.New(x.client(append(slices.Clone(d.operator), rocketmq.WithLogger(log.Logger(slog.LevelInfo)))))
		x.ok(err)
		x.send(p, numbered(topic, 0, 10)...)
		resumed := x.pause(10*time.Second, "broker-a")
		x.send(p, numbered(topic, 10, 20)...)
		resumed()
		time.Sleep(10 * time.Second)
		aboutBrokers := slices.DeleteFunc(log.read(), func(line string) bool { return !strings.HasPrefix(line, "broker") })
		require.Equal(t, []string{"broker does not answer", "broker answers again"}, aboutBrokers)
	})
}
