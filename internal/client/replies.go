package client

import (
	"errors"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// replies holds the replies that this client expects. It is shared by all producers,
// because brokers send a reply to the client.
type replies struct {
	first sync.Once // joins the replyGroup

	mu      sync.Mutex // guards waiting
	waiting map[string]*ExpectedReply
}

// ExpectedReply is a reply that a requester waits for.
type ExpectedReply struct {
	r  *Runtime
	id string
	ch chan *Reply // one slot
}

// Reply is a reply message that a broker has pushed (code 326). The receiver must call
// [Reply.Answer], because the broker waits for a response.
type Reply struct {
	Head    wire.PushReplyRequest
	Body    []byte // owned; as it was sent, perhaps compressed
	Arrived time.Time
	replier remoting.Replier
}

// Answer reports to the broker, and thereby to the sender of the reply, whether the
// reply could be read. It never blocks.
func (m *Reply) Answer(err error) {
	if err != nil {
		m.replier.Reply(wire.RespSystemError, "process reply message fail: "+err.Error(), nil, nil)
		return
	}
	m.replier.Reply(wire.RespSuccess, "", nil, nil)
}

// ExpectReply registers a requester for the reply with a correlation id. Unless the
// reply arrives, the caller must call [ExpectedReply.Cancel].
func (r *Runtime) ExpectReply(id string) *ExpectedReply {
	e := &ExpectedReply{r: r, id: id, ch: make(chan *Reply, 1)}
	w := &r.replies
	w.mu.Lock()
	if w.waiting == nil {
		w.waiting = make(map[string]*ExpectedReply)
	}
	w.waiting[id] = e
	w.mu.Unlock()
	return e
}

// C returns the channel that receives the reply.
func (e *ExpectedReply) C() <-chan *Reply { return e.ch }

// Cancel stops waiting. It returns false if the reply has arrived in C.
func (e *ExpectedReply) Cancel() bool { return e.r.replies.remove(e.id) == e }

// remove removes and returns the requester that waits for a reply, nil if there is none.
func (w *replies) remove(id string) *ExpectedReply {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.waiting[id]
	delete(w.waiting, id)
	return e
}

// serveReply delivers a reply to the requester. Like Java clients, it reports success
// even if the requester no longer waits.
func (r *Runtime) serveReply(q *remoting.Request) error {
	m := &Reply{Arrived: time.Now()}
	if err := m.Head.DecodeExt(q.Frame()); err != nil {
		return err
	}
	id := wire.Properties(m.Head.Properties).Text(wire.PropCorrelationID)
	if id == "" {
		return errors.New("process reply message fail: the reply has no " + wire.PropCorrelationID)
	}
	e := r.replies.remove(id)
	if e == nil {
		r.cfg.Logger.Debug("dropped a reply that is late or a duplicate", "correlationId", id, "addr", q.Conn().Remote())
		q.Reply(wire.RespSuccess, "", nil, nil)
		return nil
	}
	m.Body = append(m.Body, q.Frame().Body...)
	m.replier = q.Replier()
	e.ch <- m
	return nil
}
