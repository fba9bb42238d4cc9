package ha

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Both sides restart again and again while the log grows.
func TestReplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(1, 2))
		random := func(most int) []byte {
			b := make([]byte, 1+rnd.IntN(most))
			for i := range b {
				b[i] = byte(rnd.Uint32())
			}
			return b
		}
		master, replica := &memoryLog{data: random(2 * fileSize)}, &memoryLog{}
		var n network
		s := n.serve(t, SenderConfig{Log: master, BatchBytes: 1000})
		r := n.receiver(replica, nil)
		r.Start()
		for range 300 {
			switch rnd.IntN(10) {
			case 0:
				s.Close()
				s = n.serve(t, SenderConfig{Log: master, BatchBytes: 1000})
			case 1:
				r.Stop()
				r.Start()
				r.Start()
			case 2:
				time.Sleep(time.Duration(rnd.IntN(20_000)) * time.Millisecond)
			default:
				master.add(random(3 * fileSize)...)
			}
		}
		time.Sleep(pauses.Max * 2)
		requireCopy(t, master, replica)
		end := master.LogRange().End
		require.Equal(t, []int64{end}, master.replicas())
		st := r.State()
		require.True(t, st.Connected)
		require.NoError(t, st.Problem)
		require.Equal(t, end, st.Position)
		require.Equal(t, masterAddr, st.Master)
		r.Stop()
		r.Stop()
		s.Close()
		require.False(t, r.State().Connected)
	})
}

// An empty replica can begin with the first file, also if that begins at 0.
func TestReceiverFirstFile(t *testing.T) {
	for _, begin := range []int64{0, fileSize} {
		synctest.Test(t, func(t *testing.T) {
			master, replica := &memoryLog{begin: begin, data: records(begin, 100, time.Now())}, &memoryLog{}
			var n network
			s := n.serve(t, SenderConfig{Log: master})
			defer s.Close()
			r := n.receiver(replica, func(cfg *ReceiverConfig) {
				cfg.FirstFile = func(context.Context) (int64, error) { return begin, nil }
			})
			r.Start()
			defer r.Stop()
			time.Sleep(time.Second)
			require.Equal(t, begin, replica.LogRange().Begin)
			requireCopy(t, master, replica)
		})
	}
	// The same while the master's log is still empty.
	synctest.Test(t, func(t *testing.T) {
		master, replica := &memoryLog{}, &memoryLog{}
		var n network
		s := n.serve(t, SenderConfig{Log: master})
		defer s.Close()
		r := n.receiver(replica, func(cfg *ReceiverConfig) {
			cfg.FirstFile = func(context.Context) (int64, error) { return 0, nil }
		})
		r.Start()
		defer r.Stop()
		time.Sleep(time.Minute)
		master.add(records(0, 100, time.Now())...)
		time.Sleep(time.Minute)
		requireCopy(t, master, replica)
	})
}

