package consumer

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gorocketmq/rocketmq"
)

// Typed is like [Each], but decodes the body from JSON into a new value first. Its counterpart is
// producer.Producer.SendValue.
//
// A message that cannot be decoded goes to the dead-letter topic at once, because a retry would not help.
// There, [rocketmq.MessageView.DecodeFailure] returns the reason. With [Broadcast] there is no such topic,
// and the message is dropped.
func Typed[T any](f func(ctx context.Context, v *T, m *rocketmq.MessageView) error) Handler {
	return TypedWith(json.Unmarshal, f)
}

// TypedWith is like [Typed] for another format. unmarshal is a function such as xml.Unmarshal, and gets a *T.
// All its errors are final. For a format that can fail temporarily, for example because it needs a schema
// registry, use [Each] and [Undecodable].
func TypedWith[T any](unmarshal func(body []byte, v any) error, f func(ctx context.Context, v *T, m *rocketmq.MessageView) error) Handler {
	if unmarshal == nil || f == nil {
		return nil // reported by Subscribe
	}
	return Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		v := new(T)
		if err := unmarshal(m.Body, v); err != nil {
			return Undecodable(fmt.Errorf("cannot decode the body into %T: %w", v, err))
		}
		return f(ctx, v, m)
	})
}
