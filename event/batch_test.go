package event_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
)

func acceptAll(context.Context, []event.Event[payment]) error { return nil }

func letter(tag string) event.Type[string] { return event.Type[string]{Topic: "T", Tag: tag} }

// letters returns a message for each word. Its first letter is the tag, and a word with "!" cannot be decoded.
func letters(words string) (msgs []*rocketmq.MessageView) {
	for i, word := range strings.Fields(words) {
		body := fmt.Sprintf("%q", word)
		if strings.Contains(word, "!") {
			body = "{"
		}
		msgs = append(msgs, &rocketmq.MessageView{ID: word, Offset: int64(i), Tag: word[:1], Body: []byte(body)})
	}
	return msgs
}

func outcomes(err error, n int) string {
	var all []string
	for i := range n {
		outcome, _ := consumer.OutcomeOf(consumer.ErrorOf(err, i))
		all = append(all, outcome.String())
	}
	return strings.Join(all, " ")
}

func TestRouterDividesABatch(t *testing.T) {
	for _, c := range []struct {
		ordered               bool
		words, calls, results string
	}{
		{false, "a1 s1 b1 i1 a2", "[a1 b1 a2] s1", "done done done done done"},
		{true, "a1 i1 b1 s1 a2", "[a1 b1] s1 [a2]", "done done done done done"},
		{true, "a1 s-fails a2", "[a1] s-fails", "done retry untried"},
		{true, "s1 a1 a-fails a2 s2", "s1 [a1 a-fails a2]", "done done retry untried untried"},
		{true, "a1 i1 a2 a-fails i2", "[a1 a2 a-fails]", "done done done retry untried"},
		{true, "a1 a-stops s1", "[a1 a-stops]", "done untried untried"},
		{true, "s1 a1 a-panics s2", "s1 [a1 a-panics]", "done retry retry untried"},
		{true, "a1 a! a2", "[a1]", "done dead-letter untried"},
		{false, "a1 a! a2", "[a1 a2]", "done dead-letter done"},
		{false, "a! a1 a-fails", "[a1 a-fails]", "dead-letter done retry"},
		{false, "s1 x1 s2", "s1", "done retry untried"},
	} {
		var calls []string
		result := func(word string) error {
			if strings.HasSuffix(word, "panics") {
				panic(word)
			}
			if strings.HasSuffix(word, "fails") {
				return errors.New(word)
			}
			return nil
		}
		_, _, h := event.Router{
			letter("i").Ignore(),
			letter("s").Handle(func(_ context.Context, word *string, _ *rocketmq.MessageView) error {
				calls = append(calls, *word)
				return result(*word)
			}),
			event.Batch(func(_ context.Context, events []event.Event[string]) error {
				var words []string
				for _, e := range events {
					words = append(words, *e.Value)
				}
				calls = append(calls, fmt.Sprint(words))
				for i, word := range words {
					if err := result(word); err != nil || word == "a-stops" {
						return consumer.Acked(i, err)
					}
				}
				return nil
			}, letter("a"), letter("b")),
		}.Subscription()
		msgs := letters(c.words)
		err := h.Handle(consumer.Info{Ordered: c.ordered}.NewContext(t.Context()), msgs)
		require.Equal(t, c.calls, strings.Join(calls, " "), c.words)
		require.Equal(t, c.results, outcomes(err, len(msgs)), c.words)
	}
}

func TestEachEventHasItsContext(t *testing.T) {
	type idKey struct{}
	checked := 0
	check := func(ctx context.Context, m *rocketmq.MessageView) {
		require.Equal(t, m.ID, ctx.Value(idKey{}))
		checked++
	}
	_, _, h := event.Router{
		letter("r").Route(consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
			check(ctx, msgs[0])
			return nil
		})),
		event.Batch(func(_ context.Context, events []event.Event[string]) error {
			for _, e := range events {
				check(e.Context, e.Message)
			}
			return nil
		}, letter("a")),
	}.Subscription()
	h = consumer.PerMessage(func(ctx context.Context, m *rocketmq.MessageView, next func(context.Context) error) error {
		return next(context.WithValue(ctx, idKey{}, m.ID))
	})(h)
	require.NoError(t, h.Handle(t.Context(), letters("a1 r1 a2 r2")))
	require.Equal(t, 4, checked)
}

func TestEventWithoutATag(t *testing.T) {
	untagged := event.Type[payment]{Topic: "T", Tag: event.NoTag}
	m := must(untagged.Message(&payment{"1"}))
	require.Empty(t, m.Tag)
	view := &rocketmq.MessageView{Body: m.Body}

	_, _, h := event.Router{paid.Handle(accept)}.Subscription()
	require.ErrorContains(t, h.Handle(t.Context(), []*rocketmq.MessageView{view}), "event.NoTag")

	var got []string
	_, filter, h := event.Router{event.IgnoreOthers(), untagged.Handle(func(_ context.Context, p *payment, _ *rocketmq.MessageView) error {
		got = append(got, p.Order)
		return nil
	})}.Subscription()
	require.Equal(t, "*", filter.String())
	require.NoError(t, h.Handle(t.Context(), []*rocketmq.MessageView{{Tag: "other"}, view}))
	require.Equal(t, []string{"1"}, got)
}

func TestDecodeIsTheCounterpartOfMessage(t *testing.T) {
	for _, e := range []event.Type[payment]{paid, refunded} {
		m := must(e.Message(&payment{"1"}))
		require.Equal(t, &payment{"1"}, must(e.Decode(&rocketmq.MessageView{Tag: m.Tag, Body: m.Body})))
		_, err := e.Decode(&rocketmq.MessageView{Tag: "other", Body: m.Body})
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
		_, err = e.Decode(&rocketmq.MessageView{Tag: m.Tag, Body: []byte("null")})
		require.Equal(t, "dead-letter", outcomes(err, 1))
	}
}

func TestRoutesAreComparable(t *testing.T) {
	require.True(t, map[event.Route]bool{event.IgnoreOthers(): true}[event.IgnoreOthers()])
}
