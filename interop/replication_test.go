//go:build interop

package interop

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/producer"
)

// A pair is a master and its slave. One of them is Apache's broker and the other one is ours.
type pair struct {
	version       string // of Apache's broker
	master, slave *replicated
	*sender
}

// A replicated broker is one of a pair.
type replicated struct {
	*disk
	ours    bool
	running *server
}

// killedWhileCreating leaves the log as a kill rarely does: its next file exists, but has no size.
func (b *replicated) killedWhileCreating(t *testing.T) {
	t.Helper()
	dir := filepath.Join(b.store, "commitlog")
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	last, err := files[len(files)-1].Info()
	require.NoError(t, err)
	start, err := strconv.ParseInt(last.Name(), 10, 64)
	require.NoError(t, err)
	if last.Size() > 0 {
		writeFile(t, filepath.Join(dir, fmt.Sprintf("%020d", start+last.Size())), "")
	}
}

// TestReplication replicates in both directions between Apache's brokers and ours. Both brokers of
// a pair are killed and started again while messages are sent, and then their logs must be equal.
// At last Apache's master is killed for good, and our slave takes its place.
func TestReplication(t *testing.T) {
	for _, v := range diskVersions(t) {
		t.Run(v, func(t *testing.T) {
			namesrv := startNamesrv(t, v)
			t.Run("pairs", func(t *testing.T) {
				for _, oursLeads := range []bool{true, false} {
					from, to := "ours", "apache "+v
					if !oursLeads {
						from, to = to, from
					}
					beside(t, from+" to "+to, true, func(t *testing.T) {
						line := replicate(t, v, namesrv, oursLeads)
						if !t.Failed() {
							pairing("replication "+from, to, "%s", line)
						}
					})
				}
			})
		})
	}
}

func replicate(t *testing.T, version, namesrv string, oursLeads bool) string {
	p := newPair(t, version, namesrv, oursLeads)
	for _, b := range []*replicated{p.slave, p.master} {
		p.during(b.c.name+" killed", func() {
			b.running.kill(t)
			if b == p.slave {
				b.killedWhileCreating(t)
			}
			p.start(b)
		})
	}
	files := p.sameLogs()
	if files < 3 {
		t.Errorf("only %d log files were replicated", files)
	}
	line := fmt.Sprintf("equal files %d", files)
	first := p.stored(p.master)
	got := receiveOurs(t, p.master.c, p.topic, first)
	if !oursLeads || version == "4.9.7" { // slaves of 5.x copy offsets only once a minute
		p.sameOffsets()
	}
	if !oursLeads {
		p.during("promoted", func() {
			p.master.running.kill(t)
			mqadmin(t, version, "updateBrokerConfig", "-b", p.slave.c.broker, "-k", "brokerRole", "-v", "ASYNC_MASTER")
		})
		line += " promoted 1"
		// The group continues with the offsets that it has committed to the old master.
		got = append(got, receiveOurs(t, p.slave.c, p.topic, p.stored(p.slave)-first)...)
	} else {
		p.slave.running.kill(t) // a clean shutdown of 5.3 takes 15 s
	}
	p.check(got)
	return fmt.Sprintf("%s acknowledged %d missing 0 duplicates 0", line, len(p.sent))
}

// newPair starts a pair and sends the first messages.
func newPair(t *testing.T, version, namesrv string, oursLeads bool) *pair {
	t.Helper()
	topic := fmt.Sprintf("Replicated_%s_%t", strings.ReplaceAll(version, ".", "_"), oursLeads)
	broker := func(role string, ours bool, settings ...string) *replicated {
		c := &cluster{name: role, namesrv: namesrv, broker: freeport.Addr(t), alias: "broker-" + topic, apache: !ours}
		b := &replicated{disk: newDisk(t, c, topic+"-"+role), ours: ours}
		b.more = settings
		return b
	}
	p := &pair{
		version: version,
		master:  broker("master", oursLeads, "brokerRole=SYNC_MASTER"),
		slave:   broker("slave", !oursLeads, "brokerRole=SLAVE", "brokerId=1", "slaveReadEnable=true"),
	}
	if version != "4.9.7" {
		p.master.more = append(p.master.more, "inSyncReplicas=2") // otherwise 5.x does not wait for slaves
	}
	p.sender = newSender(t, p.master.c, topic)
	p.start(p.master)
	p.start(p.slave)
	p.master.c.makeTopic(t, topic)
	// An empty slave of Apache copies only the newest file and those after it. So it must connect
	// while that is the first one.
	p.with(func(ctx context.Context, pr *producer.Producer) {
		if _, err := pr.Send(ctx, p.message("first", 0)); err != nil {
			t.Fatal(err)
		}
	}, producer.WithWeakAck())
	p.sameLogs()
	p.during("running", func() {})
	return p
}

func (p *pair) start(b *replicated) {
	p.t.Helper()
	if b.ours {
		b.running = b.disk.ours(p.t)
	} else {
		b.running = b.apache(p.t, p.version)
	}
}

