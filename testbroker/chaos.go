package testbroker

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Chaos makes the cluster do to a service what production will, only much more often:
//
//   - Messages are stored twice, and answers to sends are lost with their connection.
//   - Groups of Push and Ordered consumers rebalance and lose committed offsets, so messages are handled again.
//   - Acknowledgements of POP consumers are lost, and the messages come again.
//   - Transactions are checked before their local transaction has ended, and commits are lost.
//
// A group's first delivery is always followed by a rebalance, and one of the first two sends to a topic is hit.
// Later faults become rarer: the nth occasion has a chance of 4/n, at most a half. No
// message is lost unless the service loses it. Methods such as [Cluster.WaitIdle] also wait for the faults
// under way. Chaos cannot be combined with [Proxy].
//
// The seed decides which requests of a topic or group are hit, by their number. It does not fix the timing
// of goroutines, so a failure may need several runs to repeat. Pass rand.Uint64() for new faults in each run.
// A test that fails logs the seed and the [Cluster.Faults]. The environment variable TESTBROKER_SEED
// replaces the seed.
//
// A test should expect these effects:
//
//   - A checker that keeps an unfinished transaction from committing makes its Send fail. So check that a message is
//     delivered if and only if its transaction has committed. Start two producers of the group, in different clients;
//     a lone one is asked after 100 ms. With txn.WithImmunity there are no early checks.
//   - A rebalance waits for running handlers within their drain timeout, and then repeats their messages.
//   - A lost commit lets later transactions overtake.
//   - Sends succeed with the default retries. With producer.WithRetries(0) a lost answer is an error.
//   - The rules of [Cluster.On] come first. With [ManualClock], the message of a lost acknowledgement comes with the next Advance.
//
// These get no faults: offsets of LitePull, Pull and broadcasting consumers, ordered POPs, acknowledgements with [Users],
// one-way sends, and sends with DelayFor or DeliverAt. Connections that have carried transactions, POP, requests for a
// reply or administration are not closed, and no server is stopped.
func Chaos(seed uint64) Option { return func(c *config) { c.chaos, c.seed = true, seed } }

// seedVariable is the environment variable that replaces the seed of Chaos.
const seedVariable = "TESTBROKER_SEED"

// validateChaos also takes the seed from the environment.
func (c *config) validateChaos(bad func(format string, args ...any)) {
	if !c.chaos {
		return
	}
	if c.proxy {
		bad("Chaos and Proxy(): only one of them")
	}
	if text := os.Getenv(seedVariable); text != "" {
		var err error
		if c.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			bad("Chaos: %s=%s is not a seed; use the number that a failed test has logged", seedVariable, text)
		}
	}
}

// Faults describes the faults that [Chaos] has injected so far, oldest first. Each line begins with one of
// "duplicate", "lost answer", "rebalance", "lost offset", "lost ack", "early check" and "lost commit", and a
// colon. The rest is for people to read. Faults also works after Close.
func (c *Cluster) Faults() []string {
	x := c.faults.chaos
	if x == nil {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.injected)
}

// chaos is the last rule of a cluster with the option Chaos: it gets the requests that no other has taken.
//
// Its faults leave the states that real ones do, but skip the timeouts. Its additional checks of
// transactions do not count towards the broker's limit, and do not move the broker's next one.
type chaos struct {
	c *Cluster

	mu           sync.Mutex // guards the fields below and what they point to; a leaf
	injected     []string
	counts       map[string]*tally
	begun, ended int // jobs that waits have to wait for
	lastCut      time.Time
	transactions map[string]*transaction // by id
	rebalances   map[string]*rebalance   // by group
	delivered    map[groupQueue]int64    // the offset after the last message that was pulled
}

func newChaos(c *Cluster) *chaos {
	return &chaos{
		c: c, counts: map[string]*tally{}, transactions: map[string]*transaction{},
		rebalances: map[string]*rebalance{}, delivered: map[groupQueue]int64{},
	}
}

// report tells how to repeat a test that has failed.
func (x *chaos) report(tb TB) {
	if !failed(tb) {
		return
	}
	test, _, _ := strings.Cut(tb.Name(), "/")
	faults := x.c.Faults()
	tb.Logf("testbroker: Chaos(%[1]d) has injected %[2]d faults:\n%[3]s\nThe seed fixes the choice of faults, but not the timing. To repeat the test:\n"+
		"%[4]s=%[1]d go test -count=20 -run '^%[5]s$'", x.c.cfg.seed, len(faults), strings.Join(faults, "\n"), seedVariable, regexp.QuoteMeta(test))
}

