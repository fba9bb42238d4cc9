package rocketmq_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// captureDefault makes slog.Default write to the log it returns.
func captureDefault(t *testing.T) *logtest.Log {
	log, before := &logtest.Log{}, slog.Default()
	slog.SetDefault(log.Logger(slog.LevelDebug))
	t.Cleanup(func() { slog.SetDefault(before) })
	return log
}

// openClient returns a client that logs where clients do by default.
func openClient(t *testing.T, b *testbroker.Cluster, opts ...rocketmq.Option) *rocketmq.Client {
	cl, err := rocketmq.NewClient(append([]rocketmq.Option{rocketmq.WithNameServers(b.NameServers()...)}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = cl.Close(context.Background()) })
	return cl
}

func send(t *testing.T, cl *rocketmq.Client, n int) {
	p, err := producer.New(cl)
	require.NoError(t, err)
	for range n {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
		require.NoError(t, err)
	}
	require.NoError(t, p.Close(t.Context()))
}

// A client without a logger of its own reports handlers that fail or panic.
func TestFailuresAreLoggedByDefault(t *testing.T) {
	log := captureDefault(t)
	b := testbroker.New(t, testbroker.Topic("T", 1))
	silent := rocketmq.WithLogger(slog.New(slog.DiscardHandler))
	for name, tt := range map[string]struct {
		opts []rocketmq.Option
		want string
		fail func() error
	}{
		"error":   {nil, "out of boxes", func() error { return errors.New("out of boxes") }},
		"panic":   {nil, "out of glue", func() error { panic("out of glue") }},
		"silence": {[]rocketmq.Option{silent}, "", func() error { return errors.New("out of words") }},
	} {
		t.Run(name, func(t *testing.T) {
			cl := openClient(t, b, tt.opts...)
			send(t, cl, 1)
			called := make(chan struct{}, 100)
			c, err := consumer.NewPush(cl, "g-"+name, consumer.StartFrom(rocketmq.Earliest()),
				consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
					called <- struct{}{}
					return tt.fail()
				})))
			require.NoError(t, err)
			ended := make(chan error, 1)
			go func() { ended <- c.Run(t.Context()) }()
			<-called
			require.NoError(t, c.Close(t.Context()))
			require.NoError(t, <-ended)
			require.Contains(t, log.String(), tt.want)
			require.NotContains(t, log.String(), "out of words")
			require.NotContains(t, log.String(), "level=INFO")
			require.NotContains(t, log.String(), "level=DEBUG")
		})
	}
}