// during sends messages while f runs, and then until each sender has had 50 acknowledged. The
// master acknowledges a message when its slave has it. Others are not recorded.
func (p *pair) during(mode string, f func()) {
	p.t.Helper()
	const senders = 4
	p.with(func(ctx context.Context, pr *producer.Producer) {
		var mu sync.Mutex // guards p.sent
		var done atomic.Bool
		var g sync.WaitGroup
		for first := range senders {
			g.Go(func() {
				pace := time.NewTicker(10 * time.Millisecond)
				defer pace.Stop()
				for i, after := first, 0; after < 50 && ctx.Err() == nil; i += senders {
					<-pace.C
					late, m := done.Load(), p.message(mode, i)
					m.Body = append(m.Body, make([]byte, 1000)...) // so that several files are used
					r, err := pr.Send(ctx, m)
					if err != nil {
						continue
					}
					mu.Lock()
					p.took(mode, m, r, nil)
					mu.Unlock()
					if late {
						after++
					}
				}
			})
		}
		f()
		done.Store(true)
		g.Wait()
		if ctx.Err() != nil {
			p.t.Fatalf("%s: messages are not acknowledged", mode)
		}
	})
}

// stored returns the number of messages that a broker has.
func (p *pair) stored(b *replicated) (n int) {
	p.t.Helper()
	const getTopicStatsInfo = 202
	code, body, err := call(b.c.broker, getTopicStatsInfo, map[string]string{"topic": p.topic}, "")
	if err != nil || code != 0 {
		p.t.Fatalf("%s: code %d, %v, %s", b.running.name, code, err, body)
	}
	for _, m := range regexp.MustCompile(`"maxOffset":(\d+)`).FindAllStringSubmatch(body, -1) {
		n += number(p.t, m[1])
	}
	return n
}

// agree waits until both brokers give the same answer, and returns it. An empty one does not count.
func (p *pair) agree(what string, request int, find func(body string) string) string {
	p.t.Helper()
	var answers [2]string
	agreed := eventually.Within(patience, eventually.Every(50*time.Millisecond), func() bool {
		for i, b := range []*replicated{p.master, p.slave} {
			_, body, err := call(b.c.broker, request, nil, "")
			if err != nil {
				p.t.Fatalf("%s: %v", b.running.name, err)
			}
			answers[i] = find(body)
		}
		return answers[0] == answers[1] && answers[0] != ""
	})
	if !agreed {
		p.t.Fatalf("%s: master %q, slave %q", what, answers[0], answers[1])
	}
	return answers[0]
}

var logEnd = regexp.MustCompile(`"commitLogMaxOffset":"([1-9]\d*)"`)

// sameLogs waits until the slave has the whole log, and compares the files. It returns their number.
func (p *pair) sameLogs() (files int) {
	p.t.Helper()
	const getBrokerRuntimeInfo = 28
	end := number(p.t, logEnd.FindStringSubmatch(p.agree("end of the log", getBrokerRuntimeInfo, logEnd.FindString))[1])
	const size = 131072 // see smallFiles
	for pos := 0; pos < end; pos += size {
		var logs [2][]byte
		for i, b := range []*replicated{p.master, p.slave} {
			log, err := os.ReadFile(filepath.Join(b.store, "commitlog", fmt.Sprintf("%020d", pos)))
			if err != nil {
				p.t.Fatal(err)
			}
			logs[i] = log[:min(size, end-pos)]
		}
		if !bytes.Equal(logs[0], logs[1]) {
			p.t.Fatalf("the logs differ in the file that begins at %d", pos)
		}
		files++
	}
	return files
}

// sameOffsets waits until the slave has the offsets of the consumer group.
func (p *pair) sameOffsets() {
	p.t.Helper()
	const getAllConsumerOffset = 43
	p.agree("consumer offsets", getAllConsumerOffset, func(body string) string {
		_, table, _ := strings.Cut(body, `"`+p.topic+"@ours_"+p.topic+`":{`)
		table, _, _ = strings.Cut(table, "}")
		offsets := strings.Split(strings.ReplaceAll(table, `"`, ""), ",") // Apache does not quote the numbers.
		slices.Sort(offsets)                                              // Apache lists them in the order of a hash map.
		return strings.Join(offsets, ",")
	})
}

// check compares the messages that were acknowledged with those received.
func (p *pair) check(got []record) {
	p.t.Helper()
	place := func(r record) string { return r["queue"] + "/" + r["offset"] }
	at := make(map[string]record, len(got))
	for _, r := range got {
		if at[place(r)] != nil {
			p.t.Errorf("%s, at %s, was received twice", r.key(), place(r))
		}
		at[place(r)] = r
	}
	for _, s := range p.sent {
		if r := at[place(s)]; r == nil {
			p.t.Errorf("%s, at %s, is missing", s.key(), place(s))
		} else if faults := differences(s, r); len(faults) > 0 {
			p.t.Errorf("%s", strings.Join(faults, "\n"))
		}
	}
}
