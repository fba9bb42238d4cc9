package consume

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Pulling as Java's push consumer does it: waiting up to 15 s at the broker, and at most 30 s in all.
const (
	pullSuspend  = client.PullTime
	pullDeadline = 30 * time.Second

	flowControlDelay = 20 * time.Millisecond // after code 215, as in Java
	// replicaPause is how long a replica that failed is not asked again, whatever the
	// master suggests.
	replicaPause = 30 * time.Second
	// For settleTime a new master may refuse pulls, because it has not had a heartbeat yet. They
	// are repeated after settleDelay.
	settleTime  = time.Second
	settleDelay = 100 * time.Millisecond
	// spareEvery is how often a queue that lacks spare bytes looks whether others have made room. Its own
	// handlers may hang.
	spareEvery = 250 * time.Millisecond
)

var pullRetry = retry.Policy{Min: time.Second, Max: 5 * time.Second}

var (
	errReplicaDown = errors.New("the replica that the master suggests cannot be reached")
	// errInterrupted ends a step of the loop that has to begin again. It is no failure.
	errInterrupted = errors.New("interrupted")
)

// pullStatus is what others can know about the pulls of a cursor.
type pullStatus struct {
	asked    string // where the last pull went, or waits for a connection
	replica  bool   // that is not the master
	conn     *remoting.Conn
	connAddr string
	sentAt   time.Time

	answeredAt time.Time // of the last successful answer
	max        int64     // the end of the queue, as of that answer
	unsure     bool      // that came from a replica without a master, which may lack messages
	deleted    bool      // since then, the master has said that the topic does not exist
	failures   int       // in a row
	err        error
}

// A puller is the state of the goroutine while it pulls one cursor.
type puller struct {
	*cursor
	rt      *client.Runtime
	ctx     context.Context // ends with cursor.pulling, and when the queue is interrupted
	request pullRequest
	lease   *client.Lease // of the connection for the next pull

	suggested int64     // id of the broker that the last answer suggests
	noReplica time.Time // until then no replica is asked
	pageSize  int64     // what the last page needed of the client's budget
	empties   int       // answers in a row that came at once and brought nothing
	damaged   int       // answers in a row whose first record could not be decoded
	unmoved   bool      // the last answer moved the offset to where it was
	untilSync int       // messages until commitAhead is due

	others     groupcheck.Uncovered // see pull_filter.go
	unfiltered bool                 // its pulls ask for all messages

	copies recentCopies // only in an overflow topic

	sentAway bool // the last connection ended with GO_AWAY

	wasAway  bool  // a connection has ended since the owner was checked; see pull_check.go
	markRead bool  // the mark of the previous owner has been checked
	markedAt int64 // the last position whose mark was asked for
	tail     tail  // see holdTail
}

func (cur *cursor) newPuller() *puller {
	return &puller{
		cursor: cur, rt: cur.q.c.cfg.Runtime, suggested: client.MasterID,
		request: pullRequest{cur: cur, pulling: cur.pulling, answers: make(chan answer, 1)},
	}
}

// pull fills the cache until the cursor ends.
func (cur *cursor) pull() {
	p := cur.newPuller()
	defer p.close()
	if p.commitsMarks() && cur.q.mark != 0 {
		cur.commits.SetMark(cur.q.mark)
	}
	if cur.keepsList() {
		listing := run.NewGroup(cur.pulling)
		defer listing.Stop()
		listing.Go(cur.keepList)
	}
	for p.resume() {
		err := p.awaitRoom()
		if err == nil {
			err = p.connect()
		}
		if err == nil {
			err = p.awaitRetries()
		}
		if err == nil {
			err = p.checkOwner()
		}
		if err == nil {
			err = p.checkFinished()
		}
		if err == nil {
			err = p.checkMark()
		}
		if err == nil {
			err = p.passTail()
		}
		if err == nil {
			err = p.checkTopic()
		}
		if err == nil {
			err = p.nextPage()
		}
		if err != nil && err != errInterrupted {
			p.backOff(err)
		}
	}
}

