package prom

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFormat(t *testing.T) {
	var out strings.Builder
	w := NewWriter(&out, Label("a", "1"))
	w.Counter("c_total", "Things.").Int(Label("b", "\"\\\n\xff")+Flag("f", true), 1<<40)
	w.Histogram("h", "Times.").Buckets("", []int64{1000, 5000}, []int64{1, 2, 3}, 40_500, 1000)
	require.NoError(t, w.Flush())
	require.Equal(t, `# HELP c_total Things.
# TYPE c_total counter
c_total{a="1",b="\"\\\n`+"\uFFFD"+`",f="true"} 1099511627776
# HELP h Times.
# TYPE h histogram
h_bucket{a="1",le="1.0"} 1
h_bucket{a="1",le="5.0"} 3
h_bucket{a="1",le="+Inf"} 6
h_sum{a="1"} 40.5
h_count{a="1"} 6
`, out.String())
}

func serve(t *testing.T, source Source) (*Server, string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := Serve(ln, source, slog.New(slog.DiscardHandler))
	t.Cleanup(s.Close)
	return s, ln.Addr().String()
}

func connect(t *testing.T, addr string) net.Conn {
	c, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func get(addr string, compress bool) (*http.Response, error) {
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: !compress}}
	return c.Get("http://" + addr + "/metrics")
}

func oneValue(_ context.Context, w io.Writer) error {
	_, err := io.WriteString(w, "m 1\n")
	return err
}

func TestCompression(t *testing.T) {
	_, addr := serve(t, oneValue)
	for _, compress := range []bool{false, true} {
		resp, err := get(addr, compress)
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, "m 1\n", string(body))
		require.Equal(t, compress, resp.Uncompressed)
	}
}

func TestScrapesAreLimitedAndAwaited(t *testing.T) {
	began := make(chan struct{})
	var ended atomic.Int32
	s, addr := serve(t, func(ctx context.Context, _ io.Writer) error {
		began <- struct{}{}
		<-ctx.Done()
		ended.Add(1)
		return nil
	})
	for range maxScrapes {
		_, err := io.WriteString(connect(t, addr), "GET /metrics HTTP/1.0\r\n\r\n")
		require.NoError(t, err)
		<-began
	}
	resp, err := get(addr, false)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
	s.Close()
	require.EqualValues(t, maxScrapes, ended.Load())
}

func TestConnectionsAreLimited(t *testing.T) {
	_, addr := serve(t, oneValue)
	for range maxConns {
		connect(t, addr)
	}
	_, err := get(addr, false)
	require.Error(t, err)
}

func TestOneHostCannotLockOthersOut(t *testing.T) {
	_, addr := serve(t, oneValue)
	other := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range maxConns {
		c, err := other.Dial("tcp", addr)
		if err != nil {
			t.Skip("no second loopback address:", err)
		}
		defer c.Close()
	}
	resp, err := get(addr, false)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
}
