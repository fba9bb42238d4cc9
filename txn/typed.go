package txn

import (
	"context"

	"github.com/gorocketmq/rocketmq"
)

// SendValue is like [Producer.Send], with v as the body: in JSON, or as set by producer.WithMarshal in
// [WithProducer]. m must have no body, and is not modified. v is encoded before local is called.
//
// The error is [rocketmq.ErrInvalidMessage] if v cannot be encoded. Then local is not called.
func (p *Producer) SendValue(ctx context.Context, m *rocketmq.Message, v any, local func(ctx context.Context, tx Tx) (State, error)) (Result, error) {
	encoded, err := p.pipe.Encode(ctx, m, v)
	if err != nil {
		return Result{}, err
	}
	return p.Send(ctx, &encoded, local)
}
