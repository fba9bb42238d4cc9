package rocketmq

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// Errors to test for with [errors.Is]. The error types of this package match them and
// have the details.
var (
	// ErrInvalidOption is returned by constructors for invalid options.
	ErrInvalidOption = errors.New("rocketmq: invalid option")
	// ErrInvalidMessage means that a message was rejected, before sending or by the
	// broker, because of its content or its topic.
	ErrInvalidMessage = errors.New("rocketmq: invalid message")
	// ErrTooLarge means that the body or the properties of a message exceed their
	// limit.
	ErrTooLarge = remoting.ErrTooLarge
	// ErrClosed means that the client, producer or consumer was closed.
	ErrClosed = client.ErrClosed
	// ErrNameServer means that no name server has answered. See [RouteError].
	ErrNameServer = client.ErrNameServer
	// ErrTopicNotFound means that the topic does not exist. See [RouteError].
	ErrTopicNotFound = client.ErrTopicNotFound
	// ErrNoQueue means that the topic exists, but has no queue that can be written to
	// or read from.
	ErrNoQueue = errors.New("rocketmq: no usable queue")
	// ErrNoPermission means that the configuration of the broker, topic or group, or
	// access control, does not permit the request.
	ErrNoPermission = errors.New("rocketmq: no permission")
	// ErrUnauthorized means that credentials are missing or were rejected, or that
	// their user lacks a permission. See [AccessError].
	ErrUnauthorized = errors.New("rocketmq: unauthorized")
	// ErrBusy means that the broker is overloaded. Retry later and more slowly.
	ErrBusy = errors.New("rocketmq: broker busy")
	// ErrUnavailable means that the broker is running but cannot serve the request, for
	// example because it is a replica, its disk is full, it is shutting down, or it no longer
	// has the queue. It is also returned while no broker has registered with the name servers,
	// and if a broker got no master before the deadline.
	ErrUnavailable = client.ErrUnavailable
	// ErrConnection means that a server could not be reached, or that the connection
	// was lost before it answered. The server may have carried out the request.
	ErrConnection = client.ErrConnection
	// ErrTimeout means that a server did not answer in time. It may have carried out
	// the request. The error also matches [context.DeadlineExceeded].
	ErrTimeout = client.ErrTimeout
	// ErrNotDurable means that the master has stored the message, but did not flush or
	// replicate it in time. The result of the send is complete.
	ErrNotDurable = errors.New("rocketmq: stored, but not flushed or replicated in time")
	// ErrEarlierFailed means that a message was given up, because it waited behind an earlier one with
	// its sharding key or queue, and that one has failed. Send them again in their order. The error also
	// matches the earlier message's error, unless that message was invalid or its context was cancelled.
	ErrEarlierFailed = errors.New("rocketmq: an earlier message of its key or queue has failed")
	// ErrOffset means that an offset is outside the range of its queue. See
	// [OffsetError].
	ErrOffset = errors.New("rocketmq: offset out of range")
	// ErrRevoked means that the queue was assigned to another member of the group.
	ErrRevoked = errors.New("rocketmq: queue revoked")
	// ErrNotFound means that a query found nothing.
	ErrNotFound = errors.New("rocketmq: not found")
	// ErrNotRecallable means that a delayed message cannot be recalled, because the
	// handle is malformed or belongs to another topic or broker, or because the message
	// was already delivered.
	ErrNotRecallable = errors.New("rocketmq: message cannot be recalled")
	// ErrHandle means that a received message can no longer be acknowledged, because
	// its invisible time is over or the broker does not know its handle. See
	// [HandleError].
	ErrHandle = errors.New("rocketmq: the handle of the message has expired")
	// ErrUnsupported means that the server does not support the request. It may be too
	// old, have SQL92 filters turned off, or be Apache's proxy, which forwards only some requests.
	ErrUnsupported = client.ErrUnsupported
)

// BrokerError is returned when a broker rejects a request. Name servers return it as
// well, except for routes, see [RouteError].
type BrokerError struct {
	Op     string // the request, as RequestCode of Apache RocketMQ names it
	Addr   string
	Code   Code
	Remark string // the explanation of the server
}

