package broker

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// copyFiles copies a directory with all its contents.
func copyFiles(t *testing.T, to, from mfile.FS, dir string) {
	t.Helper()
	require.NoError(t, to.MkdirAll(dir))
	list, err := from.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range list {
		path := filepath.Join(dir, e.Name)
		if e.Dir {
			copyFiles(t, to, from, path)
			continue
		}
		data, err := from.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, to.WriteFile(path, data))
	}
}

// fewBytes configures small files that are quick to copy.
func fewBytes(c *Config) {
	c.Store.CommitLogFileSize, c.Store.ConsumeQueueFileSize = 128<<10, 20_000
	c.Store.IndexSlots, c.Store.IndexEntries = 100, 400
	c.TimerLogFileSize, c.TimerSlots = 5200, 600
}

// used returns the store of a closed broker that has used every feature once.
func used(t *testing.T, c *clock.Manual) Config {
	t.Helper()
	cfg := testConfig(withClock(c), fewBytes)
	b := startWith(t, cfg)
	useAll(t, b, c)
	require.NoError(t, b.Close(t.Context()))
	return cfg
}

// useAll changes every table that is saved.
func useAll(t *testing.T, b *Broker, c *clock.Manual) {
	t.Helper()
	for _, topic := range []string{"T", "Ordered", "Gone"} {
		require.NoError(t, b.CreateTopic(t.Context(), topic, 4))
	}
	g := wire.NewSubscriptionGroup("CG")
	g.RetryMaxTimes = 3
	require.NoError(t, b.PutGroup(g))
	p := dialPop(t, b, "CG", "T")
	for i := range 3 {
		p.send(b, "T", 1, strconv.Itoa(i))
		p.send(b, "Ordered", 0, strconv.Itoa(i))
		p.send(b, "Gone", 0, strconv.Itoa(i))
	}
	p.send(b, "T", 1, "delayed", wire.PropDelay, "1")
	p.send(b, "T", 1, "timed", wire.PropTimerDelayMs, "1000")
	p.send(b, "T", 1, "tomorrow", wire.PropTimerDelayMs, "86400000")
	pass(t, b, c, 2*time.Second)
	require.EqualValues(t, wire.RespSuccess, p.setMode(wire.RequestMode{Group: "CG", Topic: "T", Mode: wire.ModePop}).Code)
	for _, topic := range []string{"Ordered", "Gone"} {
		p.topic = topic
		got, _ := p.popOrdered("a1", atMost(1))
		require.Len(t, got, 1)
	}
	p.must(wire.ReqUpdateConsumerOffset, &wire.UpdateOffsetRequest{Group: "CG", Topic: "T", QueueID: 1, Offset: 3}, nil)
	require.NoError(t, b.DeleteTopic(t.Context(), "Gone"))
	b.lastMaster.set(SyncMaster) // as a slave does
}

// Close saves the current state of every table, and the next start restores it. The
// clock does not move after the last changes, so nothing was saved in the background.
func TestCloseSavesEveryTable(t *testing.T) {
	c := clock.NewManual(testStart)
	cfg := testConfig(withClock(c))
	b := startWith(t, cfg)
	before := map[string]string{}
	for _, f := range b.saver.Files() {
		before[f.Name] = string(f.Table.Encode())
	}
	useAll(t, b, c)
	require.NoError(t, b.Close(t.Context()))
	after := map[string]string{}
	for _, f := range b.saver.Files() {
		after[f.Name] = string(f.Table.Encode())
		require.NotEqual(t, before[f.Name], after[f.Name], "%s: useAll has to change it", f.Name)
		require.NotContains(t, after[f.Name], "Gone@", f.Name)
		doc, err := stateFile(b, f.Name)
		require.NoError(t, err)
		require.Equal(t, string(persist.Indent([]byte(after[f.Name]))), string(doc), f.Name)
	}
	b = startWith(t, cfg)
	for _, f := range b.saver.Files() {
		if f.Name != delay.CountsFile { // counted again at each start
			require.Equal(t, after[f.Name], string(f.Table.Encode()), f.Name)
		}
	}
	require.EqualValues(t, 1, b.timed.Total())
	require.EqualValues(t, 1, b.Delayed())
}