// resume renews ctx after an interruption. It returns false if the cursor has ended.
func (p *puller) resume() bool {
	if p.ctx == nil || p.ctx.Err() != nil {
		p.q.mu.Lock()
		p.ctx, p.q.interrupt = context.WithCancel(p.pulling)
		p.q.mu.Unlock()
	}
	return p.pulling.Err() == nil
}

func (p *puller) close() {
	p.lease.End(0)
	p.request.abandon()
	p.ReleaseBudget()
	if w := p.window.Load(); w != nil {
		w.Close()
	}
}

func (p *puller) waitFor(w wait) { p.wait.Store(uint32(w)) }

// awaitRoom waits while the topic is paused or the cache is full.
func (p *puller) awaitRoom() error {
	for {
		w := p.obstacle()
		if p.unload() || p.q.topic.paused.Load() {
			w = waitResume
		}
		// The wait is published, and the room is looked at once more: whoever made some before has not seen it.
		if before := wait(p.wait.Swap(uint32(w))); w == waitAnswer {
			return nil
		} else if before != w {
			continue
		}
		if p.feed != nil {
			p.feed.NoteFull()
			run.Kick(p.overtaken)
		}
		var again <-chan time.Time
		if w == waitSpare {
			again = time.After(spareEvery)
		}
		select {
		case <-p.q.wake:
		case <-again:
		case <-p.ctx.Done():
			return errInterrupted
		}
	}
}

// unload drops the cache if the application has paused the queue and others need its memory. It reports
// whether the queue must stay empty.
func (p *puller) unload() bool {
	if !p.mustUnload() {
		return false
	}
	p.q.mu.Lock()
	p.Drop()
	p.q.mu.Unlock()
	p.resetWindow()
	return true
}

// server returns where to pull next, and whether that is a replica.
//
// The master may suggest a replica for messages that it would have to read from its disk. While no master
// answers, a replica serves the messages that it has received, and keeps the offsets. Ordered queues wait for
// the master, because it has the locks.
func (p *puller) server() (addr string, replica bool) {
	r := p.q.topic.route.Load()
	if r == nil {
		return "", false
	}
	b := r.Brokers[p.q.host()]
	switch suggested := b.Addrs[p.suggested]; {
	case p.suggested != client.MasterID && suggested != "" && !p.rt.Down(suggested):
		addr = suggested
	case p.q.ordered():
		addr = b.Master()
	default:
		addr = p.rt.Reader(b)
	}
	return addr, addr != b.Master()
}

// connect chooses the server, and makes a connection to it if there is none.
func (p *puller) connect() error {
	q, s := p.q, &p.status
	addr, replica := p.server()
	if addr != s.asked || replica != s.replica {
		q.mu.Lock()
		s.asked, s.replica = addr, replica
		q.mu.Unlock()
		p.resetWindow()
	}
	if s.conn != nil && s.connAddr == addr && s.conn.Err() == nil {
		return nil
	}
	p.waitFor(waitConn)
	if p.lease == nil || p.lease.Addr != addr {
		p.lease.End(0)
		p.lease = p.rt.LeasePullConn(addr)
	}
	if replica && p.suggested != client.MasterID && !p.rt.RetryAt(addr).IsZero() {
		return errReplicaDown // ask the master instead of waiting for the next dial
	}
	conn, err := q.c.dial(p.ctx, p.lease.ConnID)
	if p.ctx.Err() != nil {
		return errInterrupted
	} else if err != nil {
		return err
	}
	q.mu.Lock()
	again := p.sentAway || s.conn != nil && s.conn != conn // the one before broke
	late := s.conn == nil && (p.commits.FollowsAbsence() || time.Since(p.made) > q.c.requestTimeout())
	p.sentAway = false
	s.conn, s.connAddr = conn, addr
	q.mu.Unlock()
	if p.wasAway = p.wasAway || again || late; !p.wasAway {
		p.commits.NoteConn(conn, addr)
	}
	if again {
		p.resetWindow() // behind the proxy, its pages have come over other connections
		if q.c.member != nil {
			q.c.member.Filters().Outdate() // A notice may have been lost.
		}
		q.c.commitSoon()
	}
	return nil
}

