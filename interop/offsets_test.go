package interop

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// This file has the trials in which a missing offset does not mean a new group, or an offset means another message than before.

// A brokerProcess is a broker that a trial has to itself.
type brokerProcess struct {
	name, store string
	kill, start func()
}

// createTopicAt creates a topic at one broker, as a tool that does not care about its groups.
func (x *trial) createTopicAt(broker, topic string) {
	fields := map[string]string{
		"topic": topic, "defaultTopic": wire.TopicDefault, "readQueueNums": "2", "writeQueueNums": "2",
		"perm": "6", "topicFilterType": "SINGLE_TAG", "topicSysFlag": "0", "order": "false",
	}
	if x.d.typed {
		fields["attributes"] = "+message.type=FIFO"
	}
	_, err := x.d.admin.Do(x.ctx, broker, admin.Request{Code: wire.ReqUpdateAndCreateTopic, Fields: fields})
	x.ok(err)
	x.awaitBroker(topic, broker, true)
}

// awaitBroker waits until the route of a topic has queues of a broker, or has none.
func (x *trial) awaitBroker(topic, broker string, listed bool) {
	x.until("the route has changed", func() bool {
		route, _ := x.d.admin.Route(x.ctx, topic)
		found := false
		for _, q := range route.Publish {
			found = found || q.Broker == broker
		}
		return found == listed
	})
	x.direct = nil
}

// outlivesKill kills a broker before it has saved where a new group starts.
func (x *trial) outlivesKill(b brokerProcess) {
	o, in := memberOptions{topic: x.name + "-topic"}, &inbox{x: x}
	x.createTopicAt(b.name, o.topic)
	var ms []*rocketmq.Message
	x.publishMore(o.topic, &ms, 6)
	b.kill()
	b.start() // Apache's broker first saves offsets after 10 s.
	x.awaitBroker(o.topic, b.name, true)
	x.join(in, o).stop()
	x.publishMore(o.topic, &ms, 20)
	b.kill()
	b.start()
	x.awaitBroker(o.topic, b.name, true)
	x.join(in, o)
	in.await(ms...)
}

// startsWhileOldBrokerIsDown adds a broker to the topic of a stopped group, whose next member sees only that broker.
func (x *trial) startsWhileOldBrokerIsDown(old brokerProcess, added string) {
	o, in := memberOptions{topic: x.name + "-topic", client: soonRefreshed}, &inbox{x: x}
	x.createTopicAt(old.name, o.topic)
	x.join(in, o).stop()
	x.createTopicAt(added, o.topic)
	var ms []*rocketmq.Message
	x.publishMore(o.topic, &ms, 40)
	old.kill()
	x.awaitBroker(o.topic, old.name, false)
	x.join(in, o)
	old.start()
	in.expect(ms...)
}

// offsetsSaved is long enough for any broker to save offsets.
const offsetsSaved = 16 * time.Second

// A lossOfMessages is a way in which a group meets the loss of a broker's last messages.
type lossOfMessages struct {
	name      string
	stopped   bool // its member has stopped meanwhile, and is not just cut off
	replacing int  // new messages; with few, the queues stay shorter than the offsets
	passed    passing
}

// passing is how a group has got past the messages that are lost.
type passing int

const (
	byHandling passing = iota
	byStarting         // as a new group
	byReset
	byFiltering
)

var lossesOfMessages = []lossOfMessages{
	{"starts", true, 30, byHandling},
	{"starts beyond the end", true, 6, byHandling},
	{"reconnects", false, 30, byHandling},
	{"reconnects beyond the end", false, 6, byHandling},
	{"of a new group starts", true, 30, byStarting},
	{"of a new group reconnects", false, 30, byStarting},
	{"starts after a reset", true, 30, byReset},
	{"with a filter starts", true, 60, byFiltering},
	{"with a filter reconnects", false, 60, byFiltering},
}

// losesLastMessages removes messages that the group has passed from the log, and stores others at their offsets.
func (x *trial) losesLastMessages(b brokerProcess, loss lossOfMessages) {
	l := x.link()
	o, in := memberOptions{topic: x.name + "-topic", client: l.options()}, &inbox{x: x}
	x.createTopicAt(b.name, o.topic)
	// Apache 4.9 leaves the lost entries in the files of the queues, where a later start may stumble over them.
	x.Cleanup(func() { x.ok(x.d.admin.DeleteTopic(context.WithoutCancel(x.ctx), o.topic)) })
	first := o
	if loss.passed != byHandling {
		first.group = x.name + "-first"
	}
	m := x.join(in, first)
	var kept []*rocketmq.Message
	in.expect(x.publishMore(o.topic, &kept, 10)...)
	in.clear()
	x.lull()
	var filtering *pathMember
	if loss.passed == byFiltering {
		o.filter, o.from = selector.Tags("wanted"), rocketmq.StrictLatest()
		filtering = x.join(in, o)
	}
	lost := published(o.topic, 10, 30)
	x.publish(lost)
	in.expect(lost...)
	from := int64(-1)
	for _, v := range in.all() {
		phy, err := strconv.ParseInt(v.OffsetID[len(v.OffsetID)-16:], 16, 64)
		x.ok(err)
		if from < 0 || phy < from {
			from = phy
		}
	}
	switch loss.passed {
	case byHandling:
	case byStarting:
		m.stop()
		o.from = rocketmq.StrictLatest()
		m = x.join(in, o)
		x.lull()
	case byFiltering:
		m.stop()
		m = filtering
		x.awaitCommits(o.topic)
	case byReset:
		_, err := x.d.admin.ResetOffset(x.ctx, x.name, o.topic, rocketmq.Latest())
		x.ok(err)
	}
	if loss.stopped {
		m.stop()
	}
	time.Sleep(offsetsSaved)
	l.CutFor(time.Hour)
	x.loseLogFrom(b, from)
	x.awaitBroker(o.topic, b.name, true)
	require.Equal(x, len(kept), x.ends(o.topic))

	in.clear()
	replacements := x.tagged(o.topic, &kept, "wanted", loss.replacing)
	l.CutFor(0)
	if loss.stopped {
		x.join(in, o)
	}
	in.expect(replacements...)
}

