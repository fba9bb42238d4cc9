package testbroker_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestSendAndConsume(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("T", 4))
	got := newBodies()
	stop := consume(t, c.Client(t), "G", "T", got)
	send(t, newProducer(t, c), "T", "m", 100)
	got.await(t, 100)
	stop()
	require.Zero(t, c.Lag("G", "T"), "offsets are handed in at the end")
}

func TestSeveralServers(t *testing.T) {
	c := testbroker.New(t, testbroker.Brokers(3), testbroker.NameServers(2), testbroker.Topic("T", 2), testbroker.Topic("U", 1))
	require.Equal(t, []string{"broker-a", "broker-b", "broker-c"}, c.Brokers())
	require.Len(t, c.NameServers(), 2)
	for _, addr := range c.NameServers() { // each one knows all brokers
		cl, err := rocketmq.NewClient(rocketmq.WithNameServers(addr))
		require.NoError(t, err)
		p, err := producer.New(cl, patient()...)
		require.NoError(t, err)
		qs, err := p.Queues(t.Context(), "T")
		require.NoError(t, err)
		require.Len(t, qs, 6)
		require.NoError(t, cl.Close(t.Context()))
	}
	send(t, newProducer(t, c), "T", "m", 30)
	perBroker := map[string]int{}
	for _, m := range c.Messages("T") {
		perBroker[m.Queue.Broker]++
	}
	require.Equal(t, map[string]int{"broker-a": 10, "broker-b": 10, "broker-c": 10}, perBroker)
}

func TestClustersAreIndependent(t *testing.T) {
	a := testbroker.New(t, testbroker.Topic("T", 1))
	b := testbroker.New(t, testbroker.Topic("T", 1))
	send(t, newProducer(t, a), "T", "m", 3)
	require.Len(t, a.Messages("T"), 3)
	require.Empty(t, b.Messages("T"))
}

func TestTopics(t *testing.T) {
	c := testbroker.New(t)
	p := newProducer(t, c, producer.WithAutoCreate(4))
	_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "Misspelt", Body: []byte("x")})
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound, "nothing is created by itself")
	c.CreateTopic("Late", 3)
	send(t, p, "Late", "m", 1)
	qs, err := p.Queues(t.Context(), "Late")
	require.NoError(t, err)
	require.Len(t, qs, 3)

	auto := testbroker.New(t, testbroker.AutoCreate(true))
	send(t, newProducer(t, auto, producer.WithAutoCreate(2)), "New", "m", 1)
	require.Len(t, auto.Messages("New"), 1)
}

// Each start on a missing topic fails with an error that names the topic and the name
// server, and leaves no goroutines behind.
func TestStartOnAMissingTopic(t *testing.T) {
	c := testbroker.New(t)
	leak.Check(t) // before the cluster is closed
	for range 100 {
		cl, err := rocketmq.NewClient(c.ClientOptions()...)
		require.NoError(t, err)
		p, err := consumer.NewPush(cl, "G", consumer.Subscribe("Absent", selector.All(), consumer.Each(newBodies().handle)))
		require.NoError(t, err)
		err = p.Run(t.Context())
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		var re *rocketmq.RouteError
		require.ErrorAs(t, err, &re)
		require.Equal(t, "Absent", re.Topic)
		require.Equal(t, c.NameServers()[0], re.Asked[0].Addr)
		require.NoError(t, cl.Close(t.Context()))
	}
}

func TestStartAndClose(t *testing.T) {
	c, err := testbroker.Start(t.Context(), testbroker.Topic("T", 1))
	require.NoError(t, err)
	cl, err := rocketmq.NewClient(c.ClientOptions()...)
	require.NoError(t, err)
	p, err := producer.New(cl)
	require.NoError(t, err)
	send(t, p, "T", "m", 1)
	require.NoError(t, cl.Close(t.Context()))
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() { require.NoError(t, c.Close(context.Background())) })
	}
	wg.Wait()
	require.PanicsWithValue(t, "testbroker: the cluster is closed", func() { c.CreateTopic("U", 1) })
}

func TestCloseEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := testbroker.Start(t.Context(), testbroker.Virtual())
		require.NoError(t, err)
		held := c.On(testbroker.RegisterBroker).Hold()
		created := make(chan struct{})
		go func() {
			c.CreateTopic("T", 1) // waits for the name server
			close(created)
		}()
		require.NoError(t, held.Wait(t.Context(), 1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, c.Close(ctx), context.DeadlineExceeded)
		held.Release()
		<-created
		require.NoError(t, c.Close(t.Context()))
	})
}

func TestStartThatIsCutShort(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cause := errors.New("no patience")
	cancel(cause)
	_, err := testbroker.Start(ctx, testbroker.Topic("T", 1))
	require.ErrorIs(t, err, cause)
}