// retriesEvery is how often a member that pops behind a proxy asks for the end of the group's retry queue.
const retriesEvery = 5 * time.Second

// avoidsPulls reports whether the member pops behind a proxy. There the broker takes the group's last request
// for its type, and leaves the retries of POP out of the lag of a group that pulls.
func (q *queue) avoidsPulls() bool {
	return q.c.role.consumeType == wire.ConsumePop && q.topic.proxied()
}

// awaitRetries lets a member that avoids pulls go on only if the queue has new messages.
func (p *puller) awaitRetries() error {
	q := p.q
	if !q.avoidsPulls() {
		return nil
	}
	end, err := q.topic.start.Queue(q.key).End(p.ctx)
	if err != nil || end != p.Next() {
		return nil // The pull reports what is wrong.
	}
	p.noteEnd(end)
	clock.Sleep(p.ctx, clock.Real(), retriesEvery)
	return errInterrupted
}

// nextPage takes the next page from the window, or pulls it.
func (p *puller) nextPage() error {
	next := p.Next()
	if w := p.window.Load(); w != nil && w.Covers(next) {
		return p.takeAhead(w, next)
	}
	if err := p.reserve(next); err != nil {
		return err
	}
	a, err := p.exchange(next)
	if err == nil {
		a.Took = time.Since(p.status.sentAt)
		err = p.checkFilters()
	}
	if err == nil {
		err = p.checkTopicAfterPause(&a)
	}
	if err != nil {
		p.request.unreserve()
		p.Limits.Budget.Release(a.Charge)
		return err
	}
	return p.handle(&a)
}

// reserve waits for room in the client's budget if the queue has a backlog.
//
// The size of an answer is unknown when a pull is sent, and the long polls of idle queues must not hold any of the
// budget. So a page is admitted when it arrives. If there is no room it is dropped, and pulled again once its
// size has been reserved. A queue with a backlog reserves the size of its last page in advance.
func (p *puller) reserve(next int64) error {
	b := p.Limits.Budget
	if next >= p.status.max || p.status.failures > 0 || p.pageSize == 0 {
		return nil
	}
	if !b.TryReserve(p.pageSize) {
		p.waitFor(waitBudget)
		if b.Await(p.ctx, p.pageSize) != nil {
			return errInterrupted
		}
		if p.q.topic.paused.Load() || p.status.conn.Err() != nil { // that may have taken long
			b.Release(p.pageSize)
			return errInterrupted
		}
	}
	p.request.reserved.Store(p.pageSize)
	return nil
}

// exchange sends a pull and waits for its answer.
func (p *puller) exchange(next int64) (answer, error) {
	conn := p.status.conn
	token, err := conn.Start(&p.request, p.prepare(next), remoting.Try)
	if err != nil {
		return answer{}, err
	}
	p.fillWindow()
	for {
		select {
		case a := <-p.request.answers:
			return a, a.err
		case <-p.ctx.Done():
		}
		if !p.resume() {
			p.lease.End(pullDeadline)
			if !p.commits.Voided() { // else its answer may bring a reset for the next cursor
				conn.Cancel(token)
			}
			return answer{}, errInterrupted
		}
		if addr, _ := p.server(); (addr != "" && addr != p.status.asked || p.mustUnload()) && conn.Cancel(token) {
			return answer{}, errInterrupted
		}
	}
}

