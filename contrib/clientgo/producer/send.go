package producer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/internal"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

func (p *defaultProducer) SendSync(ctx context.Context, msgs ...*primitive.Message) (*primitive.SendResult, error) {
	if err := p.accept(msgs); err != nil {
		return nil, err
	}
	res := primitive.NewSendResult()
	return res, p.through(ctx, primitive.SendSync, msgs, res, func(ctx context.Context, msgs []*primitive.Message, res *primitive.SendResult) error {
		parcels, err := p.pack(ctx, msgs, true)
		if err != nil {
			return err
		}
		return p.send(ctx, parcels, len(msgs), res)
	})
}

func (p *defaultProducer) SendOneWay(ctx context.Context, msgs ...*primitive.Message) error {
	return p.through(ctx, primitive.SendOneway, msgs, nil, func(ctx context.Context, msgs []*primitive.Message, _ *primitive.SendResult) error {
		parcels, err := p.pack(ctx, msgs, true)
		for _, part := range parcels {
			for _, m := range part.msgs {
				if err := part.by.SendOneway(ctx, m, part.opts...); err != nil {
					return engine.Err(err)
				}
			}
		}
		return err
	})
}

// later prepares a call that ends in the background. If it succeeds, that must call p.tasks.Done.
// As in the official client, a topic that does not exist is an error of the call itself.
func (p *defaultProducer) later(ctx context.Context, msgs []*primitive.Message) ([]*parcel, error) {
	parcels, err := p.pack(ctx, msgs, false)
	if err != nil {
		return nil, err
	}
	if _, found := p.routed.Load(msgs[0].Topic); !found {
		if _, err := parcels[0].by.Queues(ctx, msgs[0].Topic); err != nil {
			return nil, engine.Err(err)
		}
		p.routed.Store(msgs[0].Topic, true)
	}
	return parcels, p.begin()
}

// finish runs the end of a task on a goroutine, where a callback may block.
func (p *defaultProducer) finish(f func()) {
	go func() {
		defer p.tasks.Done()
		primitive.WithRecover(f)
	}()
}

func (p *defaultProducer) SendAsync(ctx context.Context, f func(context.Context, *primitive.SendResult, error), msgs ...*primitive.Message) error {
	return p.through(ctx, primitive.SendAsync, msgs, nil, func(ctx context.Context, msgs []*primitive.Message, _ *primitive.SendResult) error {
		parcels, err := p.later(ctx, msgs)
		if err != nil {
			return err
		}
		// The official client has written the request by now, so programs cancel the context at once.
		ctx = context.WithoutCancel(ctx)
		results, errs, left := make([]rocketmq.SendResult, len(msgs)), make([]error, len(msgs)), new(atomic.Int64)
		left.Store(int64(len(msgs)))
		done := func() {
			res := new(primitive.SendResult)
			err := p.report(res, cmp.Or(errs...), results...)
			if err != nil {
				res = nil
			}
			if f != nil {
				f(ctx, res, err)
			} else if err != nil {
				engine.Log.Error("an asynchronous send without a callback has failed", "err", err)
			}
		}
		note := func(i int, r rocketmq.SendResult, err error) {
			if results[i], errs[i] = r, err; left.Add(-1) == 0 {
				p.finish(done)
			}
		}
		for _, part := range parcels {
			if len(part.msgs) > 1 && part.opts == nil { // they stay together, at any broker that takes them
				go func() { // the task of the call covers it
					stored, err := part.by.SendBatch(ctx, part.msgs)
					stored = append(stored, make([]rocketmq.SendResult, len(part.msgs)-len(stored))...)
					for k, i := range part.index {
						note(i, stored[k], err)
					}
				}()
				continue
			}
			for k, i := range part.index {
				part.by.SendAsync(ctx, part.msgs[k], func(r rocketmq.SendResult, err error) { note(i, r, err) }, part.opts...)
			}
		}
		return nil
	})
}

func (p *defaultProducer) Request(ctx context.Context, timeout time.Duration, msg *primitive.Message) (reply *primitive.Message, err error) {
	err = p.through(ctx, primitive.SendAsync, []*primitive.Message{msg}, nil, func(ctx context.Context, msgs []*primitive.Message, _ *primitive.SendResult) error {
		parcels, err := p.pack(ctx, msgs, true)
		if err == nil {
			reply, err = p.request(ctx, timeout, parcels[0])
		}
		return err
	})
	return reply, err
}

func (p *defaultProducer) RequestAsync(ctx context.Context, timeout time.Duration, callback internal.RequestCallback, msg *primitive.Message) error {
	return p.through(ctx, primitive.SendAsync, []*primitive.Message{msg}, nil, func(ctx context.Context, msgs []*primitive.Message, _ *primitive.SendResult) error {
		parcels, err := p.later(ctx, msgs)
		if err == nil {
			ctx = context.WithoutCancel(ctx)
			p.finish(func() {
				if reply, err := p.request(ctx, timeout, parcels[0]); callback != nil {
					callback(ctx, reply, err)
				}
			})
		}
		return err
	})
}

func (p *defaultProducer) request(ctx context.Context, timeout time.Duration, one *parcel) (*primitive.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	verbatim := maps.Collect(one.msgs[0].Verbatim.Properties.All())
	for _, name := range engine.RequestProperties { // the engine sets them
		delete(verbatim, name)
	}
	one.msgs[0].Verbatim.Properties = rocketmq.NewProperties(verbatim)
	view, err := one.by.Request(ctx, one.msgs[0], one.opts...)
	if errors.Is(err, rocketmq.ErrTimeout) {
		return nil, fmt.Errorf("%w: %w", mqerrors.ErrRequestTimeout, err)
	} else if err != nil {
		return nil, engine.Err(err)
	}
	return &engine.Namespace("").Incoming(view)[0].Message, nil
}
