package consume

import (
	"errors"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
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
	if q.c.leases.Kind() != lease.None {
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

// checkMark goes back if the broker has replaced the last message that was pulled, here or by the previous owner.
func (p *puller) checkMark() error {
	q, s := p.q, &p.status
	readsMark := p.inherited && !p.markRead && p.commitsMarks()
	if q.markCheckedOn == s.conn && !readsMark || s.replica {
		return nil
	}
	at := q.topic.start.Place(q.key)
	at.Addr = s.connAddr
	replaced, err := p.replacedSince(at, q.mark)
	if err == nil && replaced == offset.None && readsMark {
		var committed offset.Mark
		if committed, err = offset.At(p.rt, at).Mark(p.ctx); committed > q.mark {
			q.mark = committed
			replaced, err = p.replacedSince(at, committed)
		}
	}
	if err == nil && q.mark == 0 && p.commitsMarks() {
		err = p.markStart(at)
	}
	switch {
	case p.ctx.Err() != nil:
		return errInterrupted
	case client.BrokerAway(err), s.deleted && errors.Is(err, rocketmq.ErrTopicNotFound):
		return err
	case err != nil:
		q.c.log.Debug("cannot check whether the broker has lost messages", "queue", q.key, "err", err)
	}
	q.markCheckedOn, p.markRead = s.conn, true
	if replaced == offset.None || replaced >= p.Next() {
		return nil
	}
	q.mark = 0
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

// markStart marks the message before the puller's position, for a group that has pulled none: it is new, or other clients
// have read the queue. If the broker loses that message, new ones get offsets before the position.
func (p *puller) markStart(at client.Place) error {
	queue := offset.At(p.rt, at)
	mark, err := queue.MarkBefore(p.ctx, p.Next())
	if mark == 0 {
		return err
	}
	p.q.mark = mark
	p.commits.SetMark(mark)
	return queue.CommitMark(p.ctx, mark)
}

// replacedSince is [offset.Queue.Replaced] for the puller's position.
func (p *puller) replacedSince(at client.Place, mark offset.Mark) (int64, error) {
	if mark == 0 {
		return offset.None, nil
	}
	// A new master of the bundled broker moves a group back if its first pull is beyond the end that the queue had.
	// That pull must not be the one at the mark, which is earlier if the subscription has filtered messages out.
	next, _, reset, err := p.rt.PeekReset(p.ctx, at, p.Next())
	if reset {
		p.q.resetAnnounced(p.cursor, next)
	}
	if err != nil || p.ctx.Err() != nil {
		return offset.None, err
	}
	return offset.At(p.rt, at).Replaced(p.ctx, mark, p.Next())
}

// commitsMarks reports whether the next owner gets the mark. A static topic has no queue to spare for it.
func (p *puller) commitsMarks() bool { return p.q.c.offsets.atBrokers() && !p.q.topic.static() }

// noteNewest marks the last message that was pulled.
func (p *puller) noteNewest(v *rocketmq.MessageView) {
	mark := offset.MarkOf(v.Offset, v.StoredAt)
	if mark == 0 {
		return
	}
	p.q.mark = mark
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
