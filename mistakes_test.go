package rocketmq_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func sendTo(t *testing.T, topic string, opts ...rocketmq.Option) error {
	cl, err := rocketmq.NewClient(opts...)
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close(t.Context())) }()
	p, err := producer.New(cl)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: []byte("m")})
	require.Error(t, err)
	return err
}

// What beginners get wrong is told with what to do about it.
func TestErrorsSayWhatToDo(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1))
	quiet := rocketmq.WithLogger(slog.New(slog.DiscardHandler))
	err := sendTo(t, "typo", rocketmq.WithNameServers(b.NameServers()...), quiet)
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	require.ErrorContains(t, err, "create the topic with")

	err = sendTo(t, "T", rocketmq.WithNameServers(b.Addr(b.Brokers()[0])), quiet)
	require.ErrorContains(t, err, "this seems to be the address of a broker; name servers listen on port 9876")
}

// A broker does not pass for a name server.
func TestPingOfABroker(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1))
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(b.Addr(b.Brokers()[0])), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close(t.Context())) }()
	const hint = "this seems to be the address of a broker; name servers listen on port 9876"
	err = cl.Ping(t.Context())
	require.ErrorIs(t, err, rocketmq.ErrNameServer)
	require.ErrorContains(t, err, hint)
	require.ErrorContains(t, admin.New(cl).CreateTopic(t.Context(), admin.TopicConfig{Name: "new"}), hint)
	_, err = admin.New(cl).Resend(t.Context(), "G")
	require.ErrorContains(t, err, hint)
	c, err := consumer.NewPush(cl, "G", handleT)
	require.NoError(t, err)
	require.ErrorContains(t, c.Run(t.Context()), hint)
}

var handleT = consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil }))

// WithTLS(nil) encrypts, and verifies the certificate.
func TestTLSWithoutConfiguration(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.TLS())
	err := sendTo(t, "T", rocketmq.WithNameServers(b.NameServers()...), rocketmq.WithTLS(nil), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	require.ErrorContains(t, err, "certificate", "the system does not trust that of the test")
}

// A service that starts while the only broker restarts is not told that its topic is missing.
func TestStartWhileTheBrokerRestarts(t *testing.T) {
	slow.Test(t)
	b := testbroker.New(t, testbroker.Topic("T", 1))
	b.Kill("broker-a")
	cl, err := rocketmq.NewClient(append(b.ClientOptions(), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))...)
	require.NoError(t, err)
	defer func() { _ = cl.Close(t.Context()) }()
	// Another client waits until the name server has noticed, because it may learn the old route meanwhile.
	watcher := admin.New(b.Client(t))
	require.Eventually(t, func() bool {
		err := watcher.CreateTopic(t.Context(), admin.TopicConfig{Name: "T"})
		return strings.Contains(err.Error(), "no broker is registered")
	}, 10*time.Second, time.Millisecond)
	impatient, err := producer.New(cl, producer.WithTimeout(time.Second))
	require.NoError(t, err)
	_, err = impatient.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
	_, resendErr := admin.New(cl).Resend(t.Context(), "G")
	for _, err := range []error{err, resendErr, admin.New(cl).CreateTopic(t.Context(), admin.TopicConfig{Name: "T"})} {
		require.ErrorIs(t, err, rocketmq.ErrUnavailable)
		require.NotErrorIs(t, err, rocketmq.ErrTopicNotFound)
		require.ErrorContains(t, err, "no broker is registered with the name servers")
		require.True(t, rocketmq.IsRetryable(err), err)
	}

	p, err := producer.New(cl, producer.WithTimeout(20*time.Second), producer.WithAttemptTimeout(time.Second))
	require.NoError(t, err)
	got := make(chan string, 1)
	c, err := consumer.NewPush(cl, "G", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			got <- string(m.Body)
			return nil
		})))
	require.NoError(t, err)
	ended, sent := make(chan error, 1), make(chan error, 1)
	go func() { ended <- c.Run(t.Context()) }()
	go func() {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
		sent <- err
	}()
	b.Restart("broker-a")
	require.NoError(t, <-sent)
	require.Equal(t, "m", <-got)
	require.NoError(t, c.Close(t.Context()))
	require.NoError(t, <-ended)
}

func TestTLSMismatchNamesTheOption(t *testing.T) {
	quiet := rocketmq.WithLogger(slog.New(slog.DiscardHandler))
	secure := rocketmq.WithNameServers(testbroker.New(t, testbroker.TLS()).NameServers()...)
	require.ErrorContains(t, sendTo(t, "T", secure, quiet), "if the server requires TLS, use rocketmq.WithTLS")
}

func TestDurationsWithoutAUnit(t *testing.T) {
	for name, option := range map[string]rocketmq.Option{
		"WithHeartbeat":      rocketmq.WithHeartbeat(30),
		"WithRouteRefresh":   rocketmq.WithRouteRefresh(30),
		"WithRequestTimeout": rocketmq.WithRequestTimeout(30),
	} {
		_, err := rocketmq.NewClient(rocketmq.WithNameServers("ns"), option)
		require.ErrorContains(t, err, "30ns: did you mean 30*time.Second?", name)
	}
}

func TestSendErrorNamesAnAddressOnce(t *testing.T) {
	const addr = "127.0.0.1:10911"
	dial := &remoting.ConnError{Addr: addr, Op: "dial", Err: errors.New("connection refused")}
	text := (&rocketmq.SendError{Topic: "T", Cause: dial, Attempts: []rocketmq.Attempt{{Addr: addr, Err: dial}}}).Error()
	require.Equal(t, 1, strings.Count(text, addr), text)
}
