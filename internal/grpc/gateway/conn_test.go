package gateway

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/grpc/frames"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// dialRaw opens a connection that sends settings, and nothing else by itself.
func (r *rig) dialRaw(settings string) net.Conn {
	c, err := r.net.Dial(r.t.Context(), "tcp", testAddr)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	_, err = c.Write(frames.Append([]byte(preface), frames.Header{Type: frames.Settings}, []byte(settings)))
	require.NoError(r.t, err)
	return c
}

// request returns a POST without a body. more is the name and the value of a further header.
func request(stream uint32, more ...string) []byte {
	const endStreamAndHeaders = 5
	block := []byte("\x83\x86\x84") // method, scheme and path from HPACK's static table
	for field := range slices.Chunk(more, 2) {
		block = append(block, 0)
		for _, text := range field {
			block = append(append(block, byte(len(text))), text...)
		}
	}
	return frames.Append(nil, frames.Header{Type: frames.Headers, Flags: endStreamAndHeaders, Stream: stream}, block)
}

// A response that cannot be written counts, even if it has no handler or its handler has returned.
func TestBlockedResponsesAreCharged(t *testing.T) {
	const noWindow = "\x00\x04\x00\x00\x00\x00"
	for name, more := range map[string][]string{"refused by the handler": nil, "refused by net/http": {"connection", "close"}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Config{Guard: remoting.NewGuard(remoting.Limits{Memory: 100 * streamCost})})
			c := r.dialRaw(noWindow)
			go func() { _, _ = io.Copy(io.Discard, c) }()
			for i := range uint32(101) {
				_, _ = c.Write(request(2*i+1, more...))
				synctest.Wait()
			}
			require.Contains(t, r.log.String(), "too much memory", name)
		})
	}
}

// Streams give their memory back, whichever side ends them.
func TestEndedStreamsAreNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{Guard: remoting.NewGuard(remoting.Limits{Memory: 10 * streamCost})})
		c := r.client(nil)
		for range 20 {
			require.Contains(t, c.hello(), "hello")
			body, w := io.Pipe()
			res, err := c.open("AckMessage", body)
			require.NoError(t, err)
			require.NoError(t, res.Body.Close())
			require.NoError(t, w.Close())
			synctest.Wait()
		}
		require.Empty(t, r.log.String())
	})
}

func TestSilentConnectionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		lifetime := func(c net.Conn) time.Duration {
			began := time.Now()
			_, _ = io.Copy(io.Discard, c)
			return time.Since(began)
		}
		c, err := r.net.Dial(t.Context(), "tcp", testAddr)
		require.NoError(t, err)
		require.Equal(t, prefaceTimeout, lifetime(c))
		require.Equal(t, callTimeout, lifetime(r.dialRaw("")))
	})
}

// Close does not wait for clients to hang up, and only briefly for those that have stopped reading.
func TestCloseEndsConnections(t *testing.T) {
	for reads, want := range map[bool]time.Duration{true: 0, false: stopTimeout} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Config{})
			silent, err := r.net.Dial(t.Context(), "tcp", testAddr)
			require.NoError(t, err)
			defer silent.Close()
			c := r.dialRaw("")
			if reads {
				go func() { _, _ = io.Copy(io.Discard, c) }()
			}
			synctest.Wait()
			began := time.Now()
			require.NoError(t, r.Close(t.Context()))
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestViolationsAreLoggedAlike(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		c := r.dialRaw("")
		_, _ = c.Write(request(2)) // The streams of clients are odd.
		_, _ = io.Copy(io.Discard, c)
		require.Contains(t, r.log.String(), `level=WARN msg="gRPC connection failed" err=`)
	})
}

func TestResponsesHaveNoLength(t *testing.T) {
	c := newRig(t, Config{}).client(nil)
	c.header.Set("Grpc-Encoding", "gzip")
	res, err := c.open("Heartbeat", strings.NewReader(""))
	require.NoError(t, err)
	defer res.Body.Close()
	require.NotContains(t, res.Header, "Content-Length")
	require.Equal(t, statusUnimplemented, res.Header.Get("Grpc-Status"))
}

// FuzzConn checks that a connection ends in time whatever it receives, and leaves no goroutine behind.
func FuzzConn(f *testing.F) {
	f.Add(slices.Concat(request(1, "content-type", contentType), request(3, "connection", "close"), request(1)))
	f.Fuzz(func(t *testing.T, b []byte) {
		synctest.Test(t, func(t *testing.T) {
			c := newRig(t, Config{}).dialRaw("")
			began := time.Now()
			go func() { _, _ = c.Write(b) }()
			_, _ = io.Copy(io.Discard, c)
			require.LessOrEqual(t, time.Since(began), callTimeout+stallTimeout)
		})
	})
}