// note records a fault. The caller does not hold mu.
func (x *chaos) note(format string, args ...any) {
	fault := fmt.Sprintf(format, args...)
	x.c.cfg.logger.Debug("fault injected", "fault", fault)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.injected = append(x.injected, fault)
}

// tally counts the occasions for one kind of fault. Each has its own random numbers, so that
// concurrent traffic elsewhere does not change its choices.
type tally struct {
	random   *rand.Rand
	n        int
	certain  int // the occasion that is hit in any case
	nextKind int
}

// strikeLocked counts an occasion and decides whether it gets a fault. One of the first within does. The
// chance is at most a half and falls as 4/n, so a test with many messages is not slowed down much.
// Consecutive faults have consecutive kinds, to be taken modulo their number.
func (x *chaos) strikeLocked(name string, within int) (kind int, hit bool) {
	t := x.counts[name]
	if t == nil {
		h := fnv.New64a()
		h.Write([]byte(name))
		t = &tally{random: rand.New(rand.NewPCG(x.c.cfg.seed, h.Sum64()))}
		t.certain, t.nextKind = 1+t.random.IntN(within), t.random.IntN(6)
		x.counts[name] = t
	}
	t.n++
	if t.random.IntN(max(t.n, 8)) >= 4 && t.n != t.certain {
		return 0, false
	}
	t.nextKind++
	return t.nextKind, true
}

func (x *chaos) strike(name string, within int) (kind int, hit bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.strikeLocked(name, within)
}

// start runs a job in the background. Waits do not end before it has.
func (x *chaos) start(job func(ctx context.Context)) {
	x.mu.Lock()
	x.begun++
	x.mu.Unlock()
	end := func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.ended++
	}
	if !x.c.faults.g.Go(func(ctx context.Context) {
		defer end()
		job(ctx)
	}) {
		end()
	}
}

// watchJobs returns a function that reports whether no job has been running since this call. x may be nil.
func (x *chaos) watchJobs() (quiet func() bool) {
	if x == nil {
		return func() bool { return true }
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	ended := x.ended
	return func() bool {
		x.mu.Lock()
		defer x.mu.Unlock()
		return x.begun == ended
	}
}

// brokerAt returns the broker of a server, nil if it is down or no broker.
func (x *chaos) brokerAt(server string) *broker.Broker {
	for _, n := range x.c.brokerServers() {
		if n.name == server {
			return n.broker()
		}
	}
	return nil
}

// onAnswer is applied to the answer to a request. It returns the frame to forward, or nil.
type onAnswer func(frame []byte, answer *wire.Frame) []byte

// apply injects faults into a request of a client. It returns the bytes to forward, and what to do with
// the answer. Both may be nil.
func (x *chaos) apply(c *tapConn, call *Call, frame []byte) ([]byte, onAnswer) {
	if !survivesCut(call) {
		c.fragile.Store(true)
	}
	switch call.Op {
	case SendMessage:
		return x.send(c, call, frame)
	case EndTransaction:
		return x.endTransaction(c, call, frame), nil
	case AckMessage:
		return x.ack(c, call, frame), nil
	case PullMessage:
		return frame, x.pull(call)
	case ListConsumers:
		return frame, x.listMembers(call)
	case QueryOffset:
		x.queryOffset(call)
	}
	return frame, nil
}

// ofApplication reports whether a topic is neither the system's nor one of retries or dead letters.
func ofApplication(topic string) bool {
	return !wire.IsSystemTopic(topic) && !wire.IsRetryTopic(topic) && !wire.IsDLQTopic(topic)
}

// countDistinct returns how many different messages of a topic a group has finished. Those with an
// unfinished copy do not count. The caller holds the turn.
func (c *Cluster) countDistinct(ctx context.Context, group, topic string) (n int64, err error) {
	finished := map[string]bool{} // by id
	err = c.eachQueue(ctx, topic, func(b *broker.Broker, q rocketmq.Queue) error {
		offset, _ := b.Offset(group, topic, int32(q.ID))
		n += min(offset, b.Store().MinOffset(topic, int32(q.ID))) // they are no longer stored
		views, err := readQueue(b.Store(), q)
		for _, m := range views {
			others, seen := finished[m.ID]
			finished[m.ID] = m.Offset < offset && (others || !seen)
		}
		return err
	})
	for _, done := range finished {
		if done {
			n++
		}
	}
	return n, err
}
