//go:build slow

package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

var chromium = flag.String("chromium", "", "name or path of the browser")

// page runs the script of the guide, and reports its text after each event.
const page = `<!doctype html><meta charset="utf-8"><p id="output"></p><script>%s
events.addEventListener("message", () => fetch("/seen", {method: "POST", body: events.readyState + output.textContent}));
</script>`

// TestBrowser streams to Chromium, which loses its connection half way and reconnects to the other gateway.
func TestBrowser(t *testing.T) {
	if *chromium == "" {
		t.Skip("make browser runs this")
	}
	guide, err := os.ReadFile("../../docs/reference/STREAMS.md")
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)```js\n(.*?)```").FindSubmatch(guide)[1]

	cluster := testbroker.New(t, testbroker.TypedTopic("answers", 4, testbroker.TypeLite),
		testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "gateways", LiteParent: "answers", Exclusive: true}}}))
	var gateways [2]*gateway
	for i := range gateways {
		gateways[i], err = newGateway(cluster.Client(t), "gateways", "answers")
		require.NoError(t, err)
		cluster.Run(t, gateways[i])
	}
	seen := make(chan string, 100)
	var connections atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintf(w, page, script) })
	mux.HandleFunc("/"+chat, func(w http.ResponseWriter, r *http.Request) { gateways[connections.Add(1)%2].ServeHTTP(w, r) })
	mux.HandleFunc("/seen", func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		seen <- string(text)
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	browser := exec.CommandContext(ctx, *chromium, "--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--user-data-dir="+t.TempDir(), server.URL)
	if os.Geteuid() == 0 {
		browser.Args = append(browser.Args, "--no-sandbox")
	}
	browser.Cancel = func() error { return browser.Process.Signal(syscall.SIGTERM) } // it then ends its children
	// The children inherit this pipe, so Wait returns once they too have stopped writing to the profile.
	browser.Stderr = io.Discard
	browser.WaitDelay = 30 * time.Second
	require.NoError(t, browser.Start())
	defer func() { cancel(); _ = browser.Wait() }()
	await := func(want string) {
		for got := ""; got != want; {
			select {
			case got = <-seen:
			case <-ctx.Done():
				t.Fatalf("the page has %q, want %q", got, want)
			}
		}
	}

	const open, closed = "1", "2" // values of readyState
	first, second := []string{"one ", "two\n\ndata: 2 ", "<b>\u4e09</b> "}, []string{"four ", `"five"`}
	require.NoError(t, write(ctx, cluster.Client(t), "answers", first))
	await(open + strings.Join(first, ""))
	server.CloseClientConnections()
	require.NoError(t, write(ctx, cluster.Client(t), "answers", append(second, "[DONE]")))
	await(closed + strings.Join(append(first, second...), ""))
	require.EqualValues(t, 2, connections.Load())
}
