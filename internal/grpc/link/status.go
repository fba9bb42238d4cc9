package link

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// refused is the error for an answer. It wraps the error that the client has for its code.
type refused struct {
	error
	code   int32
	remark string
	status pb.Code
}

// Unwrap returns the client's error.
func (r *refused) Unwrap() error { return r.error }

func (l *link) refuse(op string, code int32, remark string) *refused {
	return &refused{error: l.cfg.Refusal(op, code, remark), code: code, remark: remark}
}

// refusal returns the error for a status, nil if that is OK.
func (l *link) refusal(op string, s *pb.Status) error {
	if s.GetCode() == pb.Code_OK {
		return nil
	}
	remark := fmt.Sprintf("gRPC status %d: %s", s.GetCode(), s.GetMessage())
	switch s.GetCode() { // remoting has no codes for these, and goes by such words
	case pb.Code_UNAUTHORIZED:
		remark = "not authorized: " + remark
	case pb.Code_PROXY_TIMEOUT:
		remark = client.RemarkUnanswered + remark
	case pb.Code_ILLEGAL_DELIVERY_TIME:
		remark += "; Apache's proxy takes delays of up to a day (maxDelayTimeMills)"
	case pb.Code_ILLEGAL_MESSAGE_GROUP:
		remark += "; that is the ShardingKey, which may have 63 bytes at Apache's proxy"
	}
	r := l.refuse(op, codeOf(op, s), remark)
	r.status = s.GetCode()
	return r
}

// hasStatus reports whether err is an answer with a status.
func hasStatus(err error, status pb.Code) bool {
	r, ok := errors.AsType[*refused](err)
	return ok && r.status == status
}

// codeOf returns the code that remoting has for a status other than OK.
func codeOf(op string, s *pb.Status) int32 {
	switch code := s.GetCode(); code {
	case pb.Code_FORBIDDEN:
		return codeOfRemark(s.Message, wire.RespNoPermission)
	case pb.Code_UNAUTHORIZED, pb.Code_PAYMENT_REQUIRED:
		return wire.RespNoPermission
	case pb.Code_TOPIC_NOT_FOUND:
		return wire.RespTopicNotExist
	case pb.Code_CONSUMER_GROUP_NOT_FOUND:
		return wire.RespSubscriptionGroupNotExist
	case pb.Code_ILLEGAL_FILTER_EXPRESSION:
		return wire.RespSubscriptionParseFailed
	case pb.Code_INVALID_RECEIPT_HANDLE:
		if strings.Contains(s.Message, "cannot find broker") { // it has returned, and the proxy's route is old
			return wire.RespServiceNotAvailable
		}
		return wire.RespNoMessage
	case pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED:
		return wire.RespLiteQuotaExceeded
	case pb.Code_TOO_MANY_REQUESTS:
		return wire.RespSystemBusy
	case pb.Code_NOT_IMPLEMENTED, pb.Code_UNSUPPORTED, pb.Code_VERSION_UNSUPPORTED:
		return wire.RespRequestCodeNotSupported
	case pb.Code_MASTER_PERSISTENCE_TIMEOUT:
		return wire.RespFlushDiskTimeout
	case pb.Code_SLAVE_PERSISTENCE_TIMEOUT:
		return wire.RespFlushSlaveTimeout
	case pb.Code_HA_NOT_AVAILABLE:
		return wire.RespSlaveNotAvailable
	case pb.Code_PROXY_TIMEOUT, pb.Code_REQUEST_TIMEOUT, pb.Code_UNRECOGNIZED_CLIENT_TYPE:
		return wire.RespSystemError
	default:
		switch {
		case code < pb.Code_BAD_REQUEST || code >= pb.Code_INTERNAL_ERROR:
			return codeOfRemark(s.GetMessage(), wire.RespSystemError)
		case op == "SendMessage":
			return wire.RespMessageIllegal
		case op == "RecallMessage":
			return wire.RespIllegalOperation
		}
		return wire.RespInvalidParameter
	}
}

// Proxies have one status for most answers of a broker. Some name its code, and Apache's passes on its remark.
var (
	codeInRemark = regexp.MustCompile(`(?:CODE: |: code )(\d{1,4})\b`)
	remarks      = []struct {
		part string
		code int32
	}{
		{"message is illegal", wire.RespMessageIllegal},
		{"timer message illegal", wire.RespMessageIllegal},
		{"Required message key is missing", wire.RespMessageIllegal},
		{"size exceeded", wire.RespMessageIllegal},
		{"is forbidden", wire.RespNoPermission},
		{"group no permission", wire.RespNoPermission},
		{"subscription failed", wire.RespSubscriptionParseFailed},
		{"service not available", wire.RespServiceNotAvailable},
		{"no writable queue", wire.RespServiceNotAvailable},
		{"no readable queue", wire.RespServiceNotAvailable},
		{"RemotingConnectException", wire.RespServiceNotAvailable}, // the broker has not got the request
		{"connection refused", wire.RespServiceNotAvailable},
		{"recall failed", wire.RespIllegalOperation},
	}
)

func codeOfRemark(remark string, otherwise int32) int32 {
	if m := codeInRemark.FindStringSubmatch(remark); m != nil {
		if code, _ := strconv.Atoi(m[1]); !stored(int32(code)) {
			return int32(code)
		}
	}
	for _, r := range remarks {
		if strings.Contains(remark, r.part) {
			return r.code
		}
	}
	if strings.Contains(remark, "connect to ") && strings.Contains(remark, " failed") {
		return wire.RespServiceNotAvailable
	}
	return otherwise
}

// stored reports whether a code tells a sender that its message is stored.
func stored(code int32) bool {
	return code == wire.RespSuccess || code == wire.RespFlushDiskTimeout || code == wire.RespFlushSlaveTimeout || code == wire.RespSlaveNotAvailable
}

// codeOfCall returns the code that remoting has for the status of gRPC itself.
func codeOfCall(code connect.Code) int32 {
	switch code {
	case connect.CodeUnauthenticated, connect.CodePermissionDenied:
		return wire.RespNoPermission
	case connect.CodeUnimplemented:
		return wire.RespRequestCodeNotSupported
	case connect.CodeInvalidArgument:
		return wire.RespInvalidParameter
	case connect.CodeResourceExhausted:
		return wire.RespSystemBusy
	}
	return wire.RespSystemError
}

// httpStatus is the error for a response that is not gRPC. It comes from a balancer.
type httpStatus int

// Error implements error.
func (s httpStatus) Error() string {
	return fmt.Sprintf("a server in front of the proxy responds with HTTP status %d %s", int(s), http.StatusText(int(s)))
}

// httpFailure returns a refusal if a status shows that the call has not reached the proxy.
func (l *link) httpFailure(op string, s httpStatus) error {
	switch s {
	case http.StatusRequestEntityTooLarge:
		code := wire.RespInvalidParameter
		if op == "SendMessage" {
			code = wire.RespMessageIllegal // which makes the producer divide a batch
		}
		return l.refuse(op, code, s.Error()+"; in nginx, raise client_max_body_size")
	case http.StatusUnauthorized, http.StatusForbidden:
		return l.refuse(op, wire.RespNoPermission, s.Error())
	case http.StatusTooManyRequests:
		return l.refuse(op, wire.RespSystemBusy, s.Error())
	}
	return l.broken(s)
}