// A master that cannot be used is tried again with pauses, and logged once.
func TestReceiverFailures(t *testing.T) {
	slow.Test(t)
	sending := func(b []byte) func(c net.Conn) {
		return func(c net.Conn) {
			_, _ = io.ReadFull(c, make([]byte, wire.LogReportSize))
			_, _ = c.Write(b)
			_, _ = io.Copy(io.Discard, c)
		}
	}
	diverged := &DivergedError{Position: 4, Reason: "other messages"}
	for _, tt := range []struct {
		name   string
		master func(c net.Conn) // nil: nobody listens
		change func(*ReceiverConfig)
		want   string
	}{
		{"refused", nil, nil, "cannot connect to the master"},
		{"closed", func(net.Conn) {}, nil, "the master sent nothing"},
		{"silent", sending(nil), nil, "the master sent nothing"},
		{"text", sending([]byte("HTTP/1.1 400 Bad Request\r\n\r\n")), nil, "the peer is not a master"},
		{"other position", sending(append(wire.AppendLogFrameHead(nil, 7, 1), 'x')), nil, "does not continue the log"},
		{"heartbeat of another position", sending(wire.AppendLogFrameHead(nil, 7, 0)), nil, "does not continue the log"},
		{"not accepted", sending(append(wire.AppendLogFrameHead(nil, 8, 1), 'x')), func(cfg *ReceiverConfig) {
			cfg.Log.(*memoryLog).refuse = errors.New("no record")
		}, "cannot be stored"},
		{"diverged", sending(nil), func(cfg *ReceiverConfig) {
			cfg.Check = func(context.Context) error { return diverged }
			cfg.Dial = func(context.Context, string, string) (net.Conn, error) { panic("connected") }
		}, "keep the better log"},
		{"no master", nil, func(cfg *ReceiverConfig) {
			cfg.Master = func(context.Context) (string, error) { return "", errors.New("not registered") }
		}, "no master to replicate from"},
		{"dial hangs", nil, func(cfg *ReceiverConfig) {
			cfg.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) { <-ctx.Done(); return nil, context.Cause(ctx) }
		}, "cannot connect to the master"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var n network
				if tt.master != nil {
					ln, err := n.Listen(masterAddr)
					require.NoError(t, err)
					defer ln.Close()
					go func() {
						for {
							c, err := ln.Accept()
							if err != nil {
								return
							}
							tt.master(c)
							_ = c.Close()
						}
					}()
				}
				log := &memoryLog{data: make([]byte, 8)}
				var lines logtest.Log
				r := n.receiver(log, func(cfg *ReceiverConfig) {
					cfg.Logger = lines.Logger(slog.LevelInfo)
					if tt.change != nil {
						tt.change(cfg)
					}
				})
				r.Start()
				synctest.Sleep(10 * time.Minute)
				st := r.State()
				r.Stop()
				require.Error(t, st.Problem)
				require.GreaterOrEqual(t, st.Failures, int64(20))
				require.Less(t, st.Failures, int64(2000), "pauses are too short")
				got := lines.Take()
				require.Len(t, got, 1)
				require.Contains(t, got[0], tt.want)
				require.Equal(t, make([]byte, 8), log.bytes(), "the log has changed")
			})
		})
	}
}

func TestReceiverLogsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master, replica := &memoryLog{data: records(0, 3, time.Now())}, &memoryLog{}
		time.Sleep(time.Minute)
		var n network
		var lines logtest.Log
		r := n.receiver(replica, func(cfg *ReceiverConfig) { cfg.Logger = lines.Logger(slog.LevelInfo) })
		expect := func(want ...string) {
			t.Helper()
			time.Sleep(time.Minute)
			got := lines.Take()
			require.Len(t, got, len(want), "%q", got)
			for i := range want {
				require.Contains(t, got[i], want[i])
			}
		}
		r.Start()
		defer r.Stop()
		expect("cannot connect to the master")
		s := n.serve(t, SenderConfig{Log: master})
		expect("replicating")
		require.Equal(t, 2*time.Minute, r.State().Delay.Truncate(time.Minute))
		require.Less(t, time.Since(r.State().LastContact), DefaultHeartbeat)
		s.Close()
		expect("connection to the master was lost", "cannot connect to the master")
		s = n.serve(t, SenderConfig{Log: master})
		defer s.Close()
		expect("replicating")
	})
}

// The log says that the logs differ, even if it has already said that the master did not answer.
func TestReceiverLogsDivergence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		var lines logtest.Log
		result := errors.New("no answer")
		r := n.receiver(&memoryLog{}, func(cfg *ReceiverConfig) {
			cfg.Logger = lines.Logger(slog.LevelInfo)
			cfg.Check = func(context.Context) error {
				defer func() { result = &DivergedError{Position: 4, Reason: "other messages"} }()
				return result
			}
		})
		r.Start()
		time.Sleep(time.Minute)
		r.Stop()
		got := lines.Take()
		require.Len(t, got, 2)
		require.Contains(t, got[0], "no answer")
		require.Contains(t, got[1], "keep the better log")
	})
}

