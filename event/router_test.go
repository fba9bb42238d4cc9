package event_test

import (
	"context"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"encoding/xml"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type payment struct{ Order string }

func orderOf(p *payment) string { return p.Order }

var (
	paid     = event.Type[payment]{Topic: "T", Tag: "paid", ShardingKey: orderOf}
	refunded = event.Type[payment]{Topic: "T", Tag: "refunded", ShardingKey: orderOf, Marshal: xml.Marshal, Unmarshal: xml.Unmarshal}
)

func accept(context.Context, *payment, *rocketmq.MessageView) error { return nil }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestMistakesNameTheEvent(t *testing.T) {
	client := testbroker.New(t).Client(t)
	for want, router := range map[string]event.Router{
		`event "paid" of topic "T": it has two routes`:            {paid.Handle(accept), paid.Ignore()},
		`event "paid" of topic "T": its function or inbox is nil`: {paid.HandleOnce[any](nil, nil)},
		`event "x" of topic "U": the router is for topic "T"`:     {paid.Ignore(), event.Type[int]{Topic: "U", Tag: "x"}.Ignore()},
		`event "" of topic "T": it needs a Tag`:                   {event.Type[int]{Topic: "T"}.Ignore()},
		"no broker stores":                                        {event.Type[int]{Topic: "T", Tag: "a\x02"}.Ignore()},
		"it needs Unmarshal":                                      {event.Type[int]{Topic: "T", Tag: "x", Marshal: xml.Marshal}.Ignore()},
		"OneTransaction needs a route with an inbox":              {paid.Handle(accept), event.OneTransaction()},
		"a batch needs the type":                                  {event.Batch(acceptAll)},
		"a batch is for one topic":                                {event.Batch(acceptAll, paid, event.Type[payment]{Topic: "U", Tag: "x"})},
		`event "refunded" of topic "T": it has two routes`:        {refunded.Ignore(), event.Batch(acceptAll, paid, refunded)},
		"at least one event":                                      {event.IgnoreOthers()},
	} {
		_, err := consumer.NewPush(client, "G", router.Subscribe())
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, want)
	}
}

func TestMessageIsPlain(t *testing.T) {
	require.Equal(t, &rocketmq.Message{Topic: "T", Tag: "paid", ShardingKey: "1", Body: []byte(`{"Order":"1"}`)}, must(paid.Message(&payment{"1"})))
	for _, v := range []*payment{nil, {}} {
		_, err := paid.Message(v)
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	}
}

func TestTextThatIsNotUTF8IsNotSent(t *testing.T) {
	note := event.Type[map[string]any]{Topic: "T", Tag: "note"}
	p := must(producer.New(testbroker.New(t, testbroker.Topic("T", 1)).Client(t)))
	for _, v := range []map[string]any{{"city": "\xba\xbc\xd6\xdd"}, {"\xe6\x9d": 1}, {"raw": json.RawMessage("\"\xff\"")}} {
		_, asEvent := note.Message(&v)
		_, asValue := p.SendValue(t.Context(), &rocketmq.Message{Topic: "T"}, v)
		for _, err := range []error{asEvent, asValue} {
			require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
			require.ErrorContains(t, err, "invalid UTF-8")
		}
	}
	valid := map[string]any{"text": "<\u676d\ufffd>", "bytes": []byte{0xff}, "none": []int(nil), "wait": time.Second}
	require.Equal(t, must(json.Marshal(valid)), must(note.Message(&valid)).Body)
}

func TestUnmarshalAloneReadsJSON(t *testing.T) {
	strict := paid
	strict.Unmarshal = func(body []byte, v any) error { return jsonv2.Unmarshal(body, v, jsonv2.RejectUnknownMembers(true)) }
	m := must(strict.Message(&payment{"1"}))
	require.Equal(t, &payment{"1"}, must(strict.Decode(&rocketmq.MessageView{Tag: m.Tag, Body: m.Body})))
	_, err := strict.Decode(&rocketmq.MessageView{Tag: m.Tag, Body: []byte(`{"OrderID":"1"}`)})
	require.ErrorContains(t, err, "OrderID")
}

func TestSendEndsWithItsContext(t *testing.T) {
	p := must(producer.New(testbroker.New(t, testbroker.Topic("T", 1)).Client(t)))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := paid.Send(ctx, p, &payment{"1"})
	require.ErrorIs(t, err, context.Canceled)
}

func TestFilterAndUndecodableBody(t *testing.T) {
	_, filter, h := event.Router{refunded.Handle(accept), paid.Handle(accept), event.IgnoreOthers()}.Subscription()
	require.Equal(t, "paid || refunded", filter.String())
	outcome, _ := consumer.OutcomeOf(h.Handle(t.Context(), []*rocketmq.MessageView{{Tag: "paid", Body: []byte("null")}}))
	require.Equal(t, rocketmq.ConsumeDeadLetter, outcome)
}

func TestDeploymentThatAddsAnEvent(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
			tags := make(chan string, 10)
			note := func(_ context.Context, _ *payment, m *rocketmq.MessageView) error {
				tags <- m.Tag
				return nil
			}
			deploy := func(routes ...event.Route) *rocketmq.Client {
				client := cluster.Client(t)
				subscription := event.Router(routes).Subscribe(consumer.Batch(8))
				if ordered {
					cluster.Run(t, must(consumer.NewOrdered(client, "G", subscription)))
				} else {
					cluster.Run(t, must(consumer.NewPush(client, "G", subscription)))
				}
				return client
			}
			p := must(producer.New(cluster.Client(t)))
			for _, e := range []event.Type[payment]{paid, refunded, paid} {
				must(e.Send(t.Context(), p, &payment{"1"}))
			}
			old := deploy(paid.Handle(note))
			time.Sleep(10 * time.Minute)
			deploy(paid.Handle(note), refunded.Handle(note))
			require.NoError(t, old.Close(t.Context()))
			time.Sleep(10 * time.Minute)

			require.Len(t, tags, 3)
			want := map[bool][]string{false: {"paid", "paid", "refunded"}, true: {"paid", "refunded", "paid"}}
			require.Equal(t, want[ordered], []string{<-tags, <-tags, <-tags})
		})
	}
}

// BenchmarkRouter reports the rate of a router with ten events as a share of the rate of Typed. They take turns, so that both
// meet the same noise.
func BenchmarkRouter(b *testing.B) {
	var router event.Router
	var msgs []*rocketmq.MessageView
	for i := range 10 {
		e := event.Type[payment]{Topic: "T", Tag: fmt.Sprint("event-", i)}
		router = append(router, e.Handle(accept))
		msgs = append(msgs, &rocketmq.MessageView{Tag: e.Tag, Body: []byte(`{"order":"1001","cents":4200,"currency":"EUR"}`)})
	}
	_, _, routed := router.Subscription()
	ctx := b.Context()
	var took [2]time.Duration
	for b.Loop() {
		for k, h := range []consumer.Handler{consumer.Typed(accept), routed} {
			began := time.Now()
			for i := range 1000 {
				if err := h.Handle(ctx, msgs[i%10:][:1]); err != nil {
					b.Fatal(err)
				}
			}
			took[k] += time.Since(began)
		}
	}
	b.ReportMetric(float64(took[0])/float64(took[1]), "router/Typed")
}
