package servicehttp_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/consumer/servicehttp"
)

// startingConsumer is ready when it is closed.
type startingConsumer chan struct{}

func (startingConsumer) Info() consumer.Info { return consumer.Info{Broadcast: true} }

func (startingConsumer) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (c startingConsumer) Ready(ctx context.Context) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestOnlyProbesAreServedBeforeTheConsumersAreReady(t *testing.T) {
	for _, want := range []int{http.StatusNoContent, http.StatusServiceUnavailable} {
		starting, active := make(startingConsumer), make(chan struct{}, 8)
		service := consumer.Combine(starting)
		api := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
		server, err := servicehttp.NewServer(&http.Server{Addr: "127.0.0.1:0", Handler: servicehttp.Probes(service, api), ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateActive {
				active <- struct{}{}
			}
		}}, time.Minute)
		service.AddInput(server, err)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- service.Run(ctx) }()
		require.NoError(t, server.Ready(ctx))
		get := func(path string) int {
			response, err := http.Get("http://" + server.Addr() + path)
			if !assert.NoError(t, err) {
				return 0
			}
			defer response.Body.Close()
			return response.StatusCode
		}

		status := make(chan int, 1)
		go func() { status <- get("/orders") }()
		<-active
		require.Equal(t, http.StatusOK, get("/livez"))
		require.Equal(t, http.StatusServiceUnavailable, get("/readyz"))
		require.Empty(t, status)
		if want == http.StatusNoContent {
			close(starting)
		} else {
			stop()
		}
		require.Equal(t, want, <-status)
		stop()
		require.NoError(t, <-ended)
	}
}
