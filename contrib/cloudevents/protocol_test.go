package cermq_test

import (
	"context"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cloudevents/sdk-go/v2/binding"
	bindingtest "github.com/cloudevents/sdk-go/v2/binding/test"
	"github.com/cloudevents/sdk-go/v2/client"
	clienttest "github.com/cloudevents/sdk-go/v2/client/test"
	cecontext "github.com/cloudevents/sdk-go/v2/context"
	"github.com/cloudevents/sdk-go/v2/event"
	"github.com/cloudevents/sdk-go/v2/protocol"
	protocoltest "github.com/cloudevents/sdk-go/v2/protocol/test"
	"github.com/cloudevents/sdk-go/v2/test"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	cermq "github.com/gorocketmq/rocketmq/contrib/cloudevents"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, goleak.IgnoreCurrent()) }

type fixture struct {
	*cermq.Sender
	*cermq.Receiver
	cluster  *testbroker.Cluster
	producer *producer.Producer
}

// run runs a subtest in virtual time, with topic T and group G.
func run(t *testing.T, name string, body func(*testing.T, fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
			c := cluster.Client(t)
			p, err := producer.New(c)
			require.NoError(t, err)
			r, err := cermq.NewReceiver(c, "G", "T", consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(2))
			require.NoError(t, err)
			body(t, fixture{cermq.NewSender(p, "T"), r, cluster, p})
		})
	})
}

func (f fixture) receiveFor(t *testing.T, d time.Duration, fn any, opts ...client.Option) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	c, err := client.New(f, opts...)
	require.NoError(t, err)
	require.NoError(t, c.StartReceiver(ctx, fn))
}

func TestProtocolConformance(t *testing.T) {
	test.EachEvent(t, test.Events(), func(t *testing.T, e event.Event) {
		want := test.ConvertEventExtensionsToString(t, e)
		for name, in := range map[string]binding.Message{
			"event":      binding.ToMessage(&e),
			"binary":     bindingtest.MustCreateMockBinaryMessage(e),
			"structured": bindingtest.MustCreateMockStructuredMessage(t, e),
		} {
			run(t, name, func(t *testing.T, f fixture) {
				go func() { assert.NoError(t, f.OpenInbound(t.Context())) }()
				protocoltest.SendReceive(t, t.Context(), in, f, f, func(out binding.Message) {
					test.AssertEventEquals(t, want, test.ConvertEventExtensionsToString(t, test.MustToEvent(t, t.Context(), out)))
				})
				contentType := f.cluster.Messages("T")[0].Properties.Get("CE_contenttype")
				require.Equal(t, name == "structured", contentType == event.ApplicationCloudEventsJSON)
			})
		}
	})
}

func TestClientConformance(t *testing.T) {
	test.EachEvent(t, test.Events(), func(t *testing.T, e event.Event) {
		e = test.ConvertEventExtensionsToString(t, e)
		for name, mode := range map[string]client.Option{"binary": client.WithForceBinary(), "structured": client.WithForceStructured()} {
			run(t, name, func(t *testing.T, f fixture) {
				clienttest.SendReceive(t, func() any { return f }, e, func(got event.Event) { test.AssertEventEquals(t, e, got) }, mode)
			})
		}
	})
}

func TestResults(t *testing.T) {
	for name, tc := range map[string]struct {
		result      func() error
		calls, dead int
	}{
		"nil":         {func() error { return nil }, 1, 0},
		"ACK":         {func() error { return protocol.ResultACK }, 1, 0},
		"NACK":        {func() error { return protocol.ResultNACK }, 2, 1},
		"panic":       {func() error { panic("bug") }, 2, 1},
		"retry later": {func() error { return consumer.RetryAfter(time.Hour, nil) }, 1, 0},
		"dead letter": {func() error { return consumer.DeadLetter(nil) }, 1, 1},
	} {
		run(t, name, func(t *testing.T, f fixture) {
			require.NoError(t, f.Send(t.Context(), test.MinMessage()))
			var calls atomic.Int32
			f.receiveFor(t, time.Minute, func(ctx context.Context, e event.Event) error {
				assert.EqualValues(t, calls.Add(1), cermq.MessageFrom(ctx).Attempt)
				assert.Empty(t, e.Extensions())
				return tc.result()
			})
			require.EqualValues(t, tc.calls, calls.Load())
			require.Len(t, f.cluster.DeadLetters("G"), tc.dead)
		})
	}
}

