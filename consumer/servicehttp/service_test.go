package servicehttp_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/consumer/servicehttp"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func subscription(f func()) consumer.HandlerOption {
	return consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		f()
		return nil
	}))
}

func probe(service *consumer.Combined) (codes []int) {
	for _, path := range []string{"/livez", "/readyz", "/healthz"} {
		w := httptest.NewRecorder()
		servicehttp.Probes(service, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		codes = append(codes, w.Code)
	}
	return codes
}

func TestOutageFailsOnlyTheHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		service := consumer.Combine()
		service.Add(consumer.NewPush(cluster.Client(t), "G", subscription(func() {})))
		require.Equal(t, []int{200, 503, 503}, probe(service))
		cluster.Run(t, service)
		require.Equal(t, []int{200, 200, 200}, probe(service))
		cluster.Kill("broker-a")
		time.Sleep(10 * time.Minute)
		require.Equal(t, []int{200, 200, 503}, probe(service))
		cluster.Restart("broker-a")
		time.Sleep(time.Minute)
		require.Equal(t, []int{200, 200, 200}, probe(service))
	})
}

// brokenPart is a part that cannot start.
type brokenPart struct{ err error }

func (p brokenPart) Run(context.Context) error   { return p.err }
func (p brokenPart) Ready(context.Context) error { return p.err }

func TestHealthHasNoSecretsOfURLs(t *testing.T) {
	service := consumer.Combine(brokenPart{errors.New("cannot open postgres://shop:SECRET@db/shop")})
	require.ErrorContains(t, service.Run(t.Context()), "SECRET")
	w := httptest.NewRecorder()
	servicehttp.Probes(service, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/healthz", nil))
	require.Contains(t, w.Body.String(), "postgres://***@db/shop")
	require.NotContains(t, w.Body.String(), "SECRET")
}

func TestServerStopsBeforeWhatItFeeds(t *testing.T) {
	client := testbroker.New(t, testbroker.Topic("T", 1)).Client(t)
	p, err := producer.New(client)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	handled := make(chan struct{})
	draining := make(chan struct{})
	web := &http.Server{Addr: "127.0.0.1:0", Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		stop()
		<-draining
		_, err := p.Send(r.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
		assert.NoError(t, err)
		<-handled
	})}
	web.RegisterOnShutdown(func() { close(draining) })
	service := consumer.Combine()
	service.Add(consumer.NewPush(client, "G", subscription(func() { close(handled) })))
	server, err := servicehttp.NewServer(web, time.Minute)
	service.AddInput(server, err)
	ended := make(chan error)
	go func() { ended <- service.Run(ctx) }()
	require.NoError(t, service.Ready(ctx))

	response, err := http.Get("http://" + server.Addr())
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.NoError(t, <-ended)
}

func TestServerThatCannotListen(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	service := consumer.Combine()
	service.AddInput(servicehttp.NewServer(&http.Server{Addr: taken.Addr().String()}, time.Second))
	require.Equal(t, []int{200, 503, 503}, probe(service))
	require.ErrorContains(t, service.Run(t.Context()), "listen")
	require.Equal(t, []int{503, 503, 503}, probe(service))
}

func TestErrorsOfAllConstructorsComeTogether(t *testing.T) {
	service := consumer.Combine()
	service.Add(consumer.NewPush(testbroker.New(t).Client(t), "a.b"))
	service.AddInput(servicehttp.NewServer(&http.Server{Addr: "8080"}, time.Second))
	require.ErrorContains(t, service.Err(), `"a.b"`)
	require.ErrorContains(t, service.Run(t.Context()), "8080")
}
