//go:build interop

package interop

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/selector"
)

var defaultsVersions = []string{"4.9.7", "5.3.3"}

// TestDefaultsAtApache runs the trials of defaults_test.go, since 5.0 also at the ports of a proxy.
func TestDefaultsAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", defaultsVersions...) {
		t.Run(version, func(t *testing.T) {
			s := &apacheSite{version: version}
			s.startNamesrv(t)
			cold := strings.Fields(string(coldStore))
			_, startA := s.broker(t, "broker-a", cold...)
			_, startB := s.broker(t, "broker-b", cold...)
			together(t, startA, startB)
			direct := s.deployment(t, version, s.namesrv)
			if direct.before5 {
				tryDefaults(t, "direct", direct, asPush, asOrdered, asLitePull)
				return
			}
			p := s.proxy(t, direct.admin)
			p.start(t)
			p.warmUp(t)
			tryDefaults(t, "direct", direct, asPush, asOrdered, asLitePull, asPop, asSimple)
			tryDefaults(t, "proxy", s.deployment(t, "Proxy "+version, p.remoting), asPush, asOrdered)
			tryDefaults(t, "both", direct.through("Both "+version, sharedPort, p.remoting), asPop, asSimple)
			tryPath(t, direct.through("gRPC "+version, grpcPort, p.grpc), "gRPC/old topic", asPush, (*trial).readsOldTopic)
		})
	}
}

func tryDefaults(t *testing.T, via string, d *deployment, kinds ...*path) {
	var running sync.WaitGroup
	defer running.Wait()
	try := func(on *path, name string, check func(*trial)) {
		running.Go(func() { tryPath(t, d, via+"/"+testName(on.name)+"/"+name, on, check) })
	}
	for _, on := range kinds {
		try(on, "old topic", (*trial).readsOldTopic)
		for _, change := range filterChanges {
			try(on, change.name, func(x *trial) { x.changesFilter(change) })
		}
		try(on, "no new messages", (*trial).goesOnDuringDeployment)
		try(on, "rolled back", (*trial).rollsBackFilter)
		if on != asSimple || d.port != sharedPort { // There it cannot renew its subscription; see PROMISES.md.
			try(on, "scaled", (*trial).scalesDuringCanary)
		}
		try(on, "scaled and rolled back", (*trial).rollsBackAfterScaling)
		if dividesQueues(on) {
			try(on, "longer new topic", func(x *trial) { x.outlivesItsTopic(50) })
			try(on, "new topic as long", func(x *trial) { x.outlivesItsTopic(40) })
		}
		if on == asPush {
			try(on, "retries", (*trial).leavesRetriesToOthers)
			try(on, "queues come back", (*trial).keepsQueuesThatComeBack)
		}
	}
}

// TestGroupsLeaveApacheClean compares Apache's servers before and after 100 groups have come and gone, and members were killed.
func TestGroupsLeaveApacheClean(t *testing.T) {
	for _, version := range oneOrAll(t, "", defaultsVersions...) {
		t.Run(version, func(t *testing.T) {
			s, files := &apacheSite{version: version}, t.TempDir()
			s.startNamesrv(t, "kvConfigPath="+filepath.Join(files, "kvConfig.json"))
			var exported cluster
			broker, start := s.broker(t, "broker-a", exported.exportMetrics(t)...)
			start()
			x := newTrial(t, s.deployment(t, version, s.namesrv))
			x.path = asPush
			mqadmin(t, version, "updateKvConfig", "-n", s.namesrv, "-s", "ORDER_TOPIC_CONFIG", "-k", "ledger", "-v", "broker-a:4")
			topic := x.topic("FIFO")
			var sent []*rocketmq.Message
			x.tagged(topic, &sent, "paid", 300)
			filesBefore := contentsOf(t, files)
			require.Zero(t, locksAt(t, broker))

			// The probes for resets begin when a member has been stalled for some seconds.
			hanging := x.latch()
			stalled := x.member(func(context.Context, *rocketmq.MessageView) error {
				hanging.wait()
				return errFailed
			}, memberOptions{topic: topic, group: "stalled", filter: selector.Tags("paid")})
			x.runUnchecked(stalled)
			stalledSince := time.Now()

			names := []string{"stalled"}
			for batch := range 10 {
				var groups sync.WaitGroup
				for i := range 10 {
					name := fmt.Sprintf("group-%d%d", batch, i)
					names = append(names, name)
					groups.Go(func() { x.comesAndGoes(memberOptions{topic: topic, group: name}, sent, i) })
				}
				groups.Wait()
			}
			time.Sleep(7*time.Second - time.Since(stalledSince))
			_ = stalled.kill() // Its handlers are still running.
			hanging.open()

			require.Equal(t, filesBefore, contentsOf(t, files), "the name server's files")
			x.until("the broker has no locks", func() bool { return locksAt(t, broker) == 0 })
			if !x.d.before5 {
				lags := lagsAt(t, exported.metrics, topic)
				require.Equal(t, len(sent), lags["stalled"])
				require.Equal(t, x.lagsByOffsets(names), lags)
			}
			x.killedMembersLeaveNoMore(t, broker, topic)
		})
	}
}