// What happens if a store has lost one of its state files and the backup.
func TestLostStateFiles(t *testing.T) {
	c := clock.NewManual(testStart)
	original := used(t, c).Store.FS
	const clean = "" // the broker starts
	for file, refusal := range map[string]string{
		"topics.json":             clean,
		"subscriptionGroup.json":  clean,
		"messageRequestMode.json": clean,
		"consumerOrderInfo.json":  clean,
		"timermetrics":            clean,
		"consumerOffset.json":     "groups may have consumed from this store",
		"delayOffset.json":        "delayed messages of this store have been delivered",
		"timercheck":              "timer messages of this store have been delivered",
	} {
		for _, empty := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s empty=%v", file, empty), func(t *testing.T) {
				cfg := testConfig(withClock(clock.NewManual(c.Now())), fewBytes)
				copyFiles(t, cfg.Store.FS, original, "/store")
				path := filepath.Join("/store/config", file)
				for _, name := range []string{path, path + ".bak"} {
					if empty {
						require.NoError(t, cfg.Store.FS.WriteFile(name, nil))
					} else {
						_ = cfg.Store.FS.Remove(name) // the file may not exist
					}
				}
				if refusal != clean {
					for range 2 { // every start fails
						_, err := Start(t.Context(), cfg)
						require.ErrorContains(t, err, refusal)
						require.ErrorContains(t, err, path)
					}
					// The error suggests this solution.
					anew := []byte("{}")
					if file == "timercheck" {
						anew = make([]byte, 4096)
					}
					require.NoError(t, cfg.Store.FS.WriteFile(path, anew))
				}
				b := startWith(t, cfg)
				require.NoError(t, b.SettleDelays(t.Context()))
				topic, ok := b.Topic("T")
				require.True(t, ok)
				require.EqualValues(t, 2, min(topic.ReadQueues, 2), "as many as had messages, at least")
				require.NotContains(t, b.Topics(), "Gone")
				for _, name := range b.Topics() {
					require.False(t, b.topics.Lookup(name).Unlisted, "answers to sends to %s would be late for ever", name)
				}
				group, ok := b.Group("CG")
				require.True(t, ok)
				require.Equal(t, file != "subscriptionGroup.json", group.RetryMaxTimes == 3)
				off, ok := b.Offset("CG", "T", 1)
				require.Equal(t, file != "consumerOffset.json", ok)
				if ok {
					require.EqualValues(t, 3, off)
				}
				again := bodiesOf(records(t, b, "T", 1))[5:]
				switch file {
				case "delayOffset.json":
					require.Equal(t, []string{"delayed"}, again)
				case "timercheck":
					require.Equal(t, []string{"timed"}, again)
				default:
					require.Empty(t, again, "delivered once")
				}
				require.EqualValues(t, 1, b.Delayed())
			})
		}
	}
}

// If the whole directory is lost, one error lists all decisions.
func TestLostConfigFolder(t *testing.T) {
	cfg := used(t, clock.NewManual(testStart))
	require.NoError(t, cfg.Store.FS.RemoveAll("/store/config"))
	_, err := Start(t.Context(), cfg)
	for _, file := range []string{"consumerOffset.json", "delayOffset.json", "timercheck"} {
		require.ErrorContains(t, err, file)
	}
}

// A store without progress does not need state files, like one that only contains
// messages of an Apache broker.
func TestStoreWithoutProgress(t *testing.T) {
	c := clock.NewManual(testStart)
	cfg := testConfig(withClock(c))
	b := startWith(t, cfg)
	require.NoError(t, b.CreateTopic(t.Context(), "T", 1))
	p := dial(t, b)
	p.send(b, "T", 0, "now")
	p.send(b, "T", 0, "delayed", wire.PropDelay, "3")
	p.send(b, "T", 0, "timed", wire.PropTimerDelayMs, "10000")
	require.NoError(t, b.Close(t.Context()))
	list, err := cfg.Store.FS.ReadDir("/store/config")
	require.NoError(t, err)
	for _, e := range list {
		if !strings.HasPrefix(e.Name, "topics.json") {
			require.NoError(t, cfg.Store.FS.Remove(filepath.Join("/store/config", e.Name)))
		}
	}
	c.Advance(time.Minute)
	b = startWith(t, cfg)
	require.NoError(t, b.SettleDelays(t.Context()))
	got := bodiesOf(records(t, b, "T", 0))
	slices.Sort(got)
	require.Equal(t, []string{"delayed", "now", "timed"}, got)
}

