package send

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gorocketmq/rocketmq"
)

// Encode returns a copy of m with v as its body. A failure is reported like that of a send.
func (p *Pipeline) Encode(ctx context.Context, m *rocketmq.Message, v any) (encoded rocketmq.Message, err error) {
	if m == nil || len(m.Body) > 0 {
		err = fmt.Errorf("%w: SendValue needs a message with a topic and without a body", rocketmq.ErrInvalidMessage)
		return encoded, p.Reject(ctx, err, m)
	}
	marshal, encoded := p.cfg.Marshal, *m
	if marshal == nil {
		marshal = json.Marshal
	}
	if encoded.Body, err = marshal(v); err != nil {
		err = fmt.Errorf("%w: topic %q: cannot encode %T: %w", rocketmq.ErrInvalidMessage, m.Topic, v, err)
		return encoded, p.Reject(ctx, err, m)
	}
	return encoded, nil
}
