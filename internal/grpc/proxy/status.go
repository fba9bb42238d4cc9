package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// failure is an error with its code in the gRPC protocol.
type failure struct {
	code pb.Code
	text string
}

// Error implements error.
func (f *failure) Error() string { return f.text }

func failf(code pb.Code, format string, args ...any) error {
	return &failure{code, fmt.Sprintf(format, args...)}
}

var (
	errNoMessage = failf(pb.Code_MESSAGE_NOT_FOUND, "no new message")
	errMixed     = failf(pb.Code_MULTIPLE_RESULTS, "the entries have different results")
	statusOK     = &pb.Status{Code: pb.Code_OK, Message: "OK"} // never changed
)

// refusal is a broker's response with a code other than success.
type refusal struct {
	op, addr, remark string
	code             int32
}

func newRefusal(op, addr string, code int32, remark string) error {
	return &refusal{op, addr, remark, code}
}

// Error implements error.
func (r *refusal) Error() string {
	return fmt.Sprintf("%s at %s: code %d: %s", r.op, r.addr, r.code, r.remark)
}

// Is tells the runtime which requests may succeed at the next master.
func (r *refusal) Is(target error) bool {
	return target == client.ErrUnavailable && r.code == wire.RespServiceNotAvailable
}

func refused(err error, codes ...int32) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && slices.Contains(codes, r.code)
}

func routeError(topic string, asked []client.Answer) error {
	err := client.ErrNameServer
	for _, a := range asked {
		cause := cmp.Or(a.Err, newRefusal("route of "+topic, a.Addr, a.Code, a.Remark))
		if refused(cause, wire.RespTopicNotExist) {
			return fmt.Errorf("%w: create %s first", client.ErrTopicNotFound, topic)
		}
		err = fmt.Errorf("%w; %w", err, cause)
	}
	return err
}

func statusOf(err error) *pb.Status {
	if err == nil {
		return statusOK
	}
	return &pb.Status{Code: codeOf(err), Message: validText(wire.CutRemark(err.Error()))}
}

func codeOf(err error) pb.Code {
	if f, ok := errors.AsType[*failure](err); ok {
		return f.code
	}
	if r, ok := errors.AsType[*refusal](err); ok {
		return translate(r.code)
	}
	switch {
	case err == nil:
		return pb.Code_OK
	case errors.Is(err, client.ErrTopicNotFound):
		return pb.Code_TOPIC_NOT_FOUND
	case errors.Is(err, client.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		return pb.Code_PROXY_TIMEOUT
	}
	return pb.Code_INTERNAL_SERVER_ERROR
}

func translate(code int32) pb.Code {
	switch code {
	case wire.RespSystemBusy, wire.RespPollingFull, wire.RespFlowControl:
		return pb.Code_TOO_MANY_REQUESTS
	case wire.RespRequestCodeNotSupported:
		return pb.Code_NOT_IMPLEMENTED
	case wire.RespLiteQuotaExceeded:
		return pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED
	case wire.RespNoPermission:
		return pb.Code_FORBIDDEN
	case wire.RespTopicNotExist:
		return pb.Code_TOPIC_NOT_FOUND
	case wire.RespSubscriptionGroupNotExist:
		return pb.Code_CONSUMER_GROUP_NOT_FOUND
	case wire.RespSubscriptionParseFailed:
		return pb.Code_ILLEGAL_FILTER_EXPRESSION
	case wire.RespFlushDiskTimeout:
		return pb.Code_MASTER_PERSISTENCE_TIMEOUT
	case wire.RespFlushSlaveTimeout:
		return pb.Code_SLAVE_PERSISTENCE_TIMEOUT
	case wire.RespSlaveNotAvailable:
		return pb.Code_HA_NOT_AVAILABLE
	}
	return pb.Code_INTERNAL_SERVER_ERROR
}

// overall returns the result of a call with at least one entry.
func overall(results []error) error {
	for _, err := range results[1:] {
		if codeOf(err) != codeOf(results[0]) {
			return errMixed
		}
	}
	return results[0]
}

// validText returns s as valid UTF-8. Protobuf rejects other strings.
func validText[T string | []byte](s T) string { return strings.ToValidUTF8(string(s), "\uFFFD") }

func checkTopic(name string) error {
	if err := wire.ValidateTopic(name); err != nil {
		return failf(pb.Code_ILLEGAL_TOPIC, "%.300v", err)
	}
	if wire.IsSystemTopic(name) {
		return failf(pb.Code_ILLEGAL_TOPIC, "%s is a system topic", name)
	}
	return nil
}

func checkGroup(name string) error {
	if err := wire.ValidateGroup(name); err != nil {
		return failf(pb.Code_ILLEGAL_CONSUMER_GROUP, "%.300v", err)
	}
	if wire.IsSystemGroup(name) {
		return failf(pb.Code_ILLEGAL_CONSUMER_GROUP, "%s is a system group", name)
	}
	return nil
}