// The store is older than the state files, because it was restored from a copy or a
// crash has removed its end. New messages must not be skipped because a consumer, a
// delay level, a timer or a transaction had been further. They are sent right after the
// start.
func TestProgressAheadOfTheStore(t *testing.T) {
	c := clock.NewManual(testStart)
	cfg := testConfig(withClock(c), fewBytes)
	b := startWith(t, cfg)
	for _, topic := range []string{"Pull", "Pop", "Ordered", "Late"} {
		require.NoError(t, b.CreateTopic(t.Context(), topic, 1))
	}
	require.NoError(t, b.PutGroup(wire.NewSubscriptionGroup("CG")))
	dial(t, b).send(b, "Pull", 0, "old")
	require.NoError(t, b.Close(t.Context()))
	older := mfile.NewMemory()
	copyFiles(t, older, cfg.Store.FS, "/store")

	b = startWith(t, cfg)
	p := dialPop(t, b, "CG", "Pop")
	for i := range 20 {
		for _, topic := range []string{"Pull", "Pop", "Ordered"} {
			p.send(b, topic, 0, "lost")
		}
		p.send(b, "Late", 0, "lost", wire.PropDelay, "1")
		p.send(b, "Late", 0, "lost", wire.PropTimerDelayMs, "1000")
		_, end := p.half(b, halfHeader("Late", 0, "PG", strconv.Itoa(i)), "lost")
		p.must(wire.ReqEndTransaction, end, nil)
		p.ack(p.pop(atMost(1))...)
		x := popPeer{p.peer, "CG", "Ordered"}
		got, _ := x.popOrdered("before", atMost(1))
		if i < 19 {
			x.ack(got...)
		}
	}
	pass(t, b, c, 2*time.Second)
	p.must(wire.ReqUpdateConsumerOffset, &wire.UpdateOffsetRequest{Group: "CG", Topic: "Pull", Offset: 21}, nil)
	require.NoError(t, b.Close(t.Context()))
	require.NoError(t, older.RemoveAll("/store/config"))
	copyFiles(t, older, cfg.Store.FS, "/store/config")

	for _, checkpoint := range []bool{false, true} {
		for n := range 20 { // the first request differs
			c := clock.NewManual(c.Now())
			cfg := testConfig(withClock(c), fewBytes)
			copyFiles(t, cfg.Store.FS, older, "/store")
			if checkpoint { // the checkpoint is ahead, too, and counts after a crash
				doc, err := b.cfg.Store.FS.ReadFile("/store/checkpoint")
				require.NoError(t, err)
				require.NoError(t, cfg.Store.FS.WriteFile("/store/checkpoint", doc))
				require.NoError(t, cfg.Store.FS.WriteFile("/store/abort", []byte("1")))
			}
			b := startWith(t, cfg)
			p := dialPop(t, b, "CG", "Pop")
			send := func(topic string, props ...string) {
				p.must(wire.ReqSendMessageV2, sendHeader(topic, 0, props...), []byte("new"))
			}
			send("Late", wire.PropDelay, "1")
			send("Late", wire.PropTimerDelayMs, "1000")
			send("Pop")
			send("Ordered")
			send("Pull")
			require.NoError(t, b.Store().WaitDispatched(t.Context()))
			ordered := popPeer{p.peer, "CG", "Ordered"}
			got, _ := ordered.popOrdered("after")
			require.Equal(t, []string{"new"}, popBodies(got), "not blocked by what is gone")
			_, end := p.half(b, halfHeader("Late", 0, "PG", "new"), "new")

			// A member that kept running is ahead as well.
			p.must(wire.ReqUpdateConsumerOffset, &wire.UpdateOffsetRequest{Group: "CG", Topic: "Pull", Offset: 21}, nil)
			moved := p.call(wire.ReqPullMessage, pullHeaderOf("CG", "Pull", 0, 21), nil)
			require.Equal(t, wire.RespPullOffsetMoved, moved.Code)
			next := pullResponse(t, moved).NextOffset
			f := p.must(wire.ReqPullMessage, pullHeaderOf("CG", "Pull", 0, next), nil)
			require.Equal(t, []string{"new"}, bodies(t, f), "round %d, from %d", n, next)

			require.Equal(t, []string{"new"}, popBodies(p.pop()))
			pass(t, b, c, time.Minute)
			again := p.pop()
			require.Equal(t, []string{"new"}, popBodies(again), "round %d: what was not acknowledged comes again", n)
			p.ack(again...)
			require.Equal(t, []string{"new", "new"}, bodiesOf(records(t, b, "Late", 0)), "round %d: delay level and timer", n)
			require.NoError(t, b.SettleChecks(t.Context()))
			require.Equal(t, 1, b.Undecided(), "round %d", n)
			p.must(wire.ReqEndTransaction, end, nil)
			require.NoError(t, b.Close(t.Context()))
			p.close()
		}
	}
}

// blocking is a file system that blocks while a file is written.
type blocking struct {
	mfile.FS
	file string
	came chan struct{} // closed when the file is written
	open chan struct{} // closed to let the write continue
}

func (f *blocking) WriteFile(path string, data []byte) error {
	if filepath.Base(path) == f.file && strings.Contains(string(data), "first-send") {
		close(f.came)
		<-f.open
	}
	return f.FS.WriteFile(path, data)
}

