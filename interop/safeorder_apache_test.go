//go:build interop

package interop

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// TestSafeOrderAtApache checks that default options keep the order of keys and the messages of transactions.
func TestSafeOrderAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", defaultsVersions...) {
		t.Run(version, func(t *testing.T) {
			s := &apacheSite{version: version}
			s.startNamesrv(t)
			_, startA := s.broker(t, "broker-a", string(smallMessages))
			b, startB := s.broker(t, "broker-b", string(smallMessages))
			together(t, startA, startB)
			all := []*deployment{s.deployment(t, "direct", s.namesrv)}
			if direct := all[0]; !direct.before5 {
				p := s.proxy(t, direct.admin)
				p.config.Settings["topicRouteServiceCacheRefreshSeconds"] = 2 // The default of 20 only makes each outage longer.
				p.start(t)
				p.warmUp(t)
				all = append(all, s.deployment(t, "proxy", p.remoting), direct.through("gRPC", grpcPort, p.grpc))
			}
			javaClasses(t, version)

			s.tryWithoutOutage(t, b, all)
			all = slices.DeleteFunc(all, func(d *deployment) bool { return d.port == grpcPort }) // There the proxy moves keys.
			t.Run("stop", func(t *testing.T) { restartsBroker(t, all, func() { _ = b.broking.stop() }, startB) })
			t.Run("kill", func(t *testing.T) { restartsBroker(t, all, func() { b.broking.kill(t) }, startB) })
			t.Run("retire", func(t *testing.T) { s.retiresBroker(t, b, all) })
		})
	}
}

func (s *apacheSite) tryWithoutOutage(t *testing.T, b *cluster, all []*deployment) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, d := range all {
		try := func(name string, check func(*trial)) {
			running.Go(func() { tryPath(t, d, d.column+"/"+name, asByKey, check) })
		}
		try("refused send", (*trial).failsBehindRefusal)
		try("failing checker", (*trial).outlastsFailingChecker)
		if d.port == grpcPort { // The proxy chooses the queue.
			continue
		}
		try("Java pays", func(x *trial) { x.refundsJavaPayments(t, s) })
		try("read-only topic", func(x *trial) {
			o := x.payOrders()
			mqadmin(t, s.version, "updateTopic", "-n", s.namesrv, "-b", b.broker, "-t", o.topic, "-r", "2", "-w", "2", "-p", "4")
			o.awaitMove()
		})
		if d.proxied {
			try("job", (*trial).closesAfterTransaction)
		}
	}
}

const paidOrders = 16

// An orderBook has orders that are paid, at both brokers. Each is a sharding key.
type orderBook struct {
	*trial
	topic    string
	p        *producer.Producer
	homes    map[string]rocketmq.Queue // by key
	payments []*rocketmq.Message
	refunds  []*rocketmq.Message
	waiting  []*rocketmq.Message // the refunds whose payments are at broker-b
}

// defaultProducer has a client with no option but the address.
func (x *trial) defaultProducer(opts ...producer.Option) *producer.Producer {
	p, err := producer.New(x.client(x.d.publisher[:1]), opts...)
	x.ok(err)
	return p
}

func (x *trial) payOrders() *orderBook {
	o := &orderBook{trial: x, topic: x.topic("FIFO"), p: x.defaultProducer(), homes: map[string]rocketmq.Queue{}}
	o.payments, o.refunds = keyed(numbered(o.topic, 0, paidOrders), paidOrders), keyed(numbered(o.topic, paidOrders, 2*paidOrders), paidOrders)
	x.send(o.p, o.payments...)
	x.until("the payments can be read", func() bool {
		for _, m := range x.readAll(o.topic) {
			o.homes[m.ShardingKey] = m.Queue
		}
		return len(o.homes) == paidOrders
	})
	for _, m := range o.refunds {
		if o.homes[m.ShardingKey].Broker == "broker-b" {
			o.waiting = append(o.waiting, m)
		}
	}
	require.NotEmpty(x, o.waiting)
	return o
}

func (x *trial) readAll(topic string) (ms []*rocketmq.MessageView) {
	for m, err := range x.d.admin.Read(x.ctx, topic, admin.Range{}) {
		x.ok(err)
		ms = append(ms, m)
	}
	return ms
}

// retirementAdvice is what the error of a waiting key must say. A proxy does not show that a broker was forgotten.
func (o *orderBook) retirementAdvice() string {
	if o.d.proxied {
		return "restart the producer"
	}
	return "rmq cluster forget broker-b"
}

// refundDuringOutage sends all refunds. Those of broker-b must fail, and the others must not.
func (o *orderBook) refundDuringOutage() {
	var sending sync.WaitGroup
	defer sending.Wait()
	for _, m := range o.refunds {
		sending.Go(func() {
			if !slices.Contains(o.waiting, m) {
				o.send(o.p, m)
				return
			}
			o.until("the error says how to retire the broker", func() bool { // A proxy lists it for a while.
				_, err := o.p.Send(o.ctx, m)
				require.Error(o, err, "%s: %s has moved", o.d.column, m.ShardingKey)
				require.True(o, rocketmq.IsRetryable(err), "%v", err)
				return strings.Contains(err.Error(), o.retirementAdvice())
			})
		})
	}
}

