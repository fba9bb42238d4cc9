package ha

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

func openStore(t testing.TB, cfg store.Config) *store.Store {
	t.Helper()
	if cfg.FS == nil {
		cfg.Dir, cfg.FS = "store", mfile.NewMemory()
	}
	if cfg.CommitLogFileSize == 0 {
		cfg.CommitLogFileSize = 16 << 10
	}
	cfg.DiskUsage = func(string) (float64, error) { return 0, nil }
	s, err := store.Open(cfg)
	require.NoError(t, err)
	return s
}

// logOf returns the log of a store from a position on.
func logOf(t testing.TB, s *store.Store, from int64) []byte {
	t.Helper()
	var b []byte
	for {
		c, err := s.ReadLog(from+int64(len(b)), 1<<30)
		require.NoError(t, err)
		if len(c.Data) == 0 {
			return b
		}
		b = append(b, c.Data...)
		c.Release()
	}
}

func message(queue int32, body []byte) *store.Message {
	return &store.Message{Topic: []byte("T"), QueueID: queue, Body: body}
}

type results chan store.PutResult

func (r results) Stored(res store.PutResult) { r <- res }

// Producers are answered when two replicas have their messages. All logs are equal in the end.
func TestStores(t *testing.T) {
	for _, sync := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			master := openStore(t, store.Config{SyncFlush: sync})
			defer master.Abandon()
			for i := range 50 { // several files
				_, _ = master.Put(message(0, make([]byte, 1000+i)), make(results, 1))
			}
			time.Sleep(time.Second)
			master.SetReplicaPolicy(store.ReplicaPolicy{Acks: 2, Timeout: time.Second})
			var n network
			s := n.serve(t, SenderConfig{Log: master})
			defer s.Close()
			first, newest := openStore(t, store.Config{Replica: true}), openStore(t, store.Config{Replica: true})
			defer first.Abandon()
			defer newest.Abandon()
			r1 := n.receiver(first, func(cfg *ReceiverConfig) {
				cfg.FirstFile = func(context.Context) (int64, error) { return master.LogRange().Begin, nil }
			})
			r1.Start()
			defer r1.Stop()

			put := func(body string) store.Status {
				answer := make(results, 1)
				res, pending := master.Put(message(1, []byte(body)), answer)
				if pending {
					res = <-answer
				}
				return res.Status
			}
			require.Equal(t, store.FlushSlaveTimeout, put("one replica is missing"))
			r2 := n.receiver(newest, nil)
			r2.Start()
			time.Sleep(time.Second)
			for i := range 200 {
				began := time.Now()
				require.Equal(t, store.PutOK, put(fmt.Sprint(i)))
				require.LessOrEqual(t, time.Since(began), 10*time.Millisecond)
			}
			r2.Stop()
			require.Equal(t, store.FlushSlaveTimeout, put("one replica is missing"))
			r2.Start()
			defer r2.Stop()
			time.Sleep(time.Second)

			require.Zero(t, first.LogRange().Begin)
			require.NotZero(t, newest.LogRange().Begin)
			for _, replica := range []*store.Store{first, newest} {
				begin := replica.LogRange().Begin
				require.Equal(t, master.LogRange().End, replica.LogRange().End)
				require.True(t, bytes.Equal(logOf(t, master, begin), logOf(t, replica, begin)), "the logs differ")
				require.Equal(t, master.MaxOffset("T", 1), replica.MaxOffset("T", 1))
			}
		})
	}
}

// A replica whose files have another size than the master's does not copy anything wrong.
func TestOtherFileSize(t *testing.T) {
	slow.Test(t)
	for _, size := range []int64{8 << 10, 24 << 10, 32 << 10} {
		synctest.Test(t, func(t *testing.T) {
			master := openStore(t, store.Config{})
			defer master.Abandon()
			for range 50 {
				_, _ = master.Put(message(0, make([]byte, 1000)), nil)
			}
			var n network
			s := n.serve(t, SenderConfig{Log: master})
			defer s.Close()
			replica := openStore(t, store.Config{Replica: true, CommitLogFileSize: size})
			defer replica.Abandon()
			var lines logtest.Log
			r := n.receiver(replica, func(cfg *ReceiverConfig) {
				cfg.Logger = lines.Logger(slog.LevelInfo)
				cfg.FirstFile = func(context.Context) (int64, error) { return 0, nil }
			})
			r.Start()
			defer r.Stop()
			time.Sleep(time.Minute)
			for range 50 {
				_, _ = master.Put(message(0, make([]byte, 1000)), nil)
			}
			time.Sleep(time.Minute)
			require.ErrorContains(t, r.State().Problem, "mappedFileSizeCommitLog")
			require.LessOrEqual(t, len(lines.Take()), 3)
			got := logOf(t, replica, 0)
			require.True(t, bytes.HasPrefix(logOf(t, master, 0), got), "the logs differ")
		})
	}
}

// benchPair connects a master and a replica over TCP.
func benchPair(b *testing.B) (master, replica *store.Store, start func()) {
	b.Helper()
	open := func(isReplica bool) *store.Store {
		s := openStore(b, store.Config{Dir: b.TempDir(), FS: mfile.OS(), CommitLogFileSize: 256 << 20, Replica: isReplica, NoIndex: true})
		b.Cleanup(s.Abandon)
		return s
	}
	master, replica = open(false), open(true)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	s := NewSender(SenderConfig{Log: master})
	require.NoError(b, s.Serve(ln))
	b.Cleanup(s.Close)
	r := NewReceiver(ReceiverConfig{
		Log: replica, Dial: (&net.Dialer{}).DialContext,
		Master:    func(context.Context) (string, error) { return ln.Addr().String(), nil },
		FirstFile: func(context.Context) (int64, error) { return 0, nil },
	})
	b.Cleanup(r.Stop)
	return master, replica, r.Start
}

// BenchmarkCatchUp measures how fast a replica copies a log of messages of 1 KiB.
func BenchmarkCatchUp(b *testing.B) {
	master, replica, start := benchPair(b)
	body := make([]byte, 1024)
	for range b.N {
		_, _ = master.Put(message(0, body), nil)
	}
	end := master.LogRange().End
	b.SetBytes(end / int64(b.N))
	done := make(chan struct{})
	var once sync.Once
	stop := replica.WatchLog(func() {
		if replica.LogRange().End >= end {
			once.Do(func() { close(done) })
		}
	})
	defer stop()
	b.ResetTimer()
	start()
	<-done
}

// BenchmarkSyncMaster measures producers that wait until a replica has their message.
func BenchmarkSyncMaster(b *testing.B) {
	for _, producers := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("producers=%d", producers), func(b *testing.B) {
			master, _, start := benchPair(b)
			master.SetReplicaPolicy(store.ReplicaPolicy{Acks: 1, Timeout: 10 * time.Second})
			start()
			body := make([]byte, 1024)
			var left atomic.Int64
			left.Store(int64(b.N))
			var wg sync.WaitGroup
			b.ResetTimer()
			for g := range producers {
				wg.Go(func() {
					answer := make(results, 1)
					for left.Add(-1) >= 0 {
						res, pending := master.Put(message(int32(g%8), body), answer)
						if pending {
							res = <-answer
						}
						if res.Status != store.PutOK {
							b.Error(res.Status)
							return
						}
					}
				})
			}
			wg.Wait()
		})
	}
}
