//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

const (
	rollVersion = "5.3.3"
	rollQueues  = 8 // on each of the three brokers; so many that different rings hardly agree by chance
	// These must agree with goclient/rollover.go.
	rollKeys         = 60
	rollVirtualNodes = 64
)

// TestRollOver replaces the official Go client, release 2.1.2 and master, in a running system: with
// our API and with contrib/clientgo, and back again. Nothing may be lost, reordered or left open.
func TestRollOver(t *testing.T) {
	if !slices.Contains(versions, rollVersion) {
		t.Skip("INTEROP_VERSIONS lacks " + rollVersion)
	}
	site := &apacheSite{version: rollVersion}
	site.startNamesrv(t)
	var pairs [][2]rollClient
	starts := []func(){func() { pairs = rollPairs(t) }}
	for _, name := range []string{"broker-a", "broker-b", "broker-c"} {
		_, start := site.broker(t, name, "transactionTimeOut=1000", "registerNameServerPeriod=10000")
		starts = append(starts, start)
	}
	together(t, starts...)

	// The cases mostly wait, so more of them run at once than -parallel allows. Not all, because
	// Apache's broker creates one topic or group at a time, and the official client soon gives up.
	places := make(chan struct{}, 12)
	var all sync.WaitGroup
	for _, c := range []struct {
		name, namespace string
		run             func(*rollOver)
	}{
		{"transactions", "", (*rollOver).transactions},
		{"transactions_namespace", "shop", (*rollOver).transactions},
		{"keys", "", (*rollOver).keys},
		{"broadcast", "", (*rollOver).broadcast},
		{"broadcast_namespace", "shop", (*rollOver).broadcast},
		{"ring", "", (*rollOver).ring},
		{"ring_namespace", "shop", (*rollOver).ring},
	} {
		run := func(pair [2]rollClient) {
			name := c.name + "/" + pair[0].name + "_to_" + pair[1].name
			t.Run(name, func(t *testing.T) {
				r := &rollOver{t: t, from: pair[0], to: pair[1], namesrv: site.namesrv, namespace: c.namespace}
				r.prepare(strings.NewReplacer("/", "_", ".", "").Replace(name))
				if c.run(r); !t.Failed() {
					pairing(r.from.name, r.to.name, "roll-over at apache %s: %s", rollVersion, c.name)
				}
			})
		}
		for _, pair := range pairs {
			places <- struct{}{}
			all.Go(func() {
				defer func() { <-places }()
				run(pair)
			})
		}
	}
	all.Wait()
}

// A rollClient is a build of goclient, or our API with the options that match a release.
type rollClient struct {
	name   string
	binary string
	hash   selector.QueueSelector // only for our API
}

// rollPairs builds goclient in four ways, and returns who is replaced by whom.
func rollPairs(t *testing.T) (pairs [][2]rollClient) {
	dir := newDir(t, "rollover")
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(path...))
		require.NoError(t, err)
		return string(text)
	}
	build := func(name, modfile, more string) rollClient {
		path := filepath.Join(dir, name)
		writeFile(t, path+".mod", read("goclient", modfile+".mod")+more)
		writeFile(t, path+".sum", read("goclient", modfile+".sum")+read("..", "go.sum"))
		out, err := exec.Command("go", "-C", "goclient", "build", "-mod=mod", "-modfile", path+".mod", "-o", path).CombinedOutput()
		require.NoError(t, err, "building %s: %s", name, out)
		return rollClient{name: name, binary: path}
	}
	const replaced = "replace github.com/apache/rocketmq-client-go/v2 => ../../contrib/clientgo\n" +
		"replace github.com/gorocketmq/rocketmq => ../..\n"
	for _, release := range []struct {
		name, modfile string
		hash          selector.QueueSelector
	}{{"2.1.2", "release", selector.InRouteOrder(selector.HashFNV())}, {"master", "go", selector.HashFNV()}} {
		official := build(release.name, release.modfile, "")
		for _, other := range []rollClient{{name: "api", hash: release.hash}, build("module-"+release.name, release.modfile, replaced)} {
			pairs = append(pairs, [2]rollClient{official, other}, [2]rollClient{other, official})
		}
	}
	return pairs
}

// A rollOver is one case, with a topic and a home directory of its own.
type rollOver struct {
	t                                      *testing.T
	from, to                               rollClient
	namesrv, namespace, topic, group, home string
	admin                                  *admin.Client
}

