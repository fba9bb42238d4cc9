package send

import (
	"context"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"

	"github.com/gorocketmq/rocketmq"
)

// Encode returns a copy of m with v as its body. A failure is reported like that of a send.
func (p *Pipeline) Encode(ctx context.Context, m *rocketmq.Message, v any) (encoded rocketmq.Message, err error) {
	if m == nil || len(m.Body) > 0 {
		err = fmt.Errorf("%w: SendValue needs a message with a topic and without a body", rocketmq.ErrInvalidMessage)
		return encoded, p.Reject(ctx, err, m)
	}
	encoded = *m
	if encoded.Body, err = Marshal(p.cfg.Marshal, v); err != nil {
		err = fmt.Errorf("%w: topic %q: cannot encode %T: %w", rocketmq.ErrInvalidMessage, m.Topic, v, err)
		return encoded, p.Reject(ctx, err, m)
	}
	return encoded, nil
}

// Marshal returns the body for a value, in JSON if marshal is nil. The body may be empty, but is not nil, which
// [rocketmq.Message.Validate] refuses.
func Marshal(marshal func(v any) ([]byte, error), v any) ([]byte, error) {
	if marshal == nil {
		marshal = marshalJSON
	}
	body, err := marshal(v)
	if err != nil || len(body) > 0 {
		return body, err
	}
	// Protocol buffers encode a nil pointer as no bytes, so a handler would take it for the zero value.
	if rv := reflect.ValueOf(v); v == nil || rv.Kind() == reflect.Pointer && rv.IsNil() {
		return nil, errors.New("the value is nil")
	}
	return []byte{}, nil
}

// strictUTF8 differs from package encoding/json only for a string that is not UTF-8, whose bytes that package
// replaces by U+FFFD without an error.
var strictUTF8 = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false))

func marshalJSON(v any) ([]byte, error) { return json.Marshal(v, strictUTF8) }
