package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Dead letters are ordinary messages of the topic %DLQ%group. To resend one it is
// copied to a retry topic, which only this group consumes, with a new count of
// attempts. The dead letter itself stays until its log file is deleted.

// resendLimit is the maximum number of retries to send with a copy. Without it,
// a broker would apply the maximum of the group, which may be 0.
const resendLimit = 16

// ResendResult is a dead letter that was resent to its group, or discarded.
type ResendResult struct {
	ID       string         // the message id, see rocketmq.MessageView.ID
	OriginID string         // the offset id of the original message
	Topic    string         // the original topic
	Queue    rocketmq.Queue // the queue of the dead letter
	Offset   int64          // the offset of the dead letter
}

// Resend delivers dead letters of a group to the group again. They arrive like
// retries, with their original topic, keys, tag and id, and start with attempt 1.
// Other groups do not receive them. No member of the group needs to be online.
//
// Without ids, Resend sends the dead letters that are neither resent nor discarded,
// oldest first. Brokers keep its position as the group's offset in the dead-letter
// topic. After an error call Resend again; a message may then be delivered twice.
//
// Up to 64 letters are sent at a time. Those with the same sharding key keep their order, and so do
// those without one, at the cost of a round trip for each. Letters that show that their consumer was not
// ordered are sent in any order: those that have been through retries or POP, or whose error a
// consumer.Push has stored. So the results may include some after one that has failed; the next call
// leaves those out.
//
// With ids, it searches all dead letters of the group and sends those with one of the
// ids: the message id, the offset id of the original message (ORIGIN_MESSAGE_ID), or
// that of the dead letter. Each message is sent once. An id that is not found is
// reported as [rocketmq.ErrNotFound]. An empty slice of ids that is not nil is an error.
//
// A dead letter that is damaged in the broker's store is never sent. Resend sends the others,
// and returns an error that names it. Without ids, the next call continues after it.
//
// If the group has never had a dead letter, the error is both [rocketmq.ErrTopicNotFound] and
// [rocketmq.ErrNotFound]. At a busy broker, Resend may see a new dead letter only after a few seconds.
//
// While a member holds a lock, Apache's brokers of 5.x move a resent message straight back to the dead letters. So for
// ordered members that are running, Resend lets the broker make the copy, which arrives after the first delay level, by default
// a second. Apache's clients, and members of 5a47fc25 or earlier, then go on counting its attempts.
//
// FIFO consumers of gRPC never receive resent messages. So for a group with [Group.Ordered], the error is
// [rocketmq.ErrUnsupported], unless its members, or its last ones, use remoting. It always is for a group that follows lite topics.
//
// For a group that only receives by POP, as consumer.Simple and gRPC do, messages go to the topic
// %RETRY%group_topic. Access control and Apache's brokers treat group_topic as a group. Apache's
// create it, or else it must exist. The topic stays until both groups are deleted. [Client.Lag] counts
// its first messages only once a member has asked for messages.
//
// With enableRetryTopicV2, rmqbroker takes them in %RETRY%group+topic, but Apache's brokers do not.
// The error is [rocketmq.ErrUnsupported] if they do not read the first topic
// (retrieveMessageFromPopRetryTopicV1=false), or another group does.
//
// While no member is online, Resend expects the kind of member that the group has had. If another kind
// starts and does not get the messages, [Client.MoveRetries] delivers them.
func (a *Client) Resend(ctx context.Context, group string, ids ...string) ([]ResendResult, error) {
	return a.ResendSelected(ctx, group, DeadLetterSelection{IDs: ids})
}

// ResendSelected is like [Client.Resend] for the dead letters of a selection. The others stay pending.
//
// Resend's position stops at the first letter that is not selected. After it, only the broker's index
// shows which were resent. At brokers without one, later calls send them again.
func (a *Client) ResendSelected(ctx context.Context, group string, sel DeadLetterSelection) ([]ResendResult, error) {
	return a.settle(ctx, group, sel, sendingAgain)
}

// resending is the state of a call that goes through dead letters, at one broker.
type resending struct {
	a              *Client
	rt             *client.Runtime
	group, topic   string // on the wire
	done           []ResendResult
	readsRetries   bool                     // checkReadsRetries has passed
	refusesV2      bool                     // the broker has refused a send to %RETRY%group+topic
	popTopics      map[string]string        // results of popRetryTopic, by original topic
	ordered        bool                     // the group's setting
	losesSendBacks bool                     // the group's retryQueueNums make a broker drop or strand what is sent back
	locked         bool                     // the broker makes dead letters of copies, because the group has locks
	lockChecked    bool                     // checkLocks has asked the members
	members        *wire.ConsumerConnection // nil until the current batch has asked
	histories      map[string]retryHistory  // by original topic
	moveTo         retryKind                // set by MoveRetries
	marked         []string                 // by markPopTopic
	batchSize      int
	pending        map[[2]string]bool // the id and origin of each pending letter so far

	sel             DeadLetterSelection
	discards        bool // instead of resending
	hasDiscardTopic bool
	marksEnd        int64 // the offset after the last mark that was stored; 0: none was
}

func (a *Client) newResending(rt *client.Runtime, group string) *resending {
	group = rt.Wrap(group)
	return &resending{
		a: a, rt: rt, group: group, topic: wire.DLQTopic(group),
		popTopics: map[string]string{}, histories: map[string]retryHistory{}, pending: map[[2]string]bool{},
	}
}

// wantedIDs has the ids to resend. All brokers share it.
type wantedIDs struct {
	ids []string

	mu    sync.Mutex
	found map[string]bool
	// damage names the dead letters that could not be searched.
	damage error
}

