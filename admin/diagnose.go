package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Reasons that only a [QueueDiagnosis] has. Members report the others.
const (
	StuckPaused     rocketmq.StuckReason = "paused"      // the application has paused the topic
	StuckNoMember   rocketmq.StuckReason = "no member"   // no member that subscribes to the topic is online
	StuckNoOwner    rocketmq.StuckReason = "no owner"    // members subscribe, but none has taken the queue
	StuckNoProgress rocketmq.StuckReason = "no progress" // the owner finishes nothing, and does not say why
	StuckUnknown    rocketmq.StuckReason = "unknown"     // it cannot be told whether the queue moves; see Error
	StuckBeyondEnd  rocketmq.StuckReason = "beyond end"  // the queue ends before the group's offset, so some clients miss new messages
	StuckHot        rocketmq.StuckReason = "hot"         // an ordered queue moves, but is far behind the others; never Stuck
)

// DiagnoseOptions has the settings for [Client.Diagnose].
type DiagnoseOptions struct {
	// StuckAfter is how long a queue must stand still to count as stuck. The default is 3 s. A call that is
	// ordinary for its member may take longer. [StuckHot] takes four times as long.
	StuckAfter time.Duration
	// Stacks asks members with a hanging handler for its stack, which pauses their process for a moment.
	Stacks bool
	// Failures sets [Diagnosis.Failures]. That reads up to 512 waiting retries of each delay at each broker.
	Failures bool
}

// Diagnosis says why a consumer group is behind.
type Diagnosis struct {
	Lag     GroupLag
	Members []GroupMember // sorted by client id; empty if the group is offline
	// Queues has those of Lag, and others in which a member is waiting; sorted.
	Queues []QueueDiagnosis
	// Failures says how often its handlers fail, which the lag does not show; see [DiagnoseOptions.Failures].
	Failures Failures
	// Err is set if the members could not be listed, so some may be missing. It always is with [GroupLag.LiteParent].
	Err error
}

// QueueDiagnosis says what a queue is waiting for.
type QueueDiagnosis struct {
	QueueLag
	Owner string // a client id; "" if there is none, or members share the queue
	// Reason is "" if the queue moves or has nothing to do. A busy queue may have one without being Stuck.
	Reason rocketmq.StuckReason
	Stuck  bool // For has reached StuckAfter, or the reason is StuckBeyondEnd
	// For is how long the queue has stood still. If no member can tell, it is the age of the first
	// waiting message, which may be longer.
	For   time.Duration
	Error string // of the last attempt or request, or what the reason is inferred from
	// Message is nil unless a single message is known to hold up the queue. It is never a guess: if a
	// member may just be slow, the reason is StuckUnknown.
	Message *BlockingMessage
	HotKey  string // with StuckHot, the key of most waiting messages; "" if none is known
}

// BlockingMessage is a message that holds up its queue. Only members of this SDK that have handlers
// report Failures. Java's have a Stack if it is clear which of their threads has the message.
type BlockingMessage struct {
	Offset   int64
	ID, Key  string // Key is the sharding key, or the one that the consumer has derived
	Failures int    // attempts that have failed
	Stack    string // of the handler, if it hangs and [DiagnoseOptions.Stacks] is set
}

// Summary describes the state of the queue in a phrase for people, without its Error. The wording may change.
func (q QueueDiagnosis) Summary() string {
	switch m := q.Message; {
	case m != nil && q.Reason == rocketmq.StuckSuspended && m.Failures > 1:
		return fmt.Sprintf("the message at offset %d has failed %d times", m.Offset, m.Failures)
	case m != nil && q.Reason == rocketmq.StuckSuspended && m.Failures == 1:
		return fmt.Sprintf("the message at offset %d has failed once", m.Offset)
	case m != nil && q.Reason == rocketmq.StuckSuspended:
		return fmt.Sprintf("the message at offset %d keeps failing", m.Offset)
	case m != nil && q.Reason == rocketmq.StuckHandler:
		return fmt.Sprintf("the handler of the message at offset %d has not returned", m.Offset)
	case q.Reason == StuckBeyondEnd:
		return fmt.Sprintf("the group is at offset %d, but the queue ends at %d", q.Offset, q.End)
	case q.Reason == StuckHot && q.HotKey != "":
		return fmt.Sprintf("it moves, but is %v behind, and most waiting messages have the key %q", rounded(q.Behind), q.HotKey)
	case q.Reason == StuckHot:
		return fmt.Sprintf("it moves, but is %v behind, unlike the other queues", rounded(q.Behind))
	}
	return cmp.Or(map[rocketmq.StuckReason]string{
		rocketmq.StuckLock:           "another client holds the lock of the queue",
		rocketmq.StuckEarlierHandler: "a handler from before a skip, a reset or a lost lock has not returned",
		rocketmq.StuckSuspended:      "a message keeps failing",
		rocketmq.StuckPostponed:      "the handlers have postponed their messages",
		rocketmq.StuckHandler:        "its handlers have not returned",
		rocketmq.StuckRetry:          "no broker stores the retry or dead letter of a failed message",
		rocketmq.StuckRate:           "the owner has reached its rate limit",
		rocketmq.StuckNoFreeHandler:  "other queues occupy all handlers of the owner",
		rocketmq.StuckFilter:         "the owner leaves the next messages to a member with another filter",
		rocketmq.StuckBroker:         "the owner's requests to the broker fail",
		rocketmq.StuckPulling:        "the broker has messages, but the owner's pulls return none",
		StuckPaused:                  "the application has paused the topic",
		StuckNoMember:                "no member that subscribes to the topic is online",
		StuckNoOwner:                 "no member has taken the queue",
		StuckNoProgress:              "the owner makes no progress",
		StuckUnknown:                 "it is unknown whether the queue moves",
	}[q.Reason], string(q.Reason))
}