// A send that creates its topic is answered after the topic is saved. Otherwise a
// killed broker would have a message that nobody can consume.
func TestSendThatMakesItsTopic(t *testing.T) {
	for _, sync := range []bool{false, true} {
		fs := &blocking{mfile.NewMemory(), "topics.json.tmp", make(chan struct{}), make(chan struct{})}
		cfg := testConfig(func(c *Config) { c.Store.FS, c.Store.SyncFlush = fs, sync })
		b := startWith(t, cfg)
		p := dial(t, b)
		answer := p.async(wire.ReqSendMessageV2, sendHeader("first-send", 2))
		<-fs.came
		require.NoError(t, b.Store().WaitDispatched(t.Context()))
		p.must(wire.ReqGetMaxOffset, &wire.QueueRequest{Topic: "first-send", QueueID: 2}, nil)
		select {
		case <-answer:
			require.Fail(t, "answered before the topic was saved")
		default:
		}
		close(fs.open)
		require.Equal(t, wire.RespSuccess, (<-answer).Code)
		b.Kill()
		b = startWith(t, cfg)
		topic, ok := b.Topic("first-send")
		require.True(t, ok)
		require.EqualValues(t, 4, topic.WriteQueues)
	}
}

// Acknowledged changes survive a power failure.
func TestAnswersOutliveAPowerLoss(t *testing.T) {
	for seed := range uint64(40) {
		disk := mfile.NewCrash()
		cfg := testConfig(fewBytes, func(c *Config) { c.Store.FS, c.Store.SyncFlush = disk, true })
		b := startWith(t, cfg)
		p := dial(t, b)
		require.NoError(t, b.CreateTopic(t.Context(), "T", 3))
		if seed%2 == 0 { // otherwise the store has less to flush
			require.NoError(t, b.CreateTopic(t.Context(), "Gone", 1))
			p.send(b, "Gone", 0, "m")
			require.NoError(t, b.DeleteTopic(t.Context(), "Gone"))
		}
		g := wire.NewSubscriptionGroup("CG")
		g.RetryMaxTimes = 3
		p.must(wire.ReqUpdateAndCreateSubscriptiongroup, nil, g.AppendJSON(nil))
		require.EqualValues(t, wire.RespSuccess, p.setMode(wire.RequestMode{Group: "CG", Topic: "T", Mode: wire.ModePop}).Code)
		p.send(b, "T", 1, "m")
		p.send(b, "Made", 3, "m")
		p.must(wire.ReqInvokeBrokerToResetOffset, &wire.ResetOffsetRequest{Group: "CG", Topic: "T", OneQueue: true, QueueID: 1, Offset: 1, Timestamp: -1, Force: true}, nil)
		b.Kill()
		cfg.Store.FS = disk.PowerLoss(seed)

		b = startWith(t, cfg)
		require.Equal(t, []string{"m"}, bodiesOf(records(t, b, "T", 1)))
		require.Equal(t, []string{"m"}, bodiesOf(records(t, b, "Made", 3)))
		for name, queues := range map[string]int32{"T": 3, "Made": 4} {
			topic, ok := b.Topic(name)
			require.True(t, ok, "seed %d: %s", seed, name)
			require.Equal(t, queues, topic.WriteQueues)
		}
		require.NotContains(t, b.Topics(), "Gone")
		group, ok := b.Group("CG")
		require.True(t, ok)
		require.EqualValues(t, 3, group.RetryMaxTimes)
		require.Equal(t, wire.ModePop, b.modes.Get("T", "CG").Mode)
		off, _ := b.Offset("CG", "T", 1)
		require.EqualValues(t, 1, off, "seed %d", seed)
	}
}

// A broker that starts with older state than it had, or with none, warns about it.
func TestDamagedStateFilesAreLogged(t *testing.T) {
	c := clock.NewManual(testStart)
	original := used(t, c).Store.FS
	for _, tc := range []struct {
		file   string
		backup bool
		want   string
	}{
		{"topics.json", true, "using the backup"},
		{"subscriptionGroup.json", true, "using the backup"},
		{"consumerOffset.json", true, "using the backup"},
		{"delayOffset.json", true, "using the backup"},
		{"topics.json", false, "created again from their queues"},
		{"subscriptionGroup.json", false, "created again with default settings"},
		{"consumerOrderInfo.json", false, "their content is lost"},
	} {
		t.Run(fmt.Sprintf("%s backup=%v", tc.file, tc.backup), func(t *testing.T) {
			log, option := withLog(slog.LevelWarn)
			cfg := testConfig(withClock(clock.NewManual(c.Now())), fewBytes, option)
			copyFiles(t, cfg.Store.FS, original, "/store")
			path := filepath.Join("/store/config", tc.file)
			backup, err := original.ReadFile(path)
			require.NoError(t, err)
			if !tc.backup {
				backup = nil
			}
			require.NoError(t, cfg.Store.FS.WriteFile(path+".bak", backup))
			require.NoError(t, cfg.Store.FS.WriteFile(path, nil))
			startWith(t, cfg)
			require.Len(t, log.Lines(tc.file, tc.want), 1, "%q", log.Lines())
		})
	}
}