// Error implements error.
func (e *BrokerError) Error() string {
	var b strings.Builder
	b.WriteString(e.Op)
	if e.Addr != "" {
		b.WriteString(" at " + e.Addr)
	}
	fmt.Fprintf(&b, ": %s (%d)", e.Code, int32(e.Code))
	if e.Remark != "" {
		fmt.Fprintf(&b, ": %.*s", maxRemark, withoutLink(e.Remark))
	}
	return b.String()
}

// maxRemark is how many characters of a remark the text of an error has. Servers repeat input of any length.
const maxRemark = 4096

// withoutLink removes the link to a general FAQ that Apache's servers append to many
// remarks, on a line of its own.
func withoutLink(remark string) string {
	remark, _, _ = strings.Cut(remark, "\nSee http")
	return remark
}

func newBrokerError(op, addr string, code int32, remark string) error {
	return &BrokerError{op, addr, Code(code), remark}
}

// sentinels is the one place that says which code means what.
var sentinels = map[Code]error{
	CodeSystemBusy:           ErrBusy,
	CodeFlowControl:          ErrBusy,
	CodeNotSupported:         ErrUnsupported,
	CodeFlushDiskTimeout:     ErrNotDurable,
	CodeSlaveNotAvailable:    ErrNotDurable,
	CodeFlushSlaveTimeout:    ErrNotDurable,
	CodeMessageIllegal:       ErrInvalidMessage,
	CodeServiceNotAvailable:  ErrUnavailable,
	CodeNotLeader:            ErrUnavailable,
	CodeGoAway:               ErrUnavailable,
	CodeNoPermission:         ErrNoPermission,
	CodeTopicNotExist:        ErrTopicNotFound,
	CodePullOffsetMoved:      ErrOffset,
	CodeQueryNotFound:        ErrNotFound,
	CodeGroupNotExist:        ErrNotFound,
	CodeSubscriptionMissing:  ErrNotFound,
	CodeSubscriptionOutdated: ErrUnavailable,
	CodeConsumerNotOnline:    ErrNotFound,
	CodeIllegalOperation:     ErrNotRecallable,
}

// Is reports whether target is the error of this package that corresponds to the code.
// Brokers have no code for failed authentication, so [ErrUnauthorized] is recognized by
// the remark.
func (e *BrokerError) Is(target error) bool {
	if target == ErrUnauthorized {
		return e.Unwrap() != nil
	}
	if target == ErrNotRecallable && e.Op == "END_TRANSACTION" {
		return false // a late commit gets the same code
	}
	s, ok := sentinels[e.Code]
	return ok && s == target || target != nil && target == e.byRemark()
}

// byRemark returns the error of this package for an answer whose code does not tell, or nil.
func (e *BrokerError) byRemark() error {
	switch client.RefusalOf(int32(e.Code), e.Remark) {
	case client.BusyOrReplica, client.QueueGone:
		return ErrUnavailable
	case client.Unreachable:
		return ErrConnection
	}
	if e.Code == CodeSystemError && strings.Contains(e.Remark, "does not support consumer to filter message by") {
		return ErrUnsupported
	}
	return nil
}

// Unwrap returns an [AccessError] if access control has rejected the request.
func (e *BrokerError) Unwrap() error {
	if denied := parseAccessError(e.Code, e.Remark); denied != nil {
		return denied
	}
	return nil
}

// RouteError is returned when the route of a topic could not be determined.
type RouteError struct {
	Topic string
	Asked []NameServerAnswer // in the order in which the name servers were asked
}

// NameServerAnswer is the answer of one name server, or the reason why there is none.
type NameServerAnswer struct {
	Addr   string
	Code   Code   // 0 if Err is set
	Remark string // the explanation of the server
	Took   time.Duration
	Err    error // why there is no answer
}

func newRouteError(topic string, asked []client.Answer) error {
	e := &RouteError{Topic: topic}
	for _, a := range asked {
		e.Asked = append(e.Asked, NameServerAnswer{a.Addr, Code(a.Code), a.Remark, a.Took, a.Err})
	}
	return e
}

