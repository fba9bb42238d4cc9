package testbroker_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// After a power failure, all acknowledged messages are there with synchronous flush, and
// a prefix of them without.
func TestCrash(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	lost := 0
	for _, sync := range []bool{true, false} {
		for seed := range uint64(12) {
			t.Run(fmt.Sprintf("sync=%t/%d", sync, seed), func(t *testing.T) {
				opts := []testbroker.Option{testbroker.Topic("T", 2), testbroker.CrashDisk(), knob.SegmentSize(64 << 10)}
				if sync {
					opts = append(opts, testbroker.SyncFlush())
				}
				c := testbroker.New(t, opts...)
				p := newProducer(t, c, producer.WithCompression(producer.NoCompression))
				const n = 40
				for i := range n {
					_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: append(make([]byte, 3000), fmt.Sprint(i)...)})
					require.NoError(t, err)
				}
				before := c.Messages("T")
				require.Len(t, before, n)
				c.Crash("broker-a", seed)
				require.Empty(t, c.Messages("T"))
				c.Restart("broker-a")
				after := c.Messages("T")
				if sync {
					require.Equal(t, before, after)
				}
				lost += n - len(after)
				known := map[string][]byte{}
				for _, m := range before {
					known[m.ID] = m.Body
				}
				for _, m := range after {
					require.Equal(t, known[m.ID], m.Body, "whole or gone")
				}
				c.CreateTopic("T", 2) // a topic that was never flushed is lost, too
				send(t, newProducer(t, c), "T", "later", 3)
				require.Len(t, c.Messages("T"), len(after)+3)
			})
		}
	}
	require.Positive(t, lost, "a crash that loses nothing is none")
}

func TestCrashNeedsItsDisk(t *testing.T) {
	f := &fakeTB{T: t}
	c := testbroker.New(f)
	c.Crash("broker-a", 1)
	require.NotEmpty(t, c.Brokers())
	f.end()
	require.Len(t, f.fatal, 1)
	require.Contains(t, f.fatal[0], "CrashDisk")
	_, err := testbroker.Start(t.Context(), testbroker.CrashDisk(), testbroker.Dir(t.TempDir()))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
}

// A frozen broker accepts connections and requests, and responds when it is thawed.
func TestFreezeBroker(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := testbroker.New(t, testbroker.Topic("T", 1))
	p := newProducer(t, c, producer.WithTimeout(30*time.Second), producer.WithAttemptTimeout(20*time.Second))
	send(t, p, "T", "m", 1)
	c.Freeze("broker-a")
	done := make(chan error, 1)
	go func() {
		_, err := p.Send(context.Background(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
		done <- err
	}()
	fast, err := producer.New(c.Client(t), producer.WithTimeout(200*time.Millisecond), producer.WithAttemptTimeout(200*time.Millisecond))
	require.NoError(t, err)
	_, err = one(t, fast, "T") // over a new connection
	require.ErrorIs(t, err, rocketmq.ErrTimeout)
	require.Len(t, c.Messages("T"), 1)
	require.Empty(t, done)
	c.Thaw("broker-a")
	require.NoError(t, <-done)
	send(t, p, "T", "later", 1)

	c.Freeze("broker-a")
	c.Restart("broker-a")
	send(t, p, "T", "at once", 1)
}

func TestFreezeNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.NameServers(2))
		c.Freeze("namesrv-0")
		p := newProducer(t, c)
		send(t, p, "T", "m", 1) // The client asks the other name server
		c.Kill("namesrv-1")
		c.Restart("namesrv-0")
		send(t, newProducer(t, c), "T", "m", 1)
	})
}

// If a broker hangs, the producer sends the message to the other one before the deadline,
// and sends later messages there immediately.
func TestFrozenBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Brokers(2))
		p := newProducer(t, c, producer.WithTimeout(3*time.Second), producer.WithAttemptTimeout(1500*time.Millisecond), producer.WithRetries(2))
		send(t, p, "T", "before", 2)
		c.Freeze("broker-a")
		for i := range 6 {
			began := time.Now()
			res, err := one(t, p, "T")
			require.NoError(t, err)
			require.Equal(t, "broker-b", res.Queue.Broker)
			require.Less(t, time.Since(began), 2*time.Second)
			if i >= 2 {
				require.Less(t, time.Since(began), 100*time.Millisecond, "it is avoided")
			}
		}
	})
}

func TestFreezeIsChecked(t *testing.T) {
	f := &fakeTB{T: t}
	c := testbroker.New(f)
	c.Freeze("broker-z")
	c.Thaw("broker-a")
	c.Freeze("broker-a")
	c.Freeze("broker-a") // closing the cluster must work with a frozen broker
	f.end()
	require.Len(t, f.fatal, 3)
	require.Contains(t, f.fatal[0], `no server "broker-z"`)
	require.Contains(t, f.fatal[1], "not frozen")
	require.Contains(t, f.fatal[2], "already frozen")
	require.Empty(t, f.errors)
}
