package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Err adds what programs look for in the errors of the official client.
func Err(err error) error {
	if isUnanswered(err) {
		Log.Debug("a send has got no response", "err", err)
		return mqerrors.ErrRequestTimeout // programs compare it with ==
	}
	if route, ok := errors.AsType[*rocketmq.RouteError](err); ok && errors.Is(route, rocketmq.ErrTopicNotFound) {
		return &translated{fmt.Sprintf("the topic=%s route info not found, it may not exist", route.Topic), [...]error{err, mqerrors.ErrTopicNotExist}}
	}
	if b, ok := errors.AsType[*rocketmq.BrokerError](err); ok {
		return &translated{err.Error(), [...]error{err, primitive.MQBrokerErr{ResponseCode: int16(b.Code), ErrorMessage: b.Remark}}}
	}
	if errors.Is(err, rocketmq.ErrTimeout) {
		return &translated{err.Error(), [...]error{err, mqerrors.ErrRequestTimeout}}
	}
	return err
}

// isUnanswered reports whether a send has ended without a response, and not for want of a route.
func isUnanswered(err error) bool {
	send, ok := errors.AsType[*rocketmq.SendError](err)
	if !ok {
		return false
	}
	last := send.Cause
	if n := len(send.Attempts); n > 0 {
		last = send.Attempts[n-1].Err
	}
	if _, noRoute := errors.AsType[*rocketmq.RouteError](last); noRoute {
		return false
	}
	return errors.Is(last, rocketmq.ErrTimeout) || errors.Is(last, context.Canceled)
}

// translated is an error of the engine and its counterpart.
type translated struct {
	text string
	both [2]error
}

func (e *translated) Error() string { return e.text }

func (e *translated) Unwrap() []error { return e.both[:] }