// Error implements error.
func (e *RouteError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "rocketmq: no route of topic %.300q", e.Topic)
	if len(e.Asked) == 0 {
		b.WriteString(": no name server is known")
	}
	missing := false
	for i, a := range e.Asked {
		b.WriteString([...]string{": ", "; "}[min(i, 1)])
		b.WriteString(a.String())
		missing = missing || a.Err == nil && a.Code == CodeTopicNotExist && a.Remark != client.NoRouteAtProxy
	}
	if missing && e.lightQueue() {
		b.WriteString(" (light queues have no route and are not supported; subscribe to their parent topic)")
	} else if missing {
		b.WriteString(" (create the topic with admin.Client.CreateTopic, producer.WithAutoCreate or rmq topic create)")
	}
	return b.String()
}

// lightQueue reports whether the topic is a light queue (enableLmq).
func (e *RouteError) lightQueue() bool { return strings.HasPrefix(e.Topic, "%LMQ%") }

// String describes the answer.
func (a NameServerAnswer) String() string {
	if a.Err != nil {
		return fmt.Sprintf("name server %s: %s", a.Addr, remoting.Reason(a.Err, a.Addr))
	}
	s := fmt.Sprintf("name server %s: %s (%d) %.*s", a.Addr, a.Code, int32(a.Code), maxRemark, withoutLink(a.Remark))
	if a.Code == CodeNotSupported { // of all servers only brokers do not know routes
		s += " (" + client.NotNameServer + ")"
	}
	return s
}

// Is matches [ErrTopicNotFound] if a name server does not know the topic, and
// [ErrNameServer] if none has answered. If the unknown topic is a light queue (%LMQ%), it
// also matches [ErrUnsupported].
func (e *RouteError) Is(target error) bool {
	if target == ErrUnsupported && e.lightQueue() && e.Is(ErrTopicNotFound) {
		return true
	}
	answered := false
	for _, a := range e.Asked {
		answered = answered || a.Err == nil
		if a.Err == nil && (&BrokerError{Code: a.Code, Remark: a.Remark}).Is(target) {
			return true
		}
	}
	return target == ErrNameServer && !answered
}

// Unwrap returns the errors of the name servers that did not answer, and an
// [AccessError] for each that rejected the credentials.
func (e *RouteError) Unwrap() []error {
	var errs []error
	for _, a := range e.Asked {
		if a.Err != nil {
			errs = append(errs, a.Err)
		} else if denied := parseAccessError(a.Code, a.Remark); denied != nil {
			errs = append(errs, denied)
		}
	}
	return errs
}

// SendError is returned when a send failed, with all its attempts. [errors.Is] and
// [errors.As] examine the cause and the errors of all attempts.
type SendError struct {
	Topic    string
	Attempts []Attempt
	Cause    error // why there was no further attempt, usually the error of the last one
}

// Attempt is one request of a send.
type Attempt struct {
	Queue Queue
	Addr  string
	Took  time.Duration
	Err   error
}

// Error implements error.
func (e *SendError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "rocketmq: send to topic %.300q: ", e.Topic)
	if len(e.Attempts) == 0 {
		fmt.Fprintf(&b, "%v", e.Cause)
		return b.String()
	}
	last := e.Attempts[len(e.Attempts)-1].Err
	if e.Cause != nil && e.Cause != last {
		fmt.Fprintf(&b, "%v; ", e.Cause)
	}
	if n := len(e.Attempts); n == 1 {
		b.WriteString("1 attempt")
	} else {
		fmt.Fprintf(&b, "%d attempts", n)
	}
	for i := 0; i < len(e.Attempts); {
		a, times := e.Attempts[i], 1
		for _, next := range e.Attempts[i+1:] { // a broker that is down is dialed many times
			if next.Addr != a.Addr || next.reason() != a.reason() {
				break
			}
			times++
		}
		b.WriteString([...]string{": ", "; "}[min(i, 1)])
		if a.Queue.ID >= 0 { // over gRPC the proxy chooses it
			fmt.Fprintf(&b, "%s/%d ", a.Queue.Broker, a.Queue.ID)
		}
		if a.Addr != "" {
			fmt.Fprintf(&b, "at %s ", a.Addr)
		}
		fmt.Fprintf(&b, "after %s: %s", a.Took.Round(time.Millisecond/10), a.reason())
		if times > 1 {
			fmt.Fprintf(&b, " (%d times)", times)
		}
		i += times
	}
	return b.String()
}