func (r *rollOver) prepare(name string) {
	r.topic, r.group, r.home = name, name, newDir(r.t, "home")
	r.admin = admin.New(r.client())
	require.NoError(r.t, r.admin.CreateTopic(r.t.Context(), admin.TopicConfig{Name: r.topic, Queues: rollQueues}))
	r.await(func(c *assert.CollectT) {
		route, err := r.admin.Route(r.t.Context(), r.topic)
		require.NoError(c, err)
		require.Len(c, route.Brokers, 3)
	})
}

func (r *rollOver) await(check func(*assert.CollectT)) {
	r.t.Helper()
	require.EventuallyWithT(r.t, check, patience, 200*time.Millisecond)
}

// keys checks that keys keep their queues, and that an ordered group gets them, in order. The new
// consumer begins with a backlog from both producers.
func (r *rollOver) keys() {
	r.send(r.from, 0, 2*rollKeys)
	before := r.start(r.from, "ordered", "one", 0, 1)
	r.handled(0, 2*rollKeys, before)
	r.await(func(c *assert.CollectT) { // the official client does not wait for an answer to its last commit
		lag, err := r.admin.Lag(r.t.Context(), r.group)
		require.NoError(c, err)
		var committed int64
		for _, q := range lag.Queues {
			committed += q.Offset
		}
		require.EqualValues(c, 2*rollKeys, committed)
	})
	before.stop()
	r.send(r.from, 2*rollKeys, 2*rollKeys)
	r.send(r.to, 4*rollKeys, 2*rollKeys)
	after := r.start(r.to, "ordered", "two", 2*rollKeys, 1)
	r.continues(2*rollKeys, 4*rollKeys, after)

	queues, brokers := map[int]rocketmq.Queue{}, map[string]bool{}
	moved := map[int]bool{}
	for _, m := range r.stored(r.t) {
		key := rollNumber(string(m.Body)) % rollKeys
		if q, known := queues[key]; known && q != m.Queue {
			moved[key] = true
		}
		queues[key], brokers[m.Queue.Broker] = m.Queue, true
	}
	assert.Zero(r.t, len(moved), "keys that have changed their queue")
	assert.Len(r.t, brokers, 3)

	seen := map[int]int{} // messages by key
	for _, call := range append(before.calls(), after.calls()...) {
		n := rollNumber(call["n"])
		require.Equal(r.t, rollKey(n), call["sharding"], "the sharding key of message %d", n)
		require.LessOrEqual(r.t, n/rollKeys, seen[n%rollKeys], "message %d has overtaken one of its key", n)
		seen[n%rollKeys] = n/rollKeys + 1 // a member that takes a queue anew may go back
	}
}

// transactions checks that the new producer settles what the old one has left open when it was killed.
func (r *rollOver) transactions() {
	const n = 3 * rollQueues
	r.start(r.from, "open", "", 0, n).kill()
	require.Empty(r.t, r.stored(r.t))
	settler := r.start(r.to, "settle", "", 0, 1)
	r.handled(0, n, settler)
	r.await(func(c *assert.CollectT) {
		committed := map[int]bool{}
		for _, m := range r.stored(c) {
			committed[rollNumber(string(m.Body))] = true
		}
		for i := -1; i < n; i++ { // goclient rolls back -1 by itself
			require.Equal(c, i%2 == 0, committed[i], "whether transaction %d is committed", i)
		}
	})
	settler.stop()
}

// broadcast checks that an instance gets what was sent while it was replaced, and nothing older.
func (r *rollOver) broadcast() {
	const n = 2 * 3 * rollQueues
	r.fill(0, n)
	before := r.start(r.from, "broadcast", "fixed", 0, 1)
	r.handled(0, n, before)
	before.stop()
	r.fill(n, n)
	after := r.start(r.to, "broadcast", "fixed", n, 1)
	r.continues(n, n, after)
}