// of returns the wanted ids that name a dead letter.
func (w *wantedIDs) of(r *record) []string {
	return slices.DeleteFunc([]string{r.id(), r.originID(), r.offsetID()}, func(id string) bool { return id == "" || !slices.Contains(w.ids, id) })
}

// claim reports whether a dead letter is the first one to be found for its ids.
func (w *wantedIDs) claim(r *record) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	ids := w.of(r)
	first := !slices.ContainsFunc(ids, func(id string) bool { return w.found[id] })
	for _, id := range ids {
		w.found[id] = true
	}
	return first
}

func (w *wantedIDs) noteDamage(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.damage = errors.Join(w.damage, err)
}

func (w *wantedIDs) missing(group string) (err error) {
	for _, id := range w.ids {
		if !w.found[id] && w.damage != nil {
			return fmt.Errorf("message %s is not among the readable dead letters of group %s: %w", id, group, w.damage)
		}
		if !w.found[id] {
			err = errors.Join(err, notFound("message %s is not a dead letter of group %s", id, group))
		}
	}
	return err
}

// errReturned ends a resend, because the other dead letters would be returned as well.
var errReturned = errors.New("the broker moved the message back to the dead letters, because the group has locked a queue: stop its ordered consumers, and wait a minute")

// errFIFO ends a resend, too.
var errFIFO = fmt.Errorf("the group is ordered, and FIFO consumers of gRPC read no retries; "+
	"resend while a member over remoting runs, "+
	"or send them to their topic again, for all its groups, with rmq topic copy: %w", rocketmq.ErrUnsupported)

// errNoOrigin is the error for a dead letter that has never been a retry.
var errNoOrigin = errors.New("the dead letter does not say which topic it was sent to")

// some resends the wanted dead letters of a queue, for each id the latest one, or discards all of them.
func (s *resending) some(ctx context.Context, c *cursor, wanted *wantedIDs) (err error) {
	var found, latest []*record
	for r, err := range inOrder(ctx, []*cursor{c}) {
		if err != nil {
			return err
		}
		if len(wanted.of(r)) > 0 {
			found = append(found, r)
		}
	}
	wanted.noteDamage(damage(c))
	for _, r := range slices.Backward(found) {
		if wanted.claim(r) || s.discards {
			latest = append(latest, r)
		}
	}
	for slices.Reverse(latest); len(latest) > 0 && !errors.Is(err, errReturned) && !errors.Is(err, errFIFO) && !errors.As(err, new(liteError)); {
		var batch []*letter
		batch, latest = s.nextBatch(latest)
		s.handleBatch(ctx, batch)
		var untried []*record
		for _, l := range batch {
			if l.err != nil {
				err = errors.Join(err, l.err)
			} else if !l.done {
				untried = append(untried, l.record)
			}
		}
		if len(untried) > 0 {
			latest = append(untried, latest...)
		}
	}
	return err
}

// send copies a dead letter to the retry topic on the same broker.
func (s *resending) send(ctx context.Context, l *letter) error {
	if s.locked && s.canSendBack(l) {
		return s.sendBack(ctx, l)
	}
	rec, topic, origin := l.record, l.originTopic(), l.originID()
	h := wire.SendRequest{Group: []byte(s.group), Topic: []byte(l.to), DefaultTopicQueues: 4, MaxReconsumeTimes: resendLimit}
	set := []string{wire.PropRetryTopic, topic, wire.PropOriginMessageID, origin, wire.PropWait, "true"} // check reads it
	if wait, ok := wire.ParseRetryWait(rec.Properties.Text(wire.PropRetryWait), rec.ReconsumeTimes); ok && s.moveTo != eitherRetries {
		set = append(set, wire.PropRetryWait, wire.RetryWait{Due: wait.Due, Sent: wait.Sent}.String()) // It may not be due yet.
	}
	req := view.Copy(&rec.Record, h, set...)
	var res wire.SendResponse
	f, err := request(ctx, s.rt, rec.addr, req)
	if errors.Is(err, rocketmq.ErrNotDurable) {
		l.done = true // it is stored
		return nil
	}
	if l.to == wire.PopRetryTopic(s.group, topic) && refused(err, rocketmq.Code(wire.RespSubscriptionGroupNotExist)) {
		return fmt.Errorf("%w; the broker takes the retry topic of POP for that of a group, so create a group %s and resend again",
			err, strings.TrimPrefix(l.to, wire.RetryPrefix))
	}
	if err == nil {
		err = res.DecodeExt(f)
	}
	if err == nil {
		if l.copyID = string(res.OffsetMsgID); l.copyID == "" {
			err = errors.New("the broker's answer has no id")
		}
	}
	return err
}

// check returns an error if the broker moved the copy to the dead letters.
func (s *resending) check(ctx context.Context, addr, topic, id string) error {
	_, phy, err := wire.ParseOffsetMsgID(id)
	if err != nil {
		return err
	}
	f, err := request(ctx, s.rt, addr, &wire.Command{Code: wire.ReqViewMessageByID, Ext: &wire.ViewMessageRequest{Offset: phy, Topic: topic}})
	if err != nil {
		return fmt.Errorf("it has been sent, but it is unknown whether the broker has moved it back to the dead letters: %w", err)
	}
	var rec wire.Record
	if _, err := wire.DecodeRecord(f.Body, &rec); err != nil {
		return err
	}
	if string(rec.Topic) == s.topic {
		return errReturned
	}
	return nil
}
