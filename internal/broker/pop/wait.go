package pop

import (
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// How requests wait for messages (PopLongPollingService of Apache's broker). Package
// longpoll has the table. Of the requests of a group an event wakes the one that has
// waited longest; if that leaves messages over it wakes the next. Events are
//
//   - the arrival of a message in the topic or in one of the group's retry topics,
//   - a POP that left messages over, or gave back a queue that others had asked for,
//   - for ordered POPs an ack, and the end of an invisible time.

// Limits of how many requests wait.
const (
	waitsPerQueue = 1024   // popPollingSize
	waitsInAll    = 100000 // maxPopPollingSize
)

// wakeEvery makes every so many messages of a queue wake a request, whatever its filter
// says, so that the group's offset advances (popLongPollingForceNotifyInterval).
const wakeEvery = 800

func (s *Service) newPolls() *longpoll.Table {
	return longpoll.New(longpoll.Config{
		Clock: s.clock, OneAtATime: true, Max: waitsInAll, MaxPerPlace: waitsPerQueue + 1, // as Apache's, which passes its limit by one
		RetryTopics: func(topic, group string) []string {
			names := retryTopics(group, topic)
			return names[:]
		},
	})
}

// place is where requests wait that would read the queue.
func (k queueKey) place() longpoll.Place {
	return longpoll.Place{Topic: k.topic, Group: k.group, Queue: k.queue}
}

// request says what a request looks for.
type request struct {
	longpoll.Place
	order   bool
	attempt string
}

// park makes a request wait that found nothing.
func (s *Service) park(r longpoll.Request, w *longpoll.Wait, q request) longpoll.Result {
	w.Place = q.Place
	res := s.polls.Park(r, w)
	if res == longpoll.Parked && s.mayHaveMessages(q) { // something has come since the read
		s.polls.Wake(q.Place)
	}
	return res
}

// deadline returns until when a request may wait.
func (s *Service) deadline(born, poll int64) time.Time {
	left := min(poll, longpoll.MaxWait.Milliseconds())
	if left > 0 {
		left -= s.age(born)
	}
	return s.clock.Now().Add(time.Duration(left) * time.Millisecond)
}

// wait parks a POP that found nothing. If it returns false the caller answers.
func (op *popOp) wait(replier remoting.Replier) bool {
	op.replier = replier
	op.poll.Conn, op.poll.Until = replier.Conn(), op.s.deadline(op.req.BornTime, op.req.PollMillis)
	op.kept = longpoll.Own(op.kept, &op.req.Group, &op.req.Topic, &op.req.ExprType, &op.req.Expr, &op.req.AttemptID)
	return op.park()
}

func (op *popOp) park() bool {
	// Clients ask for any queue with any number below zero.
	place := longpoll.Place{Topic: op.topic.Name, Group: op.group.Name, Queue: max(op.req.QueueID, longpoll.AnyQueue)}
	switch op.s.park(op, &op.poll, request{place, op.req.Order, string(op.req.AttemptID)}) {
	case longpoll.Parked:
		return true
	case longpoll.Full:
		op.fail(wire.RespPollingFull, "too many requests wait for messages already")
	}
	return false
}

// Wants implements longpoll.Request.
func (op *popOp) Wants(a store.Arrival) bool {
	return a.Offset%wakeEvery == 0 || op.want == nil || op.want.MatchCode(a.TagsCode) && op.want.MatchProperties(a.Properties)
}

// Retry implements longpoll.Request.
func (op *popOp) Retry() {
	if op.replier.Conn().Err() != nil {
		op.release()
		return
	}
	if op.check() {
		op.pop()
		if op.code == wire.RespPollingTimeout && op.park() {
			return
		}
	}
	op.replier.ReplyAppend(op)
	op.release()
}

// Discard implements longpoll.Request.
func (op *popOp) Discard() { op.release() }

// mayHaveMessages reports whether a POP might find something now. It does not read
// messages.
func (s *Service) mayHaveMessages(w request) bool {
	t := s.cfg.Topics.Lookup(w.Topic)
	if t == nil {
		return true // the client has to hear that
	}
	from, to := int32(0), t.ReadQueues
	if w.Queue >= 0 {
		from, to = w.Queue, w.Queue+1
	}
	if s.queuesMayHave(w, w.Topic, from, to) {
		return true
	}
	if w.order {
		return false
	}
	for _, name := range retryTopics(w.Group, w.Topic) {
		if r := s.cfg.Topics.Lookup(name); r != nil && !s.foreign(w.Group, name) && s.queuesMayHave(w, name, 0, r.ReadQueues) {
			return true
		}
	}
	return false
}

func (s *Service) queuesMayHave(w request, topic string, from, to int32) bool {
	name, group := []byte(topic), []byte(w.Group)
	for id := from; id < to; id++ {
		if s.store.MaxOffset(topic, id) <= s.peekOffset(name, group, topic, id) {
			continue
		}
		k := queueKey{topic, w.Group, id}
		if s.locks.isLocked(k) || w.order && s.orders.blocked(k, []byte(w.attempt), 0) {
			continue // the request that reads it, or the end of the block, wakes those that wait
		}
		return true
	}
	return false
}

func retryTopics(group, topic string) [2]string {
	return [2]string{wire.PopRetryTopic(group, topic), wire.PopRetryTopicV2(group, topic)}
}