// ring checks that each queue has one owner while both clients are in a group with consistent hashing.
func (r *rollOver) ring() {
	const n = 3 * rollQueues
	old := r.start(r.from, "ring", "one", 0, 1)
	fresh := r.start(r.to, "ring", "two", 0, 1)
	r.await(func(c *assert.CollectT) {
		members, err := r.admin.Members(r.t.Context(), r.group)
		require.NoError(c, err)
		require.Len(c, members, 2)
		owners := map[rocketmq.Queue]int{}
		for _, m := range members {
			require.NoError(c, m.Err)
			own := slices.DeleteFunc(m.Queues, func(q rocketmq.Queue) bool { return strings.HasPrefix(q.Topic, "%RETRY%") })
			require.NotEmpty(c, own, "the queues of %s", m.ClientID)
			for _, q := range own {
				owners[q]++
			}
		}
		require.Equal(c, slices.Repeat([]int{1}, n), slices.Collect(maps.Values(owners)), "the owners of each queue")
	})
	r.fill(0, n)
	r.handled(0, n, old, fresh)
	assert.NotEmpty(r.t, old.calls())
	assert.NotEmpty(r.t, fresh.calls())
}

func rollKey(n int) string { return fmt.Sprint("account-", n%rollKeys) }

// rollNumber returns -1 for a body that is no number, which no case expects.
func rollNumber(body string) int {
	n, err := strconv.Atoi(body)
	if err != nil {
		return -1
	}
	return n
}

func (r *rollOver) message(n int) *rocketmq.Message {
	return &rocketmq.Message{Topic: r.topic, ShardingKey: rollKey(n), Body: []byte(strconv.Itoa(n))}
}

func (r *rollOver) send(who rollClient, first, n int) { r.start(who, "send", "", first, n).stop() }

// fill sends n messages to all queues in turn.
func (r *rollOver) fill(first, n int) {
	inTurn := selector.QueueFunc(func(m *rocketmq.Message, queues []rocketmq.Queue, _ string) (int, error) {
		return rollNumber(string(m.Body)) % len(queues), nil
	})
	r.send(rollClient{hash: inTurn}, first, n)
}

func (r *rollOver) stored(t require.TestingT) (ms []*rocketmq.MessageView) {
	for m, err := range r.admin.Read(r.t.Context(), r.topic, admin.Range{}) {
		if ms == nil && errors.Is(err, rocketmq.ErrNotFound) {
			break
		}
		require.NoError(t, err)
		ms = append(ms, m)
	}
	return ms
}

// handled waits until there has been a call for each of n messages.
func (r *rollOver) handled(first, n int, by ...*rollPart) {
	r.t.Helper()
	r.await(func(c *assert.CollectT) {
		missing := map[int]bool{}
		for i := range n {
			missing[first+i] = true
		}
		for _, p := range by {
			for _, call := range p.calls() {
				delete(missing, rollNumber(call["n"]))
			}
		}
		require.Empty(c, slices.Sorted(maps.Keys(missing)), "messages without a call")
	})
}

// continues waits until a successor has handled n messages, stops it, and checks that it got no older one.
func (r *rollOver) continues(first, n int, p *rollPart) {
	r.t.Helper()
	r.handled(first, n, p)
	p.stop()
	for _, call := range p.calls() {
		require.GreaterOrEqual(r.t, rollNumber(call["n"]), first, "%s has started over", r.to.name)
	}
}

// A rollPart is a client that plays one of the roles of goclient/rollover.go.
type rollPart struct {
	calls      func() []record
	stop, kill func()
}

// start returns when the part has done its work, or has begun to serve.
func (r *rollOver) start(who rollClient, role, instance string, first, n int) *rollPart {
	r.t.Helper()
	if who.binary == "" {
		return r.startAPI(who, role, instance, first, n)
	}
	cmd := exec.Command(who.binary, "-namesrv", r.namesrv, "-namespace", r.namespace, "-topic", r.topic, "-group", r.group,
		"-role", role, "-instance", instance, "-first", strconv.Itoa(first), "-n", strconv.Itoa(n))
	cmd.Dir = r.home
	cmd.Env = append(os.Environ(), "HOME="+r.home, "NAMESRV_ADDR=", "rocketmq.client.localOffsetStoreDir=", "ROCKETMQ_GO_LOG_LEVEL=error")
	s, _ := startServer(r.t, who.name+"-"+role, "ready", cmd)
	return &rollPart{
		stop: func() { require.NoError(r.t, s.stop()) },
		kill: func() { s.kill(r.t) },
		calls: func() (calls []record) {
			out, err := os.ReadFile(s.log)
			assert.NoError(r.t, err)
			for line := range strings.Lines(string(out)) {
				if text, ok := strings.CutPrefix(line, "call "); ok && strings.HasSuffix(text, "\n") {
					calls = append(calls, parseRecord(r.t, s.log, strings.TrimSpace(text)))
				}
			}
			return calls
		},
	}
}