// insist repeats a send for as long as it fails with a retryable error.
func (o *orderBook) insist(m *rocketmq.Message) (r rocketmq.SendResult) {
	o.until("a send succeeds", func() bool {
		var err error
		r, err = o.p.Send(o.ctx, m)
		require.True(o, err == nil || rocketmq.IsRetryable(err), "%v", err)
		return err == nil
	})
	return r
}

// awaitMove waits until the keys of broker-b go to broker-a.
func (o *orderBook) awaitMove() {
	for _, m := range o.waiting {
		o.until("the key has moved", func() bool { return o.insist(m).Queue.Broker == "broker-a" })
	}
}

// forEachBook runs a step for the orders of all deployments at once, because they share an outage.
func forEachBook(t *testing.T, books []*orderBook, step func(*orderBook)) {
	var steps []func()
	for _, o := range books {
		steps = append(steps, func() { step(o) })
	}
	together(t, steps...)
}

// restartsBroker refunds orders while broker-b is down, and an ordered group has not handled their payments.
func restartsBroker(t *testing.T, all []*deployment, stop, start func()) {
	var books []*orderBook
	handled, isBehind := map[*orderBook]*inbox{}, map[*orderBook]*atomic.Bool{}
	for _, d := range all {
		x := newTrial(t, d)
		x.path = asOrdered
		o := x.payOrders()
		behind := new(atomic.Bool)
		behind.Store(true)
		// It keeps up with broker-a, where a refund that has moved would be.
		in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
			if behind.Load() && m.Queue.Broker == "broker-b" {
				return errFailed
			}
			return nil
		}}
		x.join(in, memberOptions{topic: o.topic})
		books, handled[o], isBehind[o] = append(books, o), in, behind
	}
	stop()
	forEachBook(t, books, (*orderBook).refundDuringOutage)
	start()
	forEachBook(t, books, func(o *orderBook) {
		isBehind[o].Store(false)
		for _, m := range o.waiting {
			o.insist(m)
		}
		handled[o].expect(slices.Concat(o.payments, o.refunds)...)
		handled[o].requireOrder()
		for _, m := range o.readAll(o.topic) {
			require.Equal(t, o.homes[m.ShardingKey], m.Queue, "%s: the queue of %s", o.d.column, m.ShardingKey)
		}
	})
}

// retiresBroker takes broker-b out as an operator does. Its keys wait until the last step.
// The earlier trials have filled the proxy's cache of routes, as at a proxy that has run for a while.
func (s *apacheSite) retiresBroker(t *testing.T, b *cluster, all []*deployment) {
	var books []*orderBook
	for _, d := range all {
		books = append(books, newTrial(t, d).payOrders())
	}
	mqadmin(t, s.version, "wipeWritePerm", "-n", s.namesrv, "-b", "broker-b")
	forEachBook(t, books, func(o *orderBook) {
		m := o.waiting[0]
		o.until("the key waits", func() bool { // The broker takes messages until the producer has the new route.
			r, err := o.p.Send(o.ctx, m)
			if err == nil {
				return !assert.Equal(t, o.homes[m.ShardingKey], r.Queue, "%s: the key has moved", o.d.column)
			}
			require.True(t, rocketmq.IsRetryable(err), "%v", err)
			require.ErrorContains(t, err, o.retirementAdvice())
			return true
		})
	})
	b.broking.kill(t)
	b.waitNamesrv(t, getBrokerClusterInfo, nil, func(code int, body string) bool { return code == 0 && !b.isListed(code, body) })
	direct := books[0]
	direct.ok(direct.d.admin.ForgetBroker(direct.ctx, "broker-b"))
	direct.awaitMove()
}

// failsBehindRefusal has a message that is too large for the broker, and others of its key behind it.
func (x *trial) failsBehindRefusal() {
	topic, queued := x.topic("FIFO"), make(chan struct{})
	afterAllCalls := rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		select {
		case <-queued:
		case <-ctx.Done():
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	})
	p, err := producer.New(x.client(append(slices.Clone(x.d.publisher), afterAllCalls)))
	x.ok(err)
	ms := keyed(numbered(topic, 0, 10), 1)
	pad(ms[1], 100<<10)
	errs := make([]error, len(ms))
	for i, m := range ms {
		p.SendAsync(x.ctx, m, func(_ rocketmq.SendResult, err error) { errs[i] = err })
	}
	close(queued)
	x.ok(p.Flush(x.ctx))
	x.ok(errs[0])
	require.Error(x, errs[1])
	require.NotErrorIs(x, errs[1], rocketmq.ErrEarlierFailed)
	for _, err := range errs[2:] {
		require.ErrorIs(x, err, rocketmq.ErrEarlierFailed)
	}

	later := keyed(numbered(topic, 10, 11), 1)[0]
	x.send(p, later)
	x.stored(topic, ms[0], later)
}

