package ha

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A new replica starts at the newest file. No frame has bytes of two files, and none is larger
// than the batch size.
func TestSenderFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{data: make([]byte, fileSize+3000)}
		var n network
		s := n.serve(t, SenderConfig{Log: log, BatchBytes: 2000})
		defer s.Close()
		c := n.dial(t)
		defer c.Close()

		report(t, c, 0)
		require.Equal(t, frame{fileSize, string(make([]byte, 2000))}, readFrame(t, c))
		require.Equal(t, frame{fileSize + 2000, string(make([]byte, 1000))}, readFrame(t, c))
		report(t, c, fileSize+3000)

		log.add(make([]byte, 1200)...)
		require.Equal(t, frame{fileSize + 3000, string(make([]byte, 1096))}, readFrame(t, c))
		report(t, c, 2*fileSize)
		require.Equal(t, frame{2 * fileSize, string(make([]byte, 104))}, readFrame(t, c))
		require.Equal(t, []int64{2 * fileSize}, log.replicas())
		report(t, c, 2*fileSize+104)

		// Then there is nothing but a heartbeat every 5 s.
		for range 10 {
			began := time.Now()
			require.Equal(t, frame{2*fileSize + 104, ""}, readFrame(t, c))
			require.Equal(t, DefaultHeartbeat, time.Since(began))
			report(t, c, 2*fileSize+104)
		}
		_ = c.Close()
		synctest.Wait()
		require.Empty(t, log.replicas())
		require.Zero(t, s.Refused())
	})
}

// Many small messages share frames, but none waits longer than pace for an acknowledgement.
func TestSenderGathers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{}
		var n network
		s := n.serve(t, SenderConfig{Log: log})
		defer s.Close()
		c := n.dial(t)
		defer c.Close()
		report(t, c, 0)
		synctest.Wait()

		log.add('a')
		require.Equal(t, frame{0, "a"}, readFrame(t, c))
		log.add('b')
		synctest.Wait()
		log.add('c')
		report(t, c, 1)
		require.Equal(t, frame{1, "bc"}, readFrame(t, c))
		log.add('d')
		began := time.Now()
		require.Equal(t, frame{3, "d"}, readFrame(t, c))
		require.Equal(t, pace, time.Since(began))
	})
}

// Whatever is not a replica, or not one of this master, is refused, counted each time, and
// logged once.
func TestSenderRefuses(t *testing.T) {
	for _, tt := range []struct {
		name  string
		sends []byte
		then  int64 // a second report; 0: none
		want  string
	}{
		{"text", []byte("GET / HTTP/1.1\r\n\r\n"), 0, "the peer is not a replica"},
		{"negative", wire.AppendLogReport(nil, -1), 0, "the peer is not a replica"},
		{"silence", nil, 0, "did not say from where"},
		{"half a report", make([]byte, 7), 0, "did not say from where"},
		{"ahead", wire.AppendLogReport(nil, 3*fileSize+1), 0, "messages that this master does not have"},
		{"removed", wire.AppendLogReport(nil, fileSize-1), 0, "messages that have been removed"},
		{"acknowledges too much", wire.AppendLogReport(nil, 2*fileSize), 3*fileSize + 1, "acknowledged what it did not get"},
		{"goes back", wire.AppendLogReport(nil, 2*fileSize), 2*fileSize - 1, "acknowledged what it did not get"},
		{"accepts nothing", wire.AppendLogReport(nil, 2*fileSize), 0, "left without accepting anything"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := &memoryLog{begin: fileSize, data: make([]byte, 2*fileSize)}
				var n network
				var lines logtest.Log
				s := n.serve(t, SenderConfig{Log: log, Logger: lines.Logger(slog.LevelInfo)})
				defer s.Close()
				for i := range 5 {
					c := n.dial(t)
					_, _ = c.Write(tt.sends) // the sender may have refused the first half
					if tt.then != 0 {
						readFrame(t, c)
						_, _ = c.Write(wire.AppendLogReport(nil, tt.then))
					}
					began := time.Now()
					_, err := io.Copy(io.Discard, c)
					require.NoError(t, err)
					require.LessOrEqual(t, time.Since(began), DefaultTimeout)
					synctest.Wait()
					require.EqualValues(t, i+1, s.Refused())
				}
				var got []string
				for _, line := range lines.Take() {
					if !strings.Contains(line, "replica connected") {
						got = append(got, line)
					}
				}
				require.Len(t, got, 1)
				require.Contains(t, got[0], tt.want)
				require.Contains(t, got[0], "replica=10.0.0.9")
				require.Empty(t, log.replicas())
			})
		})
	}
}

// A log that was longer than the master's is refused also when the master has grown beyond
// its end: the same position does not mean the same messages.
func TestSenderRemembersDivergedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{data: make([]byte, 100)}
		var n network
		s := n.serve(t, SenderConfig{Log: log})
		defer s.Close()
		for range 2 {
			c := n.dial(t)
			report(t, c, 150)
			_, err := c.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
			log.add(make([]byte, 100)...)
		}
		for _, pos := range []int64{160, 1, 150} { // the second one has emptied its store
			c := n.dial(t)
			report(t, c, pos)
			require.Equal(t, pos, readFrame(t, c).pos)
			report(t, c, pos)
			synctest.Wait() // the sender has read the report
			require.NoError(t, c.Close())
		}
	})
}

