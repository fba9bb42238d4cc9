package consumer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/gorocketmq/rocketmq"
)

// Typed is like [Each], but decodes the body from JSON into a new value first. Its counterpart is
// producer.Producer.SendValue.
//
// A message that cannot be decoded goes to the dead-letter topic at once, because a retry would not help;
// see [RetryUndecodable].
// There, [rocketmq.MessageView.DecodeFailure] returns the reason. With [Broadcast] there is no such topic,
// and the message is dropped.
//
// If T is a struct, the body null cannot be decoded. Missing and unknown fields are not errors.
func Typed[T any](f func(ctx context.Context, v *T, m *rocketmq.MessageView) error) Handler {
	if reflect.TypeFor[T]().Kind() == reflect.Struct {
		return TypedWith(unmarshalStruct, f)
	}
	return TypedWith(json.Unmarshal, f)
}

// unmarshalStruct rejects null, for which json.Unmarshal leaves the struct empty and reports success.
func unmarshalStruct(body []byte, v any) error {
	if string(bytes.TrimSpace(body)) == "null" {
		return errors.New("it is null; the producer may have sent a nil pointer")
	}
	return json.Unmarshal(body, v)
}

// TypedWith is like [Typed] for another format. unmarshal is a function such as xml.Unmarshal, and gets a *T.
// All its errors are final. For a format that can fail temporarily, for example because it needs a schema
// registry, use [Each] and [Undecodable].
//
// For protocol buffers:
//
//	consumer.TypedWith(func(b []byte, v any) error { return proto.Unmarshal(b, v.(proto.Message)) }, f)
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