func (r *rollOver) client(opts ...rocketmq.Option) *rocketmq.Client {
	opts = append(opts, rocketmq.WithNameServers(r.namesrv), rocketmq.WithRequestTimeout(30*time.Second),
		rocketmq.WithLogger(slog.New(slog.NewTextHandler(r.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))))
	if r.namespace != "" {
		opts = append(opts, rocketmq.WithNamespace(r.namespace))
	}
	cl, err := rocketmq.NewClient(opts...)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = cl.Close(r.t.Context()) }) // the context has ended, so this does not wait for servers
	return cl
}

// startAPI plays a role with our API, in this process. Killing it cuts its connections for good,
// which is all that a broker sees of a killed process.
func (r *rollOver) startAPI(who rollClient, role, instance string, first, n int) *rollPart {
	t, ctx := r.t, r.t.Context()
	alive, kill := context.WithCancel(context.Background())
	t.Cleanup(kill)
	opts := []rocketmq.Option{rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if alive.Err() != nil {
			return nil, errors.New("killed")
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			context.AfterFunc(alive, func() { _ = conn.Close() })
		}
		return conn, err
	})}
	if instance != "" {
		opts = append(opts, rocketmq.WithInstanceName(instance))
	}
	cl := r.client(opts...)
	var mu sync.Mutex
	var calls []record
	report := func(_ context.Context, m *rocketmq.MessageView) error {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, record{"n": string(m.Body), "sharding": m.ShardingKey})
		return nil
	}
	part := &rollPart{
		stop: func() { closed(t, "client", cl.Close) },
		kill: func() {
			kill()
			_ = cl.Close(alive) // gives up at once
		},
		calls: func() []record {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(calls)
		},
	}

	// A repeated attempt could store a message twice.
	patient := []producer.Option{producer.WithTimeout(patience), producer.WithAttemptTimeout(time.Minute)}
	switch role {
	case "send":
		p, err := producer.New(cl, append(patient, producer.WithSelector(who.hash))...)
		for i := first; err == nil && i < first+n; i++ {
			_, err = p.Send(ctx, r.message(i))
		}
		require.NoError(t, err)
	case "open", "settle":
		p, err := txn.NewProducer(cl, r.group, func(ctx context.Context, m *rocketmq.MessageView) (txn.State, error) {
			switch {
			case role == "open":
				return txn.Unknown, nil
			case rollNumber(string(m.Body))%2 == 0:
				return txn.Commit, report(ctx, m)
			}
			return txn.Rollback, report(ctx, m)
		}, txn.WithUnprefixedGroup(), txn.WithTopics(r.topic), txn.WithProducer(patient...))
		for i := 0; err == nil && role == "open" && i < n; i++ {
			_, err = p.Begin(ctx, &rocketmq.Message{Topic: r.topic, Body: []byte(strconv.Itoa(i))})
		}
		require.NoError(t, err)
	default:
		c, err := r.consumer(cl, role, instance, first, consumer.Each(report))
		require.NoError(t, err)
		running, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- c.Run(running) }()
		part.stop = sync.OnceFunc(func() {
			stop()
			assert.NoError(t, <-ended)
			closed(t, "client", cl.Close)
		})
		t.Cleanup(part.stop)
	}
	return part
}

func (r *rollOver) consumer(cl *rocketmq.Client, role, instance string, first int, h consumer.Handler) (consumer.Runner, error) {
	subscribe, start := consumer.Subscribe(r.topic, selector.All(), h), consumer.StartFrom(rocketmq.Earliest())
	if first > 0 {
		start = consumer.StartFrom(rocketmq.Latest())
	}
	switch role {
	case "ordered":
		return consumer.NewOrdered(cl, r.group, subscribe, start)
	case "broadcast":
		store := consumer.GoClientOffsets(filepath.Join(r.home, ".rocketmq_client_go"), instance)
		return consumer.NewPush(cl, r.group, subscribe, start, consumer.Broadcast(store))
	}
	return consumer.NewPush(cl, r.group, subscribe, start, consumer.WithStrategy(rebalance.GoClientConsistentHash(rollVirtualNodes)))
}