// refundsJavaPayments has payments that store no key, and refunds whose selector would spread them without theirs.
func (x *trial) refundsJavaPayments(t *testing.T, s *apacheSite) {
	topic := x.topic("FIFO")
	out, err := output(t, patience, apache.Java(javaHome(t, "pay"), javaClasses(t, s.version), toolFlags, "Pay", s.namesrv, topic, strconv.Itoa(paidOrders)))
	require.NoError(x, err, quiet(out))
	refunds := keyed(numbered(topic, paidOrders, 2*paidOrders), paidOrders)
	x.send(x.defaultProducer(producer.WithSelector(selector.RoundRobin())), refunds...)

	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		if m.ShardingKey == "" {
			time.Sleep(200 * time.Millisecond) // time for its refund to overtake it
		}
		return nil
	}}
	x.join(in, memberOptions{topic: topic})
	in.expect(numbered(topic, 0, 2*paidOrders)...)
	paid := map[int]rocketmq.Queue{}
	for _, m := range in.all() {
		if n := numberOf(m.Body); n < paidOrders {
			require.Empty(x, m.ShardingKey)
			paid[n] = m.Queue
		} else {
			require.Equal(x, paid[n-paidOrders], m.Queue, "the payment of %s must come first, from the same queue", m.ShardingKey)
		}
	}
}

// closesAfterTransaction has jobs whose commits the proxy drops.
func (x *trial) closesAfterTransaction() {
	ms := numbered(x.topic("TRANSACTION"), 0, 2)
	job := func(m *rocketmq.Message) (*rocketmq.Client, txn.Result) {
		committed := func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }
		client, err := rocketmq.NewClient(append(slices.Clone(x.d.publisher), rocketmq.WithLogger(warningsOf(x)))...)
		x.ok(err)
		x.Cleanup(func() { _ = client.Close(context.Background()) }) // The test checks the first call.
		p, err := txn.NewProducer(client, x.name, committed)
		x.ok(err)
		r, err := p.Send(x.ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
		x.ok(err)
		return client, r
	}
	client, _ := job(ms[0])
	x.ok(client.Close(x.ctx))
	x.stored(ms[0].Topic, ms[0])

	client, r := job(ms[1])
	short, cancel := context.WithTimeout(x.ctx, 100*time.Millisecond)
	defer cancel()
	err := client.Close(short)
	left, ok := errors.AsType[*txn.UnconfirmedError](err)
	require.True(x, ok, "%v", err)
	require.Equal(x, []string{r.MessageID}, left.IDs)
}

// outlastsFailingChecker has a checker that returns Rollback with the error of its database, twice.
func (x *trial) outlastsFailingChecker() {
	var checks atomic.Int32
	p, err := txn.NewProducer(x.client(x.d.publisher), x.name, func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		if checks.Add(1) <= 2 {
			return txn.Rollback, errFailed
		}
		return txn.Commit, nil
	})
	x.ok(err)
	m := numbered(x.topic("TRANSACTION"), 0, 1)[0]
	_, err = p.Send(x.ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil })
	require.ErrorIs(x, err, txn.ErrUnknown)
	x.stored(m.Topic, m)
}

// TestHTTPSAtApache requires TLS for an address with https://, also towards a broker, which here accepts nothing else.
func TestHTTPSAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", defaultsVersions...) {
		t.Run(version, func(t *testing.T) {
			cert, key := writeCertificate(t)
			start := func(name, mode string, s apache.Server) {
				i := slices.Index(s.Cmd.Args, "-Dtls.server.mode=disabled")
				s.Cmd.Args = slices.Replace(s.Cmd.Args, i, i+1, "-Dtls.server.mode="+mode, "-Dtls.test.mode.enable=false",
					"-Dtls.server.certPath="+cert, "-Dtls.server.keyPath="+key)
				running, _ := startServer(t, name, s.Ready, s.Cmd)
				running.killAtEnd(t)
			}
			launcher := apache.Launcher{Release: version, Home: newDir(t, "https")}
			c := &cluster{namesrv: freeport.Addr(t), broker: freeport.Addr(t)}
			namesrv, err := launcher.NameServer(t.Context(), c.namesrv)
			require.NoError(t, err)
			start("namesrv", "permissive", namesrv) // The broker registers in clear text.
			broker, err := launcher.Broker(t.Context(), c.apacheBroker(t.TempDir(), siteBroker...))
			require.NoError(t, err)
			start("broker", "enforcing", broker)
			c.waitBroker(t)

			x := newTrial(t, &deployment{})
			err = x.client([]rocketmq.Option{rocketmq.WithNameServers("https://" + c.namesrv)}).Ping(x.ctx)
			require.ErrorAs(t, err, new(*tls.CertificateVerificationError))

			// Only a new process can have another certificate among those of the system.
			createTopic := func(addr string) (string, error) {
				cmd := exec.Command(goBuild(t, "..", "./cmd/rmq"), "topic", "create", "--namesrv", addr, "orders")
				cmd.Env = []string{"HOME=" + t.TempDir(), "SSL_CERT_FILE=" + cert}
				return output(t, patience, cmd)
			}
			out, err := createTopic(c.namesrv)
			require.Error(t, err, out)
			out, err = createTopic("https://" + c.namesrv)
			require.NoError(t, err, out)
		})
	}
}
