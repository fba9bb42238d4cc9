package consumer_test

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type invoice struct{ Cents int }

type invoices struct {
	*testbroker.Cluster
	*producer.Producer
	t   *testing.T
	got chan invoice
}

func newInvoices(t *testing.T, opts ...producer.Option) *invoices {
	c := testbroker.New(t, testbroker.Topic("invoices", 1))
	p, err := producer.New(c.Client(t), opts...)
	require.NoError(t, err)
	return &invoices{c, p, t, make(chan invoice, 10)}
}

func (s *invoices) add(values ...any) {
	m := &rocketmq.Message{Topic: "invoices", Keys: []string{"k"}}
	for _, v := range values {
		_, err := s.SendValue(s.t.Context(), m, v)
		require.NoError(s.t, err)
	}
}

func (s *invoices) handle(_ context.Context, v *invoice, _ *rocketmq.MessageView) error {
	s.got <- *v
	return nil
}

// consume returns the dead letters when all messages are done.
func (s *invoices) consume(ordered bool, h consumer.Handler) []*rocketmq.MessageView {
	sub, start := consumer.Subscribe("invoices", selector.All(), h, consumer.Batch(8)), consumer.StartFrom(rocketmq.Earliest())
	var c testbroker.Runner
	var err error
	if ordered {
		c, err = consumer.NewOrdered(s.Client(s.t), "billing", sub, start, consumer.WithMaxAttempts(1))
	} else {
		c, err = consumer.NewPush(s.Client(s.t), "billing", sub, start)
	}
	require.NoError(s.t, err)
	s.Run(s.t, c)
	require.NoError(s.t, s.WaitIdle(s.t.Context()))
	return s.DeadLetters("billing")
}

func TestTyped(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		s := newInvoices(t)
		s.add(invoice{1}, "oops", invoice{2})
		dead := s.consume(ordered, consumer.Typed(s.handle))
		require.Len(t, s.got, 2)
		require.ElementsMatch(t, []invoice{{1}, {2}}, []invoice{<-s.got, <-s.got})
		require.Len(t, dead, 1)
		require.Contains(t, dead[0].DecodeFailure(), "into *consumer_test.invoice: json: cannot unmarshal string")
		original := s.Messages("invoices")[1]
		require.Equal(t, original.ID, dead[0].ID)
		require.Equal(t, original.Message(), dead[0].Message())
	}
}

func TestNullIsNotAStruct(t *testing.T) {
	s := newInvoices(t)
	s.add((*invoice)(nil))
	dead := s.consume(false, consumer.Typed(s.handle))
	require.Empty(t, s.got)
	require.Len(t, dead, 1)
	require.Contains(t, dead[0].DecodeFailure(), "null")

	list := consumer.Typed(func(context.Context, *[]invoice, *rocketmq.MessageView) error { return nil })
	require.NoError(t, list.Handle(t.Context(), dead), "a nil slice is encoded as null")
}

func decodeTyped[T any](body string) (got T, err error) {
	h := consumer.Typed(func(_ context.Context, v *T, _ *rocketmq.MessageView) error {
		got = *v
		return nil
	})
	err = h.Handle(context.Background(), []*rocketmq.MessageView{{Body: []byte(body)}})
	return got, err
}

func TestBodyThatIsNotUTF8CannotBeDecoded(t *testing.T) {
	for name, body := range map[string]string{
		"GBK":                  "{\"id\":\"1001\",\"cents\":4200,\"city\":\"\xba\xbc\xd6\xdd\"}\n",
		"GBK with a backslash": "{\"city\":\"\xd5\x5c\"}",
		"Latin-1 in a name":    "{\"Geb\xfchr\":1}",
		"UTF-16":               "\xff\xfe{\x00}\x00",
	} {
		_, intoStruct := decodeTyped[struct{ City string }](body)
		_, intoMap := decodeTyped[map[string]any](body)
		_, intoRaw := decodeTyped[json.RawMessage](body)
		for _, err := range []error{intoStruct, intoMap, intoRaw} {
			require.ErrorContains(t, err, "not UTF-8", name)
			outcome, _ := consumer.OutcomeOf(err)
			require.Equal(t, rocketmq.ConsumeDeadLetter, outcome, name)
		}
	}
}