// After a refusal, the log says that a replica is connected when it has accepted something.
func TestSenderLogsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{data: make([]byte, 100)}
		var n network
		var lines logtest.Log
		s := n.serve(t, SenderConfig{Log: log, Logger: lines.Logger(slog.LevelInfo), MaxLag: 1000, BatchBytes: 600})
		connect := func(pos int64) io.ReadWriteCloser {
			c := n.dial(t)
			report(t, c, pos)
			synctest.Wait()
			return c
		}
		connect(200)
		require.Len(t, lines.Take(), 1)
		c := connect(100)
		require.Empty(t, lines.Take())
		_, _ = c.Write(wire.AppendLogReport(nil, 100))
		synctest.Wait()
		got := lines.Take()
		require.Len(t, got, 1)
		require.Contains(t, got[0], "replica connected")

		log.add(make([]byte, 2000)...)
		synctest.Wait()
		got = lines.Take()
		require.Len(t, got, 1)
		require.Contains(t, got[0], "replica is far behind")
		for got, end := 100, 2100; got < end; {
			got += len(readFrame(t, struct{ io.Reader }{c}).data)
			_, _ = c.Write(wire.AppendLogReport(nil, int64(got)))
		}
		synctest.Wait()
		got = lines.Take()
		require.Len(t, got, 1)
		require.Contains(t, got[0], "replica has caught up")

		_ = c.Close()
		synctest.Wait()
		got = lines.Take()
		require.Len(t, got, 1)
		require.Contains(t, got[0], "replica disconnected")
		require.EqualValues(t, 1, s.Refused())

		connect(2100)
		require.Len(t, lines.Take(), 1)
		s.Close()
		require.Empty(t, lines.Take(), "closing the sender is not a fault of the replica")
	})
}

// A replica that does not read is closed, and does not delay the others.
func TestFrozenReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{data: make([]byte, 100)}
		var n network
		s := n.serve(t, SenderConfig{Log: log})
		defer s.Close()
		frozen := n.dial(t)
		defer frozen.Close()
		report(t, frozen, 1)
		synctest.Wait()
		c := n.dial(t)
		defer c.Close()
		report(t, c, 100)
		synctest.Wait()
		began := time.Now()
		for pos := int64(100); time.Since(began) < DefaultTimeout-time.Second; pos++ {
			log.add('x')
			require.Equal(t, frame{pos, "x"}, readFrame(t, c))
			report(t, c, pos+1)
			time.Sleep(100 * time.Millisecond)
			require.Equal(t, []int64{1, pos + 1}, log.replicas())
		}
		synctest.Sleep(time.Second)
		require.Len(t, s.Replicas(), 1)
	})
}

// A peer that sends reports but does not read is closed, too.
func TestReplicaThatOnlyTalks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{data: make([]byte, 100)}
		var n network
		s := n.serve(t, SenderConfig{Log: log})
		defer s.Close()
		c := n.dial(t)
		began := time.Now()
		for {
			if _, err := c.Write(wire.AppendLogReport(nil, 1)); err != nil {
				break
			}
			time.Sleep(time.Second)
		}
		require.InDelta(t, DefaultTimeout, time.Since(began), float64(time.Second))
	})
}

func TestReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		log := &memoryLog{data: records(0, 4, began)}
		size := int64(len(log.data) / 4)
		var n network
		s := n.serve(t, SenderConfig{Log: log})
		defer s.Close()
		time.Sleep(10 * time.Second)
		connected := time.Now()
		c := n.dial(t)
		defer c.Close()
		report(t, c, size)
		readFrame(t, c)
		check := func(acked int64, age time.Duration) {
			t.Helper()
			synctest.Wait()
			got := s.Replicas()
			require.Len(t, got, 1)
			require.True(t, strings.HasPrefix(got[0].Addr, "10.0.0.9:"))
			got[0].Addr = ""
			require.Equal(t, []ReplicaState{{Since: connected, Acked: acked, Sent: 4 * size, Lag: 4*size - acked, Age: age}}, got)
		}
		check(size, 9*time.Second)
		report(t, c, size+1) // the first message that it lacks is the third, apart from the rest of the second
		check(size+1, 8*time.Second)
		report(t, c, 4*size)
		check(4*size, 0)
	})
}

func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &memoryLog{data: make([]byte, 100)}
		var n network
		s := n.serve(t, SenderConfig{Log: log})
		require.NoError(t, s.Drain(t.Context()), "there are no replicas")
		c := n.dial(t)
		defer c.Close()
		report(t, c, 1)
		readFrame(t, c)
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("late"))
		defer cancel()
		require.EqualError(t, s.Drain(ctx), "late")

		done := make(chan error)
		go func() { done <- s.Drain(context.Background()) }()
		synctest.Wait()
		report(t, c, 99)
		synctest.Wait()
		require.Empty(t, done)
		report(t, c, 100)
		require.NoError(t, <-done)

		s.Close()
		s.Close()
		ln, err := n.Listen("10.0.0.1:1")
		require.NoError(t, err)
		require.ErrorIs(t, s.Serve(ln), ErrClosed)
		_, err = ln.Accept()
		require.Error(t, err)
	})
}

func TestSenderConfig(t *testing.T) {
	cfg := SenderConfig{BatchBytes: math.MaxInt32}.withDefaults()
	require.Equal(t, maxBatchBytes, cfg.BatchBytes)
	require.Equal(t, DefaultBatchBytes, SenderConfig{}.withDefaults().BatchBytes)
}

func TestConnectionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		defer n.serve(t, SenderConfig{Log: &memoryLog{}}).Close()
		for range maxConnections {
			defer n.dial(t).Close()
		}
		c, began := n.dial(t), time.Now()
		defer c.Close()
		_, err := c.Read(make([]byte, 1))
		require.Error(t, err)
		require.Zero(t, time.Since(began))
	})
}