const (
	defaultStuckAfter = 3 * time.Second
	// secondLook is longer than the second for which Java suspends a queue after a failure.
	secondLook = 1500 * time.Millisecond
	maxLooks   = 3
)

// Diagnose returns the lag of a group, and what each of its queues is waiting for. Members of this SDK
// that have handlers report that themselves. For others, such as Java's, it is inferred from their offsets
// and times; Diagnose may then wait up to 3 s to see whether a queue moves.
//
// Errors are those of [Client.Lag]. If members cannot be asked, their queues have the reason [StuckUnknown].
func (a *Client) Diagnose(ctx context.Context, group string, o DiagnoseOptions) (Diagnosis, error) {
	if err := o.check(); err != nil {
		return Diagnosis{}, err
	}
	lag, lagErr := a.Lag(ctx, group)
	if lagErr != nil && len(lag.Queues) == 0 && !isPartial(lagErr) {
		return Diagnosis{}, lagErr
	}
	lag.Group = cmp.Or(lag.Group, group)
	known := len(a.h.Runtime.Roster().Brokers())
	all, err := a.diagnose(ctx, []GroupLag{lag}, lagErr, o)
	if err != nil {
		return Diagnosis{}, err
	}
	return all[0], a.orNewlyMissing(ctx, "getting the lag of group "+group, known, lagErr)
}

// Diagnoses is [Client.Diagnose] for all groups of [Client.Lags]. It takes a few requests for each group.
func (a *Client) Diagnoses(ctx context.Context, o DiagnoseOptions) ([]Diagnosis, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	lags, lagErr := a.Lags(ctx)
	if len(lags) == 0 {
		return nil, lagErr
	}
	known := len(a.h.Runtime.Roster().Brokers())
	all, err := a.diagnose(ctx, lags, lagErr, o)
	return all, a.orNewlyMissing(ctx, "getting the lag of all groups", known, cmp.Or(err, lagErr))
}

func (o *DiagnoseOptions) check() error {
	if o.StuckAfter < 0 {
		return invalid("StuckAfter is %v, which is negative", o.StuckAfter)
	}
	o.StuckAfter = cmp.Or(o.StuckAfter, defaultStuckAfter)
	return nil
}

func isPartial(err error) bool { return errors.As(err, new(*PartialError)) }

// diagnosing is the state of a call of Diagnose or Diagnoses.
type diagnosing struct {
	DiagnoseOptions
	a       *Client
	rt      *client.Runtime
	brokers brokerSet
	silent  sync.Map // the error of each client or server that has timed out, so that its other groups do not wait, too
}

// examination is what is known of a group so far.
type examination struct {
	Diagnosis
	began     time.Time // when the ages of its messages were read
	members   []memberState
	earlier   [][]memberState // the members at the looks before
	undecided bool            // another look would tell more
}

func (a *Client) diagnose(ctx context.Context, lags []GroupLag, lagErr error, o DiagnoseOptions) ([]Diagnosis, error) {
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return nil, err
	}
	s := &diagnosing{DiagnoseOptions: o, a: a, rt: rt, brokers: responsive(brokers, lags, lagErr)}
	all, err := collect(ctx, lags, func(ctx context.Context, l GroupLag) ([]*examination, error) {
		e := &examination{Lag: l}
		s.addAges(ctx, l)
		e.began = time.Now()
		s.examine(ctx, e)
		return []*examination{e}, context.Cause(ctx)
	})
	for look := 1; look < maxLooks && err == nil; look++ {
		again := slices.DeleteFunc(slices.Clone(all), func(e *examination) bool { return !e.undecided })
		if len(again) == 0 {
			break
		}
		clock.Sleep(ctx, clock.Real(), secondLook)
		_, err = collect(ctx, again, func(ctx context.Context, e *examination) ([]struct{}, error) {
			e.earlier = append(e.earlier, e.members)
			s.examine(ctx, e)
			return nil, context.Cause(ctx)
		})
	}
	if err != nil {
		return nil, err
	}
	if o.Failures {
		s.addFailures(ctx, all)
	}
	return collect(ctx, all, func(ctx context.Context, e *examination) ([]Diagnosis, error) {
		if s.Stacks {
			s.addJavaStacks(ctx, e)
		}
		for i, q := range e.Queues {
			if e.Lag.beyondEnd(q.QueueLag) {
				e.Queues[i] = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner, Reason: StuckBeyondEnd, Stuck: true}
			}
		}
		s.markHot(ctx, e)
		a.identify(ctx, e.Queues)
		return []Diagnosis{e.Diagnosis}, context.Cause(ctx)
	})
}

