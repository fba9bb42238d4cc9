package consume

import (
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// longestPause is how long a storeRequest waits beyond the request timeout if no broker responds.
const longestPause = 30 * time.Second

// A storeRequest supervises one request for a failed message, so that a pause of its broker causes no second copy.
type storeRequest struct {
	message *failed
	loss    client.LossCheck
	closing *atomic.Bool
}

func (r *retrier) newRequest(f *failed, to client.Broker, targets []client.Broker) *storeRequest {
	rt := r.c.cfg.Runtime
	loss := client.LossCheck{
		Topic:  f.from.topic.wireName,
		Target: rt.Liveness(to.Master(), to.Name),
		Until:  time.Now().Add(r.c.requestTimeout() + longestPause),
	}
	for _, b := range targets {
		loss.Alternatives = append(loss.Alternatives, rt.Liveness(b.Master(), b.Name))
	}
	return &storeRequest{message: f, loss: loss, closing: &r.closing}
}

// Check implements [remoting.Supervised].
func (s *storeRequest) Check() remoting.Decision {
	if s.message.storedLate.Load() {
		return remoting.StopWaiting
	}
	decision := s.loss.Check(time.Now())
	if s.closing.Load() {
		return remoting.ByDeadline
	}
	return decision
}

// Successor implements [remoting.Supervised].
func (s *storeRequest) Successor() (remoting.Exchange, time.Time) {
	return lateStore{s.message}, s.loss.Until
}

// lateStore gets the response to a storeRequest that has timed out.
type lateStore struct{ message *failed }

// AppendFrame implements [remoting.Appender]. The request has been sent already.
func (lateStore) AppendFrame(dst []byte, _ int32) []byte { return dst }

// Done implements [remoting.Exchange].
func (l lateStore) Done(f *wire.Frame, err error) {
	if err == nil && isStored(f.Code) {
		l.message.storedLate.Store(true)
	}
}

// isStored also holds for a message that is not yet flushed or replicated, as in Java's client.
// Otherwise the message would be stored again and again.
func isStored(code int32) bool {
	return code == wire.RespSuccess || code == wire.RespFlushDiskTimeout || code == wire.RespFlushSlaveTimeout || code == wire.RespSlaveNotAvailable
}