func TestMalformedEvents(t *testing.T) {
	for name, properties := range map[string]map[string]string{
		"no event": nil,
		"version":  {"CE_specversion": "9"},
		"no id":    {"CE_specversion": "1.0", "CE_source": "/s", "CE_type": "t"},
		"time":     {"CE_specversion": "1.0", "CE_source": "/s", "CE_type": "t", "CE_id": "1", "CE_time": "noon"},
		"JSON":     {"CE_contenttype": event.ApplicationCloudEventsJSON},
		"batch":    {"CE_contenttype": event.ApplicationCloudEventsBatchJSON},
		"format":   {"CE_contenttype": "application/cloudevents+avro"},
	} {
		run(t, name, func(t *testing.T, f fixture) {
			_, err := f.producer.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("{"), Properties: properties})
			require.NoError(t, err)
			f.receiveFor(t, time.Second, func() { t.Error("the event was delivered") })
			require.Len(t, f.cluster.DeadLetters("G"), 1)
			require.Contains(t, f.cluster.DeadLetters("G")[0].DecodeFailure(), "malformed event")
		})
	}
}

func TestLifecycle(t *testing.T) {
	run(t, "shutdown drains waiting events", func(t *testing.T, f fixture) {
		for range 10 {
			require.NoError(t, f.Send(t.Context(), test.FullMessage()))
		}
		f.receiveFor(t, time.Second/2, func() { time.Sleep(time.Second) }, client.WithBlockingCallback(), client.WithPollGoroutines(1))
		require.Zero(t, f.cluster.Lag("G", "T"))
		require.Zero(t, f.cluster.Delayed())
		require.ErrorContains(t, f.OpenInbound(t.Context()), "only once")
	})
	run(t, "Ready and Health", func(t *testing.T, f fixture) {
		go func() { assert.NoError(t, f.OpenInbound(t.Context())) }()
		require.NoError(t, f.Ready(t.Context()))
		require.NotEmpty(t, f.Health().Queues)
	})
	run(t, "Receive ends with its context", func(t *testing.T, f fixture) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := f.Receive(ctx)
		require.Equal(t, io.EOF, err)
	})
	run(t, "a failed send finishes the message", func(t *testing.T, f fixture) {
		var finished error
		err := f.Send(cecontext.WithTopic(t.Context(), "missing"), binding.WithFinish(test.MinMessage(), func(err error) { finished = err }))
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		require.ErrorIs(t, finished, rocketmq.ErrTopicNotFound)
	})
}

func TestResultCountsAfterTheContextHasEnded(t *testing.T) {
	run(t, "handler timeout", func(t *testing.T, f fixture) {
		var err error
		f.Receiver, err = cermq.NewReceiver(f.cluster.Client(t), "G", "T", consumer.StartFrom(rocketmq.Earliest()),
			consumer.WithHandlerTimeout(time.Second), consumer.WithMaxAttempts(1))
		require.NoError(t, err)
		require.NoError(t, f.Send(t.Context(), test.MinMessage()))
		f.receiveFor(t, time.Minute, func(ctx context.Context) {
			<-ctx.Done()
			synctest.Wait()
		})
		require.Zero(t, f.cluster.Lag("G", "T"))
		require.Empty(t, f.cluster.DeadLetters("G"))
	})
}

func TestReadmeShowsTheExample(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	example, err := os.ReadFile("example_test.go")
	require.NoError(t, err)
	require.Contains(t, string(readme), strings.NewReplacer("cermq_test", "main", "Example", "main").Replace(string(example)))
}
