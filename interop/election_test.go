//go:build interop

package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
)

// TestElection runs an elected group of rmqbroker with Apache's name server, a Java producer, a
// Java consumer, and two ordinary slaves, Apache's and ours. The leader is killed, and the next one
// hands over.
func TestElection(t *testing.T) {
	for _, v := range diskVersions(t) {
		beside(t, v, true, func(t *testing.T) { failOver(t, v) })
	}
}

// elected is a group of rmqbroker.
type elected struct {
	t       *testing.T
	namesrv string
	members []*replicated
}

func failOver(t *testing.T, version string) {
	e := startElected(t, version)
	first := e.listedMaster(nil)
	g := newGroup(t, first.c, "failover")
	// The ids of slaves must differ from those of the members. Apache's slaves learn of a new master
	// when they register.
	theirs := e.broker("apache-slave", "brokerRole=SLAVE", "brokerId=100", "registerNameServerPeriod=10000")
	ours := e.broker("our-slave", "brokerRole=SLAVE", "brokerId=101")
	theirs.running, ours.running = theirs.apache(t, version), ours.disk.ours(t)
	defer theirs.running.kill(t) // a clean shutdown of 5.3 takes 15 s
	sameLogs := func(leader *replicated, others ...*replicated) (files int) {
		for _, b := range others {
			files = (&pair{master: leader, slave: b, sender: g.sender}).sameLogs()
		}
		return files
	}
	// Java 4.9 may skip the heartbeat after a rebalance, and cannot pull until the next one.
	flags := append(slices.Clone(toolFlags), "-DpollNameServerInterval=1000", "-DheartbeatBrokerInterval=1000")
	g.members = []*member{{name: java + version}}
	g.process(g.members[0], apache.Java(javaHome(t, "consume"), javaClasses(t, version), flags,
		"Consume", e.namesrv, g.name, g.sender.topic, "concurrently", "-1"))
	sameLogs(first, theirs, ours) // before the load, so that both slaves follow from the beginning

	p := startJavaLoad(t, version, e.namesrv, g.sender.topic)
	// flow waits until the consumer has 50 messages that are sent from now on.
	flow := func(what string) {
		since := time.Now().UnixMilli()
		g.until("messages "+what, func(calls []delivery) bool {
			n := 0
			for _, c := range calls {
				if c.number(t, "born") > since {
					n++
				}
			}
			return n >= 50
		})
		t.Logf("50 messages %s took %d ms", what, time.Now().UnixMilli()-since)
	}
	flow("at first")
	first = e.listedMaster(nil)
	killed := time.Now()
	first.running.kill(t)
	second := e.listedMaster(first)
	listed := time.Since(killed)
	flow("after the kill")
	if out, err := e.command("handover"); err != nil {
		t.Fatalf("handover: %v\n%s", err, out)
	}
	third := e.listedMaster(second)
	flow("after the handover")

	sent, failed := p.stop()
	g.until("all acknowledged messages", func(calls []delivery) bool {
		at := make(map[string]record)
		for _, c := range calls {
			at[c.record["offsetId"]] = c.record
		}
		return !slices.ContainsFunc(sent, func(s record) bool { return len(differences(s, at[s["offsetId"]])) > 0 })
	})
	duplicates := len(g.all()) - len(sent)
	g.leave(g.members[0])
	files := sameLogs(third, second, theirs, ours)
	first.check(t, "of the killed leader")
	if !t.Failed() {
		pairing("java "+version, "elected group", "acknowledged %d failed %d missing 0 duplicates %d", len(sent), failed, duplicates)
		pairing("elected group", "apache "+version, "new master listed after %d ms, equal files of slaves %d", listed.Milliseconds(), files)
	}
}

// startElected returns when the group is healthy.
func startElected(t *testing.T, version string) *elected {
	t.Helper()
	namesrv := startNamesrv(t, version)
	e := &elected{t: t, namesrv: namesrv}
	peers := fmt.Sprintf("dLegerPeers=n0-127.0.0.1:%d;n1-127.0.0.1:%d;n2-127.0.0.1:%d", freeport.Port(t), freeport.Port(t), freeport.Port(t))
	for _, name := range []string{"n0", "n1", "n2"} {
		// A busy machine must not cause elections, and only elections may cause registrations.
		b := e.broker(name, "enableDLegerCommitLog=true", "flushDiskType=SYNC_FLUSH", peers, "dLegerSelfId="+name, "electionTimeoutMillis=3000", "registerNameServerPeriod=60000")
		b.running = b.launch(t)
		e.members = append(e.members, b)
	}
	var out string
	var err error
	eventually.Within(patience, eventually.Every(100*time.Millisecond), func() bool {
		out, err = e.command("status")
		return err == nil
	})
	if err != nil {
		t.Fatalf("status: %v\n%s", err, out)
	}
	return e
}

func (e *elected) broker(name string, settings ...string) *replicated {
	c := &cluster{name: name, namesrv: e.namesrv, broker: freeport.Addr(e.t)}
	b := &replicated{disk: newDisk(e.t, c, name)}
	b.more = settings
	return b
}

// command runs "rmqbroker group".
func (e *elected) command(verb string) (string, error) {
	return output(e.t, patience, exec.Command(goBuild(e.t, "..", "./cmd/rmqbroker"), "group", verb, brokerName, "-n", e.namesrv))
}

// listedMaster waits until the name server lists another master than old, and only as that.
func (e *elected) listedMaster(old *replicated) *replicated {
	e.t.Helper()
	began, i := time.Now(), 0
	e.members[0].c.waitNamesrv(e.t, getBrokerClusterInfo, nil, func(_ int, body string) bool {
		i = slices.IndexFunc(e.members, func(b *replicated) bool {
			return b != old && regexp.MustCompile(`[{,]"?0"?:"`+b.c.broker).MatchString(body) && strings.Count(body, b.c.broker) == 1
		})
		return i >= 0
	})
	if took := time.Since(began); took > 20*time.Second {
		e.t.Errorf("the name server listed the master after %v, probably due to a periodic registration", took)
	}
	return e.members[i]
}

// javaLoad is a running java/Failover.java.
type javaLoad struct {
	t        *testing.T
	running  *server
	stopFile string
}

func startJavaLoad(t *testing.T, version, namesrv, topic string) *javaLoad {
	t.Helper()
	dir := javaHome(t, "failover")
	l := &javaLoad{t: t, stopFile: filepath.Join(dir, "stop")}
	l.running, _ = startServer(t, "failover", "sent topic=", apache.Java(dir, javaClasses(t, version), toolFlags, "Failover", namesrv, topic, l.stopFile))
	return l
}

// stop returns the acknowledged messages and the number of the others.
func (l *javaLoad) stop() (sent []record, failed int) {
	l.t.Helper()
	writeFile(l.t, l.stopFile, "")
	select {
	case <-l.running.Done():
	case <-time.After(patience):
		l.t.Fatal("the producer does not end")
	}
	out, err := os.ReadFile(l.running.log)
	if err != nil {
		l.t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		switch word, text, _ := strings.Cut(strings.TrimSpace(line), " "); word {
		case "sent":
			sent = append(sent, parseRecord(l.t, l.running.log, text))
		case "failed":
			failed++
		}
	}
	return sent, failed
}