// responsive leaves out the servers that have just failed, so that each group does not wait for them again.
func responsive(all brokerSet, lags []GroupLag, lagErr error) brokerSet {
	if partial, ok := errors.AsType[*PartialError](lagErr); ok {
		maps.DeleteFunc(all, func(name string, _ map[int64]string) bool { return partial.Failed[name] != nil })
	}
	for _, l := range lags {
		for _, name := range l.Stale {
			delete(all[name], client.MasterID)
		}
	}
	return all
}

// addAges sets the ages that Lags leaves out. After an error they stay unknown.
func (s *diagnosing) addAges(ctx context.Context, l GroupLag) {
	if l.Total() == 0 || l.Behind() > 0 {
		return
	}
	_, _ = gather(ctx, "", s.brokers, func(ctx context.Context, broker, addr string) ([]struct{}, error) {
		var here GroupLag
		var places []int
		for i := range l.Queues {
			if l.Queues[i].Queue.Broker == broker {
				here.Queues, places = append(here.Queues, l.Queues[i]), append(places, i)
			}
		}
		here.Group = l.Group
		err := setBehind(ctx, s.rt, addr, here)
		for k, i := range places {
			l.Queues[i].Behind = here.Queues[k].Behind
		}
		return nil, err
	})
}

// examine asks the members of a group, and judges its queues.
func (s *diagnosing) examine(ctx context.Context, e *examination) {
	conns, err := connections(ctx, s.rt, s.brokers, e.Lag.Group)
	e.members, _ = collect(ctx, conns, func(ctx context.Context, c Connection) ([]memberState, error) {
		return []memberState{s.ask(ctx, e.Lag.Group, c)}, nil
	})
	e.Members, e.Err = nil, err
	for _, m := range e.members {
		e.Members = append(e.Members, m.GroupMember)
	}
	markConflicts(e.Members)
	if e.Lag.LiteParent == "" {
		s.judge(ctx, e)
		return
	}
	e.Err = liteError{e.Lag.Group, e.Lag.LiteParent, liteMembers}
	for _, q := range e.Lag.Queues {
		d := QueueDiagnosis{QueueLag: q}
		if q.Lag > 0 {
			d.Reason = StuckUnknown
		}
		e.Queues = append(e.Queues, d)
	}
}

func (s *diagnosing) ask(ctx context.Context, group string, c Connection) memberState {
	done := s.a.takeTurn(ctx, c.ClientID)
	defer done()
	if err, ok := s.silent.Load(c.ClientID); ok {
		return memberState{Connection: c, Err: err.(error)}
	}
	m := askMember(ctx, s.rt, group, c, false)
	s.noteTimeout(c.ClientID, m.Err)
	hangs := func(r wire.QueueReport) bool { return r.BusyFor > 0 && millis(r.BusyFor) >= s.StuckAfter }
	if s.Stacks && slices.ContainsFunc(m.reports, hangs) {
		if withStacks := askMember(ctx, s.rt, group, c, true); withStacks.Err == nil {
			return withStacks
		}
	}
	return m
}

func (s *diagnosing) noteTimeout(who string, err error) {
	if errors.Is(err, rocketmq.ErrTimeout) || refused(err, rocketmq.Code(wire.RespConsumeMsgTimeout)) {
		s.silent.Store(who, err)
	}
}

// identify reads the blocking messages of which only the offset is known, if the user may.
func (a *Client) identify(ctx context.Context, queues []QueueDiagnosis) {
	for _, q := range queues {
		if b := q.Message; q.Stuck && b != nil && b.ID == "" {
			if m, err := a.messageAt(ctx, q.Queue, b.Offset); err == nil {
				b.ID, b.Key = m.ID, m.ShardingKey
			}
		}
	}
}

func (a *Client) messageAt(ctx context.Context, q rocketmq.Queue, offset int64) (*rocketmq.MessageView, error) {
	for m, err := range a.Read(ctx, q.Topic, Range{From: rocketmq.AtOffset(offset), Queues: []rocketmq.Queue{q}}) {
		if err != nil || m.Offset == offset {
			return m, err
		}
		break
	}
	return nil, notFound("queue %v has no message at offset %d", q, offset)
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
