package ha

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/vnet"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const fileSize = 4096

// memoryLog is a commit log in memory, for either side.
type memoryLog struct {
	mu       sync.Mutex
	begin    int64
	data     []byte // from begin on
	watchers []*func()
	acked    []int64 // what SetReplicas got
	refuse   error   // result of Receive
}

func (m *memoryLog) add(b ...byte) {
	m.mu.Lock()
	m.data = append(m.data, b...)
	watchers := slices.Clone(m.watchers)
	m.mu.Unlock()
	for _, f := range watchers {
		(*f)()
	}
}

func (m *memoryLog) bytes() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.data)
}

func (m *memoryLog) replicas() []int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.acked
}

func (m *memoryLog) LogRange() store.LogRange {
	m.mu.Lock()
	defer m.mu.Unlock()
	end := m.begin + int64(len(m.data))
	return store.LogRange{Begin: m.begin, LastFile: max(m.begin, end-end%fileSize), End: end, FileSize: fileSize}
}

func (m *memoryLog) ReadLog(pos int64, maxBytes int) (store.LogChunk, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if pos < m.begin || pos > m.begin+int64(len(m.data)) {
		return store.LogChunk{}, fmt.Errorf("position %d is not in the log", pos)
	}
	rest := m.data[pos-m.begin:]
	return store.LogChunk{Data: rest[:min(len(rest), maxBytes, int(fileSize-pos%fileSize))]}, nil
}

func (m *memoryLog) WatchLog(f func()) func() {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &f
	m.watchers = append(m.watchers, p)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.watchers = slices.DeleteFunc(m.watchers, func(x *func()) bool { return x == p })
	}
}

func (m *memoryLog) SetReplicas(acked []int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.acked = slices.Clone(acked)
}

func (m *memoryLog) Receive(pos int64, b []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refuse != nil {
		return m.refuse
	}
	if len(m.data) == 0 && pos%fileSize == 0 {
		m.begin = pos
	}
	if pos != m.begin+int64(len(m.data)) {
		return fmt.Errorf("position %d does not follow", pos)
	}
	m.data = append(m.data, b...)
	return nil
}

// requireCopy compares logs without printing them.
func requireCopy(t *testing.T, master, replica *memoryLog) {
	t.Helper()
	want, got := master.bytes()[replica.LogRange().Begin-master.LogRange().Begin:], replica.bytes()
	require.Equal(t, len(want), len(got))
	require.True(t, bytes.Equal(want, got), "the logs differ")
}

// network is a network on which all connections come from the same host.
type network struct{ vnet.Network }

type oneHost struct{ net.Listener }

type fromHost struct{ net.Conn }

func (l oneHost) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return fromHost{c}, nil
}

func (c fromHost) RemoteAddr() net.Addr {
	_, port, _ := net.SplitHostPort(c.Conn.RemoteAddr().String())
	return vnet.Addr("10.0.0.9:" + port)
}

const masterAddr = "10.0.0.1:10912"

// serve starts a sender and returns a function that closes it.
func (n *network) serve(t *testing.T, cfg SenderConfig) *Sender {
	t.Helper()
	ln, err := n.Listen(masterAddr)
	require.NoError(t, err)
	s := NewSender(cfg)
	require.NoError(t, s.Serve(oneHost{ln}))
	return s
}

func (n *network) dial(t *testing.T) net.Conn {
	t.Helper()
	c, err := n.Dial(t.Context(), "tcp", masterAddr)
	require.NoError(t, err)
	return c
}

// receiver returns a receiver that follows masterAddr.
func (n *network) receiver(log ReplicaLog, change func(*ReceiverConfig)) *Receiver {
	cfg := ReceiverConfig{Log: log, Dial: n.Dial, Master: func(context.Context) (string, error) { return masterAddr, nil }}
	if change != nil {
		change(&cfg)
	}
	return NewReceiver(cfg)
}

func report(t *testing.T, c net.Conn, pos int64) {
	t.Helper()
	_, err := c.Write(wire.AppendLogReport(nil, pos))
	require.NoError(t, err)
}

type frame struct {
	pos  int64
	data string
}

func readFrame(t *testing.T, c io.Reader) frame {
	t.Helper()
	head := make([]byte, wire.LogFrameHead)
	_, err := io.ReadFull(c, head)
	require.NoError(t, err)
	pos, size, err := wire.DecodeLogFrameHead(head, 1<<20)
	require.NoError(t, err)
	data := make([]byte, size)
	_, err = io.ReadFull(c, data)
	require.NoError(t, err)
	return frame{pos, string(data)}
}

// records returns n records for a log that continues at pos, stored one second apart.
func records(pos int64, n int, stored time.Time) []byte {
	var b []byte
	for i := range n {
		b = wire.AppendRecord(b, &wire.Record{
			PhyOffset: pos + int64(len(b)), StoreTime: stored.Add(time.Duration(i) * time.Second).UnixMilli(), Topic: []byte("T"), Body: make([]byte, 100),
		})
	}
	return b
}
