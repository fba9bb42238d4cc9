package consume

import (
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broken connection or a failed pull may hide two things. The member may have been out of its group, and others have
// read the queue. Or the broker has lost its last messages, and their offsets stand for others now. A puller checks both
// before it goes on. Only a broker that is away holds it up: a consumer that may not ask for something must still get its messages.

// checkOwner gives the queue up if another member has had it since the last pull.
func (p *puller) checkOwner() error {
	q := p.q
	if !p.wasAway {
		return nil
	}
	if q.c.leases.HandsOver() {
		if err := p.compareWithGroup(); err != nil {
			return err
		}
	}
	p.wasAway = false
	p.commits.NoteConn(p.status.conn, p.status.connAddr)
	return nil
}

func (p *puller) compareWithGroup() error {
	q := p.q
	q.lease.Check(p.ctx)
	at := q.topic.start.Place(q.key)
	stored, err := offset.At(p.rt, at).Committed(p.ctx)
	if client.BrokerAway(err) && at.Addr == p.status.connAddr {
		return err
	}
	if p.commits.Overtaken(stored.Offset, q.resumeOffset(), at.Addr) {
		q.lease.GiveUp(overtaken)
	}
	if p.ctx.Err() != nil {
		return errInterrupted
	}
	return nil
}

// checkMark goes back if the broker has replaced the last message that was passed, here or by the previous owner.
func (p *puller) checkMark() error {
	q, s := p.q, &p.status
	readsMark := p.inherited && !p.markRead && p.commitsMarks()
	if q.markCheckedOn == s.conn && !readsMark || s.replica {
		return nil
	}
	queue := offset.At(p.rt, p.place())
	replaced, err := queue.Replaced(p.ctx, q.mark, p.Next())
	if err == nil && replaced == offset.None && readsMark {
		var committed offset.Mark
		if committed, err = queue.Mark(p.ctx); committed > q.mark {
			q.noteMark(committed)
			replaced, err = queue.Replaced(p.ctx, committed, p.Next())
		}
	}
	if err := p.afterCheck(err); err != nil {
		return err
	}
	q.markCheckedOn, p.markRead = s.conn, true
	return p.goBack(replaced)
}

// A topic can also be deleted and created again while Apache's broker holds a pull. Nothing in the response shows that.
const (
	// quietPull is the time between two responses that leads to a check of the topic. Tools take longer to replace one.
	quietPull = time.Second
	// topicCheckEvery is how often the topic is checked otherwise.
	topicCheckEvery = 10 * time.Second
)

// wasQuiet reports whether the topic could have been replaced since the last response.
func (q *queue) wasQuiet() bool { return time.Since(q.answeredAt) >= quietPull }

// checkTopicAfterPause makes a check of the topic due after a pull that was held, or sent after a pause. A consumer that keeps an order needs the
// result before it gets the messages. For others, that would add a round trip to the latency of a quiet queue.
func (p *puller) checkTopicAfterPause(a *answer) error {
	if p.q.wasQuiet() {
		p.q.anchorDue = time.Time{}
	}
	keepsOrder := p.q.ordered() || p.polled != nil
	if keepsOrder && a.code == wire.RespSuccess {
		return p.checkTopic()
	}
	return nil
}

// checkTopic goes back if the topic was created again.
func (p *puller) checkTopic() error {
	q := p.q
	if q.anchor == 0 || time.Now().Before(q.anchorDue) || p.status.replica || q.topic.static() {
		return nil
	}
	replaced, failed := q.topic.start.Recreated(p.ctx, p.place(), q.anchor, p.Next())
	if err := p.afterCheck(failed); err != nil {
		return err
	}
	q.anchorDue = time.Now().Add(topicCheckEvery)
	if failed == nil {
		q.anchor = q.mark
	}
	return p.goBack(replaced)
}

// tail is the end of a queue, if the filter has left out the last messages, and the connection that has said so.
type tail struct {
	end  int64
	conn *remoting.Conn
}

// holdTail returns where to continue after a response. If that has left out the messages from an offset to the end
// of the queue, passTail passes them. The broker could lose them before they have a mark, and nothing would show it.
func (p *puller) holdTail(h *wire.PullResponse, from, next int64) int64 {
	if next <= from || next != h.MaxOffset || from < h.MinOffset || p.status.replica || p.q.topic.static() {
		return next
	}
	p.tail = tail{next, p.status.conn}
	return from
}

// passTail marks a held tail, and continues after it. After a new connection or a pause, it is pulled again.
func (p *puller) passTail() error {
	held := p.tail
	p.tail = tail{}
	if held.conn != p.status.conn || held.end <= p.Next() || p.q.wasQuiet() {
		return p.markPosition(p.Next())
	}
	if err := p.markPosition(held.end); err != nil {
		return err
	}
	p.q.mu.Lock()
	defer p.q.mu.Unlock()
	if p.pulling.Err() == nil {
		p.skipLocked(held.end)
	}
	return nil
}

// markPosition marks the message before a position if no pull has returned that: the filter has left it out, the
// group is new, or other clients have read the queue. If the broker loses that message, new ones get offsets before the position.
func (p *puller) markPosition(next int64) error {
	q := p.q
	if next == p.markedAt || q.mark.Reaches(next) || p.status.replica || q.topic.static() {
		return nil
	}
	if w := p.window.Load(); w != nil && w.Covers(next) {
		return nil // The next page is on its way.
	}
	queue, first := offset.At(p.rt, p.place()), q.mark == 0
	mark, err := queue.MarkBefore(p.ctx, next)
	if p.status.conn.Err() != nil {
		return errInterrupted // The broker may have restarted, so the old mark has to be checked.
	}
	p.setMark(mark)
	if first && mark != 0 && p.commitsMarks() { // The offset may not move, and then no commit would take it along.
		err = queue.CommitMark(p.ctx, mark)
	}
	if err := p.afterCheck(err); err != nil {
		return err
	}
	p.markedAt = next
	return nil
}

// place returns the queue at the server that it is pulled from.
func (p *puller) place() client.Place {
	at := p.q.topic.start.Place(p.q.key)
	at.Addr, at.Pulled = p.status.connAddr, true
	return at
}

// afterCheck returns the error of a check if the puller has to wait and repeat it.
func (p *puller) afterCheck(err error) error {
	switch {
	case p.ctx.Err() != nil:
		return errInterrupted
	case client.BrokerAway(err), p.status.deleted && errors.Is(err, rocketmq.ErrTopicNotFound):
		return err
	case err != nil:
		p.q.c.log.Debug("cannot check whether the broker has lost messages", "queue", p.q.key, "err", err)
	}
	return nil
}

// goBack continues at the first offset that stands for another message than before, unless that is None.
func (p *puller) goBack(replaced int64) error {
	if replaced == offset.None {
		return nil
	}
	q := p.q
	q.forgetMarks()
	if replaced >= p.Next() {
		return nil
	}
	next := min(replaced, q.resumeOffset())
	q.c.log.Warn("the broker has lost messages that the group has read; going back to the first that has taken their place",
		"queue", q.key, "asked", p.Next(), "next", next)
	q.move(p.cursor, next, func(cur *cursor) {
		cur.commits.ClearMark()
		cur.polled.noteReset(p.cursor) // A Seek to a lost message would skip those that have replaced earlier ones.
	})
	p.stopPulling() // if the queue was stopped meanwhile
	return errInterrupted
}

// noteMark replaces the mark. The first one is also the anchor, because a later one may belong to a new topic already.
func (q *queue) noteMark(mark offset.Mark) {
	q.mark = mark
	if q.anchor == 0 {
		q.anchor, q.anchorDue = mark, time.Now().Add(topicCheckEvery)
	}
}

// forgetMarks is called when the marked messages are known to be gone.
func (q *queue) forgetMarks() { q.mark, q.anchor = 0, 0 }

// commitsMarks reports whether the next owner gets the mark. A static topic has no queue to spare for it.
func (p *puller) commitsMarks() bool { return p.q.c.offsets.atBrokers() && !p.q.topic.static() }

// setMark notes the last message that was passed, unless its mark is 0.
func (p *puller) setMark(mark offset.Mark) {
	if mark == 0 {
		return
	}
	p.q.noteMark(mark)
	if p.commitsMarks() {
		p.commits.SetMark(mark)
	}
}

// findRestart returns where to go on in a queue that ends before the offset at its master: the topic was created
// again, or the broker has lost messages. What was stored since is new, although its offsets are not.
func (p *puller) findRestart(h *wire.PullResponse) (int64, error) {
	q := p.q
	since := p.made
	switch {
	case q.mark != 0:
		since = q.mark.After()
	case p.status.answeredAt.IsZero():
		q.c.log.Warn("the queue ends before the offset of the group, and nothing tells which of its messages are new; reading all of them",
			"queue", q.key, "offset", p.Next(), "end", h.MaxOffset)
		return h.MinOffset, nil
	}
	first, err := q.topic.start.Queue(q.key).Search(p.pulling, since)
	return min(first, h.NextOffset), err
}