func TestInvalidOptions(t *testing.T) {
	for want, o := range map[string]testbroker.Option{
		"Brokers(0)":             testbroker.Brokers(0),
		"Brokers(27)":            testbroker.Brokers(27),
		"NameServers(-1)":        testbroker.NameServers(-1),
		`Topic("", 1)`:           testbroker.Topic("", 1),
		`Topic("a b", 1)`:        testbroker.Topic("a b", 1),
		`Topic("TBW102", 1)`:     testbroker.Topic("TBW102", 1),
		`Topic("T", 0)`:          testbroker.Topic("T", 0),
		"SegmentSize(1)":         knob.SegmentSize(1),
		"Logger(nil)":            testbroker.Logger(nil),
		"SegmentSize(1073741825": knob.SegmentSize(1<<30 + 1),
	} {
		_, err := testbroker.Start(t.Context(), testbroker.Brokers(99), o)
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, want)
	}
	_, err := testbroker.Start(t.Context(), testbroker.Brokers(0), testbroker.NameServers(0))
	require.ErrorContains(t, err, "Brokers(0)")
	require.ErrorContains(t, err, "NameServers(0)", "all faults at once")
}

// fakeTB records the calls that a cluster makes to its test.
type fakeTB struct {
	*testing.T
	mu      sync.Mutex // guards the fields below
	cleanup []func()
	fatal   []string
	errors  []string
	log     []string
	over    bool
}

func (f *fakeTB) Helper() {}
func (f *fakeTB) Cleanup(g func()) {
	f.cleanup = append(f.cleanup, g)
}
func (f *fakeTB) Fatalf(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fatal = append(f.fatal, fmt.Sprintf(format, args...))
}
func (f *fakeTB) Errorf(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.errors = append(f.errors, fmt.Sprintf(format, args...))
}
func (f *fakeTB) Failed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.fatal)+len(f.errors) > 0
}
func (f *fakeTB) Logf(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over {
		panic("log after the test has ended")
	}
	f.log = append(f.log, fmt.Sprintf(format, args...))
}

// lines returns what has been logged so far.
func (f *fakeTB) lines() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.log)
}

// end runs the clean-up as package testing does.
func (f *fakeTB) end() {
	for _, v := range slices.Backward(f.cleanup) {
		v()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.over = true
}

func TestNewUsesTheTest(t *testing.T) {
	f := &fakeTB{T: t}
	c := testbroker.New(f, testbroker.Topic("T", 1))
	require.NoError(t, c.Client(f).Ping(t.Context()))
	require.Nil(t, c.Client(f, rocketmq.WithHeartbeat(-1)), "a client that cannot be made")
	c.Kill("broker-z")
	c.Restart("namesrv-5")
	c.Crash("namesrv-0", 1)
	c.CreateTopic("no good", 1)
	f.end()
	require.Contains(t, strings.Join(f.log, "\n"), "name server listens")
	require.Len(t, f.fatal, 5)
	require.Contains(t, f.fatal[0], "WithHeartbeat")
	require.Contains(t, f.fatal[1], `Kill: there is no server "broker-z"`)
	require.Contains(t, f.fatal[2], `Restart: there is no server "namesrv-5"`)
	require.Contains(t, f.fatal[3], `Crash("namesrv-0"): it is a name server`)
	require.Contains(t, f.fatal[4], `CreateTopic("no good", 1)`)

	f = &fakeTB{T: t}
	require.Nil(t, testbroker.New(f, testbroker.Brokers(0)))
	require.Contains(t, f.fatal[0], "Brokers(0)")
	f.end()
}

func TestDurationWithoutAUnit(t *testing.T) {
	_, err := testbroker.Start(t.Context(), testbroker.TransactionCheckAfter(30))
	require.ErrorContains(t, err, "30ns: did you mean 30*time.Second?")
}

func TestLoggerOption(t *testing.T) {
	var b logtest.Log
	f := &fakeTB{T: t}
	testbroker.New(f, testbroker.Logger(b.Logger(slog.LevelInfo)))
	f.end()
	require.Contains(t, b.String(), "name server listens")
	require.Empty(t, f.log)
}

func TestCloseWithEndedContextStopsTheServers(t *testing.T) {
	for range 20 { // a select chooses at random
		synctest.Test(t, func(t *testing.T) {
			c := testbroker.New(t, testbroker.Virtual())
			addrs := []string{c.NameServers()[0], c.Addr("broker-a")}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			closeErr := c.Close(ctx)
			for _, addr := range addrs {
				_, err := c.Dial(t.Context(), "tcp", addr)
				require.Error(t, err, "%s is still up", addr)
			}
			require.NoError(t, closeErr)
		})
	}
}