// lagsByOffsets returns the true lag of some groups. That of a group that has read everything need not be 0, because
// a busy broker may handle a member's last pull after its last commit.
func (x *trial) lagsByOffsets(groups []string) map[string]int {
	lags := map[string]int{}
	for _, group := range groups {
		lag, err := x.d.admin.Lag(x.ctx, group)
		x.ok(err)
		lags[group] = int(lag.Total())
	}
	return lags
}

// comesAndGoes runs a new group until it has read its topic. The variant chooses its start, and the number of its members.
func (x *trial) comesAndGoes(o memberOptions, sent []*rocketmq.Message, variant int) {
	if variant%3 == 0 {
		o.from, sent = rocketmq.StrictLatest(), nil
	}
	in := &inbox{x: x}
	var members []*pathMember
	for range 1 + variant%2 {
		members = append(members, x.join(in, o))
	}
	in.await(sent...)
	for _, m := range members {
		m.stop()
		x.ok(m.client.Close(x.ctx))
	}
}

// killedMembersLeaveNoMore kills members that are alone, and then members beside one that stays.
func (x *trial) killedMembersLeaveNoMore(t *testing.T, broker *cluster, topic string) {
	o := memberOptions{topic: topic, group: "restarted"}
	runAndKill := func() {
		l, crashing := x.link(), o
		crashing.client = l.options()
		m := x.member((&inbox{x: x}).handle, crashing)
		ended := x.runUnchecked(m)
		x.lull()
		l.CutFor(time.Hour)
		_ = m.kill()
		_ = ended()
		closing, cancel := context.WithTimeout(x.ctx, time.Second)
		defer cancel()
		_ = m.client.Close(closing) // Its brokers are out of reach.
	}
	runAndKill()
	afterOne := locksAt(t, broker)
	require.Positive(t, afterOne)
	for range 5 {
		runAndKill()
	}
	require.LessOrEqual(t, locksAt(t, broker), afterOne+1, "only the queue of the retry topic may have been added")

	stays := x.join(&inbox{x: x}, o)
	for range 5 {
		runAndKill()
		x.lull()
	}
	stays.stop()
	x.until("the broker has no locks", func() bool { return locksAt(t, broker) == 0 })
}

func contentsOf(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.NotEmpty(t, entries)
	contents := map[string]string{}
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		contents[e.Name()] = string(data)
	}
	return contents
}

var lockEntries = regexp.MustCompile(`(\d+) +\d+ +\S+RebalanceLockManager\$LockEntry`)

// locksAt counts the locks in a broker's heap. No request lists them.
func locksAt(t *testing.T, broker *cluster) int {
	histogram, err := output(t, patience, exec.Command("jcmd", strconv.Itoa(broker.broking.Pid), "GC.class_histogram"))
	require.NoError(t, err)
	require.Contains(t, histogram, "RebalanceLockManager")
	found := lockEntries.FindStringSubmatch(histogram)
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(found[1])
	require.NoError(t, err)
	return n
}

// lagsAt returns rocketmq_consumer_lag_messages of a topic, by group.
func lagsAt(t *testing.T, url, topic string) map[string]int {
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	series := regexp.MustCompile(`(?m)^rocketmq_consumer_lag_messages\{.*consumer_group="([^"]+)".*topic="` + topic + `".*\} (\d+)`)
	lags := map[string]int{}
	for _, found := range series.FindAllStringSubmatch(string(text), -1) {
		lags[found[1]], err = strconv.Atoi(found[2])
		require.NoError(t, err)
	}
	return lags
}
