package consumer_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// errWithSecrets has a password that is longer than any stored text, so it is only recognized before the text is shortened.
var errWithSecrets = errors.New(`Get "https://pay.example/charge?access_token=SECRET": no https://` + strings.Repeat("SECRET", 200) + "@db/shop")

func requireRedacted(t *testing.T, text string) {
	t.Helper()
	require.NotContains(t, text, "SECRET")
	require.Contains(t, text, "https://pay.example/charge?***")
	require.Contains(t, text, "https://***@db/shop")
}

func TestDeadLettersAndTracesHaveNoSecretsOfURLs(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error":       func() error { return errWithSecrets },
		"undecodable": func() error { return consumer.Undecodable(errWithSecrets) },
		"panic":       func() error { panic(errWithSecrets) },
	} {
		for kind, newConsumer := range handlerKinds {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Topic("traces", 1))
					sendKeyed(t, b, 1, modulo(1))
					handle := func(context.Context, *rocketmq.MessageView) error { return fail() }
					b.Run(t, newConsumer(t, b.Client(t, rocketmq.WithTrace("traces")), handle, consumer.WithMaxAttempts(1)))
					time.Sleep(time.Minute)

					require.Len(t, b.DeadLetters("G"), 1)
					requireRedacted(t, b.DeadLetters("G")[0].DeadLetterReason())
					var traces []byte
					for _, m := range b.Messages("traces") {
						traces = append(traces, m.Body...)
					}
					require.NotContains(t, string(traces), "SECRET")
					if name != "panic" { // Traces have no text for a panic.
						requireRedacted(t, string(traces))
					}
				})
			})
		}
	}
}

func TestResponsesToOperatorsHaveNoSecretsOfURLs(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error":     func() error { return errWithSecrets },
		"postponed": func() error { return consumer.Postpone(time.Minute, errWithSecrets) },
		"panic":     func() error { panic(errWithSecrets) },
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 1, modulo(1))
				b.Run(t, newOrdered(t, b.Client(t), subscribeT(func(context.Context, *rocketmq.MessageView) error { return fail() })))
				time.Sleep(5 * time.Second)

				info, err := askMember(t, b, wire.ReqGetConsumerRunningInfo, map[string]string{})
				require.NoError(t, err)
				requireRedacted(t, string(info))
				result, err := askMember(t, b, wire.ReqConsumeMessageDirectly, map[string]string{"msgId": b.Messages("T")[0].OffsetID})
				require.NoError(t, err)
				requireRedacted(t, string(result))
			})
		})
	}
}

// A member that cannot carry out a request responds with its error.
func TestRefusalHasNoSecretsOfURLs(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		start(t, newPush(t, b.client(), subscribeT(func(context.Context, *rocketmq.MessageView) error { return nil })))
		record := wire.AppendRecord(nil, &wire.Record{Topic: []byte("https://h?SECRET"), Body: []byte("m")})
		f, err := b.member().Call(t.Context(), &wire.Command{
			Code: wire.ReqConsumeMessageDirectly, Ext: &wire.ConsumeDirectlyRequest{Group: "G", BrokerName: "b"}, Body: record,
		})
		require.NoError(t, err)
		require.Contains(t, string(f.Remark), `"https://h?***"`)
	})
}
