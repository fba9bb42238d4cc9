//go:build unix

package client_test

import (
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// tenfold runs a job at a size and at ten times that size, and reports the ratio of the CPU times.
// They include those of the brokers. prepare returns the part that is measured.
func tenfold(b *testing.B, size int, prepare func(n int) (job func())) {
	cpu := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	var took [2]time.Duration
	for b.Loop() {
		for i, n := range [...]int{size, 10 * size} {
			job := prepare(n)
			before := cpu()
			job()
			took[i] += cpu() - before
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took[1].Seconds()/float64(b.N), "cpu-s")
	b.ReportMetric(float64(took[1])/float64(took[0]), "times")
}

func startQuiet(b *testing.B, opts ...testbroker.Option) (c *testbroker.Cluster, cl *rocketmq.Client, stop func()) {
	quiet := slog.New(slog.DiscardHandler)
	c, err := testbroker.Start(b.Context(), append(opts, testbroker.Logger(quiet))...)
	require.NoError(b, err)
	cl, err = rocketmq.NewClient(append(c.ClientOptions(), rocketmq.WithLogger(quiet))...)
	require.NoError(b, err)
	stop = func() {
		require.NoError(b, cl.Close(context.Background()))
		require.NoError(b, c.Close(context.Background()))
	}
	b.Cleanup(stop)
	return c, cl, stop
}

func BenchmarkTenfoldTopics(b *testing.B) {
	stop := func() {}
	tenfold(b, 1000, func(n int) func() {
		stop()
		var topics []testbroker.Option
		for i := range n {
			topics = append(topics, testbroker.Topic("T"+strconv.Itoa(i), 1))
		}
		var cl *rocketmq.Client
		_, cl, stop = startQuiet(b, topics...)
		p, err := producer.New(cl)
		require.NoError(b, err)
		return func() {
			for i := range n {
				_, err := p.Send(b.Context(), &rocketmq.Message{Topic: "T" + strconv.Itoa(i), Body: []byte("m")})
				require.NoError(b, err)
			}
		}
	})
}

func BenchmarkTenfoldConsumers(b *testing.B) {
	start := func(cl *rocketmq.Client, n int) {
		var all []*consumer.Push
		for i := range n {
			c, err := consumer.NewPush(cl, "G"+strconv.Itoa(i), handleT)
			require.NoError(b, err)
			go func() { _ = c.Run(context.Background()) }()
			all = append(all, c)
		}
		for _, c := range all {
			require.NoError(b, c.Ready(b.Context()))
		}
	}
	for _, step := range []string{"start", "close"} {
		b.Run(step, func(b *testing.B) {
			stop := func() {}
			tenfold(b, 100, func(n int) func() {
				stop()
				var cl *rocketmq.Client
				_, cl, stop = startQuiet(b, testbroker.Topic("T", 4))
				if step == "start" {
					return func() { start(cl, n) }
				}
				start(cl, n)
				return func() { require.NoError(b, cl.Close(b.Context())) }
			})
		})
	}
}

func BenchmarkTenfoldUndecided(b *testing.B) {
	stop := func() {}
	tenfold(b, 1000, func(n int) func() {
		stop()
		c, cl, end := startQuiet(b, testbroker.Topic("T", 4), testbroker.TransactionCheckAfter(time.Second), testbroker.TransactionCheckEvery(time.Hour))
		stop = end
		var checks atomic.Int64
		p, err := txn.NewProducer(cl, "G", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
			checks.Add(1)
			time.Sleep(time.Millisecond)
			return txn.Commit, nil
		})
		require.NoError(b, err)
		for range n {
			_, _ = p.Send(b.Context(), &rocketmq.Message{Topic: "T", Body: make([]byte, 1024)}, func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil })
		}
		require.Equal(b, n, c.Undecided())
		return func() {
			c.CheckTransactions()
			ctx, cancel := context.WithTimeout(b.Context(), 20*time.Second)
			defer cancel()
			require.NoError(b, c.WaitDecided(ctx), "one round of checks has reached %d", checks.Load())
		}
	})
}
