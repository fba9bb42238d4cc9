package producer

import (
	"context"

	"github.com/gorocketmq/rocketmq"
)

// WithMarshal sets how [Producer.SendValue] encodes values, for example with xml.Marshal. The default is
// json.Marshal. For protocol buffers:
//
//	producer.WithMarshal(func(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) })
func WithMarshal(marshal func(v any) ([]byte, error)) Option {
	return func(c *config) { c.marshal = marshal }
}

// SendValue is like [Producer.Send], with v as the body: in JSON, or as set by [WithMarshal]. m must have no
// body, and is not modified. Its counterpart is consumer.Typed.
//
// The error is [rocketmq.ErrInvalidMessage] if v cannot be encoded. JSON cannot encode a string that is not UTF-8;
// use []byte for binary data, and strings.ToValidUTF8 for text that may be damaged.
func (p *Producer) SendValue(ctx context.Context, m *rocketmq.Message, v any, opts ...SendOption) (res rocketmq.SendResult, err error) {
	encoded, err := p.pipe.Encode(ctx, m, v)
	if err != nil {
		return res, err
	}
	return p.Send(ctx, &encoded, opts...)
}