// A silent master is left after the timeout, also in the middle of a frame.
func TestReceiverTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		ln, err := n.Listen(masterAddr)
		require.NoError(t, err)
		defer ln.Close()
		log := &memoryLog{}
		r := n.receiver(log, nil)
		r.Start()
		defer r.Stop()
		c, err := ln.Accept()
		require.NoError(t, err)
		began := time.Now()
		_, err = io.ReadFull(c, make([]byte, wire.LogReportSize))
		require.NoError(t, err)
		_, err = c.Write(append(wire.AppendLogFrameHead(nil, 0, 100), 'x'))
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, DefaultTimeout, time.Since(began))
		require.Zero(t, log.LogRange().End)
	})
}

// The streams of Apache's masters, each cut into pieces of random sizes.
func TestGoldenMaster(t *testing.T) {
	for _, version := range []string{"4.9", "5.3"} {
		t.Run(version, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var n network
				ln, err := n.Listen(masterAddr)
				require.NoError(t, err)
				defer ln.Close()
				log := &memoryLog{}
				r := n.receiver(log, nil)
				r.Start()
				defer r.Stop()
				rnd := rand.New(rand.NewPCG(1, 2))
				for _, number := range []string{"1", "2"} {
					c, err := ln.Accept()
					require.NoError(t, err)
					stream, err := os.ReadFile(filepath.Join("../../wire/testdata", "ha-"+version+"-master-to-slave-"+number+".bin"))
					require.NoError(t, err)
					reports := make(chan int64, 100)
					go func() {
						for b := make([]byte, wire.LogReportSize); ; {
							if _, err := io.ReadFull(c, b); err != nil {
								close(reports)
								return
							}
							pos, _ := wire.LastLogReport(b)
							reports <- pos
						}
					}()
					require.Equal(t, log.LogRange().End, <-reports, "where to continue")
					for rest := stream; len(rest) > 0; {
						piece := min(1+rnd.IntN(5000), len(rest))
						_, err := c.Write(rest[:piece])
						require.NoError(t, err)
						rest = rest[piece:]
					}
					synctest.Wait()
					_ = c.Close()
					last := int64(-1)
					for pos := range reports {
						require.GreaterOrEqual(t, pos, last)
						last = pos
					}
					require.Equal(t, log.LogRange().End, last)
				}
				// The log begins with the second file, and consists of records and filler.
				require.EqualValues(t, 16384, log.LogRange().Begin)
				it := log.bytes()
				for pos := 0; pos < len(it); {
					var rec wire.Record
					size, err := wire.DecodeRecord(it[pos:], &rec)
					if errors.Is(err, wire.ErrBlank) {
						pos = 16384
						continue
					}
					require.NoError(t, err)
					require.EqualValues(t, 16384+pos, rec.PhyOffset)
					pos += size
				}
				require.True(t, strings.HasPrefix(r.State().Master, "10."))
			})
		})
	}
}

// Frames arrive in pieces, and some are larger than the buffer.
func TestFrameReader(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var stream []byte
	var sizes []int
	for pos := int64(0); len(sizes) < 2000; {
		size := rnd.IntN(300)
		stream = append(wire.AppendLogFrameHead(stream, pos, size), make([]byte, size)...)
		pos += int64(size)
		sizes = append(sizes, size)
	}
	f := frameReader{src: &pieces{rnd, stream}, buf: make([]byte, 100)}
	want := int64(0)
	for _, size := range sizes {
		pos, frame, err := f.next()
		for ; frame == nil; pos, frame, err = f.next() {
			require.NoError(t, err)
			require.NoError(t, f.fill())
		}
		require.Equal(t, want, pos)
		require.Len(t, frame, wire.LogFrameHead+size)
		want += int64(size)
	}
	require.ErrorIs(t, f.fill(), io.EOF)
	require.Less(t, len(f.buf), 400)
}

// pieces returns its bytes in pieces of random sizes.
type pieces struct {
	rnd  *rand.Rand
	rest []byte
}

func (p *pieces) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b, p.rest[:min(1+p.rnd.IntN(500), len(p.rest))])
	p.rest = p.rest[n:]
	return n, nil
}