func TestUTF8IsDecodedLeniently(t *testing.T) {
	for body, want := range map[string]string{
		"{\"CITY\":\"\u676d\u5dde\"}": "\u676d\u5dde",
		"{\"city\":\"\ufffd\"}":       "\ufffd",
		`{"city":"cut \ud83d"}`:       "cut \ufffd",
		`{"city":"a","city":"b"}`:     "b",
		`{"town":"a"}`:                "",
	} {
		got, err := decodeTyped[struct{ City string }](body)
		require.NoError(t, err, body)
		require.Equal(t, want, got.City)
	}
}

// BenchmarkTyped reports the rate of Typed as a share of the rate with json.Unmarshal alone. They take turns, so that both
// meet the same noise.
func BenchmarkTyped(b *testing.B) {
	type order struct {
		ID, Note string
		Cents    int
	}
	accept := func(context.Context, *order, *rocketmq.MessageView) error { return nil }
	handlers := []consumer.Handler{consumer.TypedWith(json.Unmarshal, accept), consumer.Typed(accept)}
	for name, note := range map[string]string{"small": "\u676d\u5dde", "ASCII": strings.Repeat("text", 1000), "Chinese": strings.Repeat("\u676d\u5dde", 700)} {
		msgs := []*rocketmq.MessageView{{Body: []byte(`{"id":"1001","cents":4200,"note":"` + note + `"}`)}}
		b.Run(name, func(b *testing.B) {
			ctx := b.Context()
			var took [2]time.Duration
			for b.Loop() {
				for k, h := range handlers {
					began := time.Now()
					for range 100 {
						if err := h.Handle(ctx, msgs); err != nil {
							b.Fatal(err)
						}
					}
					took[k] += time.Since(began)
				}
			}
			b.ReportMetric(float64(took[0])/float64(took[1]), "Typed/Unmarshal")
		})
	}
}

func TestTypedWithAnotherFormat(t *testing.T) {
	s := newInvoices(t, producer.WithMarshal(xml.Marshal))
	s.add(invoice{7})
	require.Empty(t, s.consume(false, consumer.TypedWith(xml.Unmarshal, s.handle)))
	require.Equal(t, invoice{7}, <-s.got)
}

func TestDecodeFailureIsCleanedAndNotResent(t *testing.T) {
	s := newInvoices(t)
	s.add(invoice{})
	results := make(chan error, 1)
	results <- errors.New("\x02TAGS\x01forged\x02" + strings.Repeat("\u20ac", 40_000))
	close(results)
	dead := s.consume(false, consumer.TypedWith(func([]byte, any) error { return <-results }, s.handle))
	require.Empty(t, dead[0].Tag)
	require.Contains(t, dead[0].DecodeFailure(), "forged")
	require.True(t, utf8.ValidString(dead[0].DecodeFailure()))

	_, err := admin.New(s.Client(t)).Resend(t.Context(), "billing")
	require.NoError(t, err)
	<-s.got
	require.Empty(t, s.Messages("%RETRY%billing")[0].DecodeFailure())
}

func TestUndecodableMessageIsKeptIfItsCopyIsRefused(t *testing.T) {
	s := newInvoices(t)
	s.add("oops")
	s.On(testbroker.SendMessage).Reply(rocketmq.CodeNoPermission, "no")
	dead := s.consume(false, consumer.Typed(s.handle))
	require.Len(t, dead, 1)
	require.Empty(t, dead[0].DecodeFailure())
}

func TestUndecodableWithoutCause(t *testing.T) {
	require.EqualError(t, consumer.Undecodable(nil), "cannot decode the message")
}

func TestDecodeFailureOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("invoices", 1))
		p, err := producer.New(c.Client(t))
		require.NoError(t, err)
		s := &invoices{Cluster: c, Producer: p, t: t}
		s.add("oops")
		outage := c.On(testbroker.SendMessage, testbroker.SendBack).Reply(rocketmq.CodeSystemError, "down")
		time.AfterFunc(7*time.Second, outage.Remove)
		dead := s.consume(false, consumer.Typed(s.handle))
		require.Len(t, dead, 1)
		require.NotEmpty(t, dead[0].DecodeFailure())
	})
}

func TestSendValueRejects(t *testing.T) {
	s := newInvoices(t)
	for m, v := range map[*rocketmq.Message]any{nil: 1, {Topic: "invoices", Body: []byte("x")}: 1, {Topic: "invoices"}: s.got} {
		_, err := s.SendValue(t.Context(), m, v)
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	}
	require.Empty(t, s.Messages("invoices"))
}