// reason is the text of the attempt's error without the address.
func (a *Attempt) reason() string {
	var be *BrokerError
	if a.Err == nil {
		return "no error"
	}
	text := remoting.Reason(a.Err, a.Addr)
	if errors.As(a.Err, &be) && be.Addr == a.Addr {
		text = strings.Replace(text, " at "+a.Addr+": ", ": ", 1)
	}
	return text
}

// Unwrap returns the cause and the errors of all attempts.
func (e *SendError) Unwrap() []error {
	errs := make([]error, 0, len(e.Attempts)+1)
	if e.Cause != nil {
		errs = append(errs, e.Cause)
	}
	for _, a := range e.Attempts {
		if a.Err != nil && a.Err != e.Cause {
			errs = append(errs, a.Err)
		}
	}
	return errs
}

// OffsetError is returned for an offset outside the range of its queue.
type OffsetError struct {
	Queue           Queue
	Asked, Min, Max int64
}

// Error implements error.
func (e *OffsetError) Error() string {
	return fmt.Sprintf("rocketmq: offset %d of queue %s is not in the range %d to %d", e.Asked, e.Queue, e.Min, e.Max)
}

// Is matches [ErrOffset].
func (e *OffsetError) Is(target error) bool { return target == ErrOffset }

// HandleError is returned when a received message can no longer be acknowledged, nor
// its invisible time changed. Unless it was acknowledged before, the message is
// redelivered.
type HandleError struct {
	ID       string // of the message
	Queue    Queue
	Offset   int64
	Deadline time.Time // end of the invisible time, by the local clock
	Cause    error     // the answer of the broker; nil if Deadline had passed and it was not asked
}

// Error implements error.
func (e *HandleError) Error() string {
	s := fmt.Sprintf("%v: message %s, offset %d of queue %s, invisible until %s", ErrHandle, e.ID, e.Offset, e.Queue, e.Deadline.Format(time.RFC3339Nano))
	if e.Cause != nil {
		s += ": " + e.Cause.Error()
	}
	return s
}

// Is matches [ErrHandle].
func (e *HandleError) Is(target error) bool { return target == ErrHandle }

// Unwrap returns the cause.
func (e *HandleError) Unwrap() error { return e.Cause }

// PanicError is a recovered panic of a handler, middleware or other function of the
// application.
type PanicError struct {
	Value any
	Stack []byte // from runtime/debug.Stack
}

// Error implements error. It does not include the stack.
func (e *PanicError) Error() string { return fmt.Sprintf("rocketmq: panic: %v", e.Value) }

// Unwrap returns Value if it is an error.
func (e *PanicError) Unwrap() error {
	err, _ := e.Value.(error)
	return err
}

// IsRetryable reports whether the same call may succeed if it is repeated later. A
// message whose send failed with such an error may have been stored all the same.
func IsRetryable(err error) bool {
	var se *SendError
	if errors.As(err, &se) && se.Cause != nil {
		err = se.Cause
	}
	if be, ok := errors.AsType[*BrokerError](err); ok {
		return (retryableCode(be.Code) || be.byRemark() != nil) && !be.Is(ErrUnauthorized) && !be.Is(ErrUnsupported)
	}
	for _, no := range [...]error{ErrInvalidMessage, ErrInvalidOption, ErrClosed, ErrTopicNotFound, ErrNotRecallable, ErrHandle} {
		if errors.Is(err, no) {
			return false
		}
	}
	for _, yes := range [...]error{ErrBusy, ErrUnavailable, ErrConnection, ErrTimeout, ErrNameServer, ErrEarlierFailed} {
		if errors.Is(err, yes) {
			return true
		}
	}
	return false
}

func retryableCode(c Code) bool {
	switch c {
	case CodeSystemError, CodeSystemBusy, CodeFlowControl, CodeServiceNotAvailable, CodeNotLeader, CodeGoAway:
		return true
	}
	return false
}
