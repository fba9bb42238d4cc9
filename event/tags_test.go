package event_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// oddTags are stored by brokers, but no subscription can name them.
var oddTags = []string{"*", "paid||refunded", "paid || refunded", "||", "a|b", " paid", "paid ", " ", "paid\u3000", "paid\x1f", "a\x01b", "|no tag|"}

func TestRouteTakesAnyStoredTag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Apache("5.3.3"), testbroker.Topic("T", 1))
		client := cluster.Client(t)
		var export []byte
		for _, tag := range append([]string{"paid", "refunded", ""}, oddTags...) {
			export = fmt.Appendf(export, "%s\n", must(json.Marshal(map[string]string{"tag": tag, "body": "{}"})))
		}
		file := filepath.Join(t.TempDir(), "export.jsonl")
		require.NoError(t, os.WriteFile(file, export, 0o600))
		cluster.Load("T", file)

		for i, tag := range oddTags {
			got := make(chan string, 20)
			note := func(_ context.Context, _ *payment, m *rocketmq.MessageView) error {
				got <- m.Tag
				return nil
			}
			router := event.Router{paid.Handle(note), event.Type[payment]{Topic: "T", Tag: tag}.Handle(note), event.IgnoreOthers()}
			cluster.Run(t, must(consumer.NewOrdered(client, fmt.Sprint("G", i), router.Subscribe())))
			require.NoError(t, cluster.WaitIdle(t.Context()))
			require.Len(t, got, 2, "%q", tag)
			require.Equal(t, []string{"paid", tag}, []string{<-got, <-got})
		}
	})
}

func TestAnyStoredTagCanBeIgnoredButNotSent(t *testing.T) {
	for _, tag := range oddTags {
		odd := event.Type[payment]{Topic: "T", Tag: tag}
		msgs := []*rocketmq.MessageView{{Tag: tag, Body: []byte("{}")}}
		_, _, h := event.Router{paid.Handle(accept), odd.Ignore()}.Subscription()
		require.NoError(t, h.Handle(t.Context(), msgs), "%q", tag)
		require.ErrorContains(t, h.Handle(t.Context(), []*rocketmq.MessageView{{Tag: "refunded"}}), "no route", "%q is no pattern", tag)

		_, filter, _ := event.Router{paid.Handle(accept), odd.Ignore(), event.IgnoreOthers()}.Subscription()
		require.Equal(t, "paid", filter.String())

		must(odd.Decode(msgs[0]))
		_, err := odd.Message(&payment{})
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	}
}