// loseLogFrom kills a broker, and starts it without the end of its commit log.
func (x *trial) loseLogFrom(b brokerProcess, from int64) {
	b.kill()
	log, err := os.OpenFile(filepath.Join(b.store, "commitlog", "00000000000000000000"), os.O_WRONLY, 0)
	x.ok(err)
	_, err = log.WriteAt(make([]byte, 1<<20), from)
	x.ok(err)
	x.ok(log.Close())
	b.start()
}

// readsQueuesOfAdmin adds queues with package admin while the group is stopped. Their messages are not in memory.
func (x *trial) readsQueuesOfAdmin() {
	o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
	x.readsAfterGrowing(o, in, func() { x.resize(o.topic, 4) })
}

// readsBrokerOfAdmin does the same with a further broker.
func (x *trial) readsBrokerOfAdmin() {
	o, in := memberOptions{topic: x.name + "-topic"}, &inbox{x: x}
	x.createTopicAt("broker-a", o.topic)
	x.readsAfterGrowing(o, in, func() {
		x.ok(x.d.admin.CreateTopic(x.ctx, admin.TopicConfig{Name: o.topic, Queues: 2, Attributes: x.attributes("FIFO")}))
		x.awaitBroker(o.topic, "broker-b", true)
	})
}

func (x *trial) readsAfterGrowing(o memberOptions, in *inbox, grow func()) {
	m := x.join(in, o)
	var ms []*rocketmq.Message
	in.expect(x.publishMore(o.topic, &ms, 16)...)
	m.stop()
	grow()
	x.publishMore(o.topic, &ms, 64)
	if x.d.cluster != nil {
		x.d.cluster.EvictFromMemory()
	}
	x.join(in, o)
	in.expect(ms...)
}

func bundledProcess(c *testbroker.Cluster, dir string) brokerProcess {
	const name = "broker-a"
	return brokerProcess{
		name:  name,
		store: filepath.Join(dir, name),
		kill: func() {
			c.EvictFromMemory()
			c.Kill(name)
		},
		start: func() {
			c.Restart(name)
			c.EvictFromMemory()
		},
	}
}

func TestMissingOffsetIsNoNewGroup(t *testing.T) {
	for _, v := range []variant{plainVariant, leastRightsVariant} {
		for _, kind := range []*path{asPush, asOrdered, asLitePull, asPop} {
			v.inBubble(t, testName(kind.name)+"/killed", nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = kind
				x.outlivesKill(bundledProcess(d.cluster, ""))
			})
			v.inBubble(t, testName(kind.name)+"/added broker", nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = kind
				x.startsWhileOldBrokerIsDown(bundledProcess(d.cluster, ""), "broker-b")
			})
		}
	}
}

func TestAdminGivesGroupsOffsetsInAddedQueues(t *testing.T) {
	for name, try := range map[string]func(*trial){"queues": (*trial).readsQueuesOfAdmin, "broker": (*trial).readsBrokerOfAdmin} {
		grpcVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = asPush
			try(x)
		})
	}
}

func TestOffsetsThatAreUsedAgain(t *testing.T) {
	for _, v := range []variant{plainVariant, proxyVariant} {
		for _, kind := range []*path{asPush, asOrdered, asLitePull} {
			for _, loss := range lossesOfMessages {
				dir := t.TempDir()
				v.inBubble(t, testName(kind.name)+"/"+loss.name, []testbroker.Option{testbroker.Dir(dir)}, func(t *testing.T, d *deployment) {
					x := newTrial(t, d)
					x.path = kind
					x.losesLastMessages(bundledProcess(d.cluster, dir), loss)
				})
			}
		}
	}
}

// The new topic is longer than the old one before the member pulls again, so the broker accepts its offsets.
func TestTopicThatIsCreatedAgainAndFilledAtOnce(t *testing.T) {
	for _, kind := range []*path{asPush, asOrdered, asLitePull} {
		plainVariant.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = kind
			o, in := memberOptions{topic: x.name + "-topic"}, &inbox{x: x}
			x.createTopicAt("broker-a", o.topic)
			x.join(in, o)
			in.expect(x.publishMore(o.topic, new([]*rocketmq.Message), 20)...)
			in.clear()
			x.lull()
			x.ok(d.admin.DeleteTopic(x.ctx, o.topic))
			x.createTopicAt("broker-a", o.topic)
			in.expect(x.publishMore(o.topic, new([]*rocketmq.Message), 60)...)
			in.requireOnce()
		})
	}
}
