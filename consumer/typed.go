package consumer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq"
)

// Typed is like [Each], but decodes the body from JSON into a new value first. Its counterpart is
// producer.Producer.SendValue.
//
// A message that cannot be decoded fails with [Undecodable]; see also [RetryUndecodable]. In a dead letter,
// [rocketmq.MessageView.DecodeFailure] returns the reason.
//
// A body that is not UTF-8 cannot be decoded, nor can the body null if T is a struct. Missing and unknown fields are not errors.
func Typed[T any](f func(ctx context.Context, v *T, m *rocketmq.MessageView) error) Handler {
	if reflect.TypeFor[T]().Kind() == reflect.Struct {
		return TypedWith(unmarshalStruct, f)
	}
	return TypedWith(unmarshalJSON, f)
}

// unmarshalJSON rejects other encodings than UTF-8, whose text json.Unmarshal turns into U+FFFD without an error.
// jsontext.AllowInvalidUTF8(false) would also reject an escaped lone surrogate, which is valid JSON: JavaScript
// writes one for a string that was cut within an emoji.
func unmarshalJSON(body []byte, v any) error {
	if !utf8.Valid(body) {
		return errors.New("it is not UTF-8; a producer in Java must call getBytes(StandardCharsets.UTF_8)")
	}
	return json.Unmarshal(body, v)
}

// unmarshalStruct rejects null, for which json.Unmarshal leaves the struct empty and reports success.
func unmarshalStruct(body []byte, v any) error {
	if string(bytes.TrimSpace(body)) == "null" {
		return errors.New("it is null; the producer may have sent a nil pointer")
	}
	return unmarshalJSON(body, v)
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