// prepare sets the request, and returns its deadline.
func (p *puller) prepare(next int64) time.Time {
	q, t, s, h := p.q, p.q.topic, &p.status, &p.request.h
	broker := h.BrokerName
	if host := q.host(); string(broker) != host {
		broker = []byte(host)
	}
	// Each pull has the filter. Otherwise the broker would apply the group's subscription with the
	// highest version, which may be that of a former member whose clock was ahead.
	*h = wire.PullRequest{
		Group: q.c.groupWire, Topic: t.wireBytes, QueueID: int32(q.key.ID), BrokerName: broker, Offset: next,
		SysFlag: wire.PullSuspend | wire.PullSubscription, SuspendMillis: pullSuspend.Milliseconds(),
		Subscription: t.exprBytes, SubVersion: t.version.Load(), ExpressionType: t.exprType,
	}
	if p.unfiltered {
		h.Subscription, h.ExpressionType = []byte(filter.All), []byte(filter.TypeTag)
	}
	h.MaxMsgs, h.MaxMsgBytes = p.pageLimits()
	q.mu.Lock()
	first := s.sentAt.IsZero()
	s.sentAt = time.Now()
	committed, commits := p.offsetForPullLocked()
	q.mu.Unlock()
	p.waitFor(waitAnswer)
	if commits {
		h.CommitOffset = committed
		h.SysFlag |= wire.PullCommitOffset
	}
	if !t.proxied() {
		return s.sentAt.Add(pullDeadline)
	}
	q.c.commitSoon()
	if next >= s.max && !first && s.failures == 0 {
		return s.sentAt.Add(pullDeadline)
	}
	// Apache's proxy can drop the answer if queues share a connection. So a pull that may meet a backlog is not
	// held, and can be repeated soon. Each repetition gets more time, in case the network is just slow.
	h.SysFlag, h.SuspendMillis = h.SysFlag&^wire.PullSuspend, 0
	return s.sentAt.Add(retry.Policy{Min: p.rt.RequestTimeout(), Max: pullDeadline}.Delay(s.failures))
}

// backOff notes a failure, and waits until the next pull is due.
func (p *puller) backOff(err error) {
	q, s := p.q, &p.status
	pause, failures := pullRetry.Delay(s.failures), s.failures+1
	refusal, refused := errors.AsType[*rocketmq.BrokerError](err)
	timeout := errors.Is(err, remoting.ErrTimeout)
	q.mu.Lock()
	switch {
	case errors.Is(err, remoting.ErrGoAway):
		pause, s.conn = 0, nil // the broker restarts: connect again
		p.sentAway = true
	case errors.Is(err, remoting.ErrBusy), refused && refusal.Code == rocketmq.CodeFlowControl:
		pause = flowControlDelay
	case timeout && q.topic.proxied():
		pause = rand.N(pause) // or the answers to several queues would come together again
	case refused && !s.replica && time.Since(q.changedAt) < settleTime:
		pause, failures = settleDelay, 0
	}
	if p.suggested != client.MasterID {
		p.suggested, p.noReplica = client.MasterID, time.Now().Add(replicaPause)
	}
	if next, _ := p.server(); next != "" && next != s.asked {
		pause, failures = 0, 0 // the failure says nothing about that server
	}
	s.failures, s.err = failures, err
	q.mu.Unlock()

	pulled := wait(p.wait.Swap(uint32(waitBackoff))) == waitAnswer
	p.resetWindow()
	if s.conn == nil || s.conn.Err() != nil {
		p.rt.Suspect(s.asked)
		q.lease.Doubt()
	}
	if q.topic.proxied() && client.BrokerAway(err) { // The connection to the proxy outlasts a restart of the broker.
		p.q.markCheckedOn = nil
		p.rt.Liveness(s.asked, q.host()).SuspectBehindProxy(q.topic.wireName)
	}
	if pulled && timeout && p.lease.Shared() {
		q.c.log.Warn("the proxy has not answered a pull, so a reset of the queue may be lost; "+
			"it can drop answers to a client with this many queues", "queue", q.key)
	}
	q.c.log.Debug("pull failed", "queue", q.key, "again_in", pause, "err", err)
	p.pause(pause)
}

// pause waits for some time, or until the servers have changed and one of them may answer.
func (p *puller) pause(d time.Duration) {
	p.waitFor(waitBackoff)
	for until := time.Now().Add(d); !clock.Sleep(p.ctx, clock.Real(), time.Until(until)) && p.resume(); {
		if addr, _ := p.server(); addr != "" && !p.rt.Down(addr) {
			return
		}
	}
}

// withoutMaster reports whether the queue's broker has no master that answers.
func (q *queue) withoutMaster() bool {
	master := q.topic.masterOnly(q.host())
	return master == "" || q.c.cfg.Runtime.Down(master)
}
