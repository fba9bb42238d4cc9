package msgfile

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// A round has at most this many messages, and bytes unless it has only one. So the share of a queue fits
// into a request, whatever body the producer allows. Two rounds are in memory.
const (
	RoundMessages = 4096
	roundBytes    = 2 << 20
)

// slowRound is how long a round may take before the shares that are stored are reported.
const slowRound = 200 * time.Millisecond

// Sender sends entries to a topic, and keeps the order of each sharding key and each former queue.
type Sender struct {
	Producer *producer.Producer
	// Queues are those of [producer.Producer.Queues]. They stay the same while brokers come and go,
	// so that no key moves.
	Queues []rocketmq.Queue
	// Stored is called with entries that are done, as are all before them.
	Stored func([]*Entry) error
	// Ahead, if not nil, is called with entries that are stored while their round is slow or has failed.
	// Stored may get them later. The calls of both come one after another.
	Ahead func([]*Entry) error
	// Refused, if not nil, is told of an entry that only other clients would send, and that the broker
	// finds invalid. That is no failure then. Calls may be concurrent.
	Refused func(*Entry, error)
}

// SendError is the error for the first entry of a round that failed.
type SendError struct {
	Entry  *Entry
	Err    error
	Unsure int // how many entries of the round may be stored although their sends have failed
}

// Error implements error.
func (e *SendError) Error() string { return e.Err.Error() }

// Unwrap returns the error of the send.
func (e *SendError) Unwrap() error { return e.Err }

// Send sends entries in rounds, and reads the next round meanwhile. If reading fails, it sends all
// entries before the error. If ctx ends, it finishes the round that is on its way, so that the caller
// knows what is stored.
func (s *Sender) Send(ctx context.Context, entries iter.Seq2[*Entry, error]) error {
	sending := run.NewGroup(context.WithoutCancel(ctx))
	defer sending.Stop()
	previous := make(chan error, 1) // the outcome of the last round
	previous <- nil
	var round []*Entry
	flush := func() error {
		if err := cmp.Or(<-previous, context.Cause(ctx)); err != nil {
			return err
		}
		full := round
		round = make([]*Entry, 0, len(full))
		sending.Go(func(ctx context.Context) { previous <- s.sendRound(ctx, full) })
		return nil
	}
	var readErr error
	size := 0
	for e, err := range entries {
		if readErr = err; err != nil {
			break
		}
		n := e.size()
		if len(round) > 0 && size+n > roundBytes {
			size, err = 0, flush()
		}
		if round, size = append(round, e), size+n; err == nil && len(round) == RoundMessages {
			size, err = 0, flush()
		}
		if err != nil {
			return err
		}
	}
	if len(round) > 0 {
		if err := flush(); err != nil {
			return err
		}
	}
	return cmp.Or(<-previous, readErr)
}

// size is what an entry counts in a round. An entry keeps its line, which ignored keys can make far longer than the message.
func (e *Entry) size() int {
	n := len(e.Body) + len(e.Tag) + len(e.ShardingKey)
	if e.Verbatim != nil {
		n += len(e.Verbatim.Properties)
	}
	for _, key := range e.Keys {
		n += len(key)
	}
	for name, value := range e.Properties {
		n += len(name) + len(value)
	}
	return max(n, len(e.line))
}

// share is the part of a round for one queue.
type share struct {
	queue   rocketmq.Queue
	entries []*Entry
	done    int    // the first entries, which are stored or refused
	failed  *Entry // may be done, see note
	err     error
	unsure  int
}

func (s *Sender) sendRound(ctx context.Context, round []*Entry) error {
	shares := s.divide(round)
	ended, sending := make(chan *share, len(shares)), run.NewGroup(ctx)
	defer sending.Stop()
	for _, sh := range shares {
		sending.Go(func(ctx context.Context) {
			s.sendShare(ctx, sh)
			ended <- sh
		})
	}
	// A broker that hangs holds up the round, and its user may not wait for the end.
	tick := time.NewTicker(slowRound)
	defer tick.Stop()
	var unreported []*share
	var saveErr error
	for left := len(shares); left > 0; {
		select {
		case sh := <-ended:
			left, unreported = left-1, append(unreported, sh)
		case <-tick.C:
			saveErr, unreported = cmp.Or(saveErr, s.reportAhead(unreported)), nil
		}
	}
	if shares = slices.DeleteFunc(shares, func(sh *share) bool { return sh.err == nil }); len(shares) == 0 {
		return cmp.Or(s.Stored(round), saveErr)
	}
	first, failure := len(round), new(SendError)
	for _, sh := range shares {
		if i := slices.Index(round, sh.failed); i < first {
			first, failure.Entry, failure.Err = i, sh.failed, sh.err
		}
		failure.Unsure += sh.unsure
	}
	return errors.Join(failure, saveErr, s.reportAhead(unreported), s.Stored(round[:first]))
}

// divide returns the shares of the queues that have something to store.
func (s *Sender) divide(round []*Entry) []*share {
	index := make(map[rocketmq.Queue]int, len(s.Queues))
	for i, q := range s.Queues {
		index[rocketmq.Queue{Broker: q.Broker, ID: q.ID}] = i
	}
	shares := make([]*share, len(s.Queues))
	for _, e := range round {
		if e.Ahead {
			continue
		}
		i := s.queueFor(e, index)
		if shares[i] == nil {
			shares[i] = &share{queue: s.Queues[i]}
		}
		shares[i].entries = append(shares[i].entries, e)
	}
	return slices.DeleteFunc(shares, func(sh *share) bool { return sh == nil })
}

func (s *Sender) reportAhead(ended []*share) error {
	var stored []*Entry
	for _, sh := range ended {
		for _, e := range sh.entries[:sh.done] {
			if !e.Refused {
				e.Ahead, stored = true, append(stored, e)
			}
		}
	}
	if len(stored) == 0 || s.Ahead == nil {
		return nil
	}
	return s.Ahead(stored)
}

// queueFor returns an index of Queues. A sharding key or lite topic goes where producers would send it. Other
// messages stay with those of their former queue, because their producer may have chosen it.
func (s *Sender) queueFor(e *Entry, index map[rocketmq.Queue]int) int {
	n := len(s.Queues)
	if send.KeyOf(&e.Message) != "" {
		return send.IndexOf(&e.Message, n)
	}
	if i, ok := index[rocketmq.Queue{Broker: e.Broker, ID: e.Queue}]; ok {
		return i
	}
	return (wire.HashIndex(e.Broker, n) + e.Queue%n) % n
}

// sendShare stops at the first failure, and so keeps the order.
func (s *Sender) sendShare(ctx context.Context, sh *share) {
	for sh.err == nil && sh.done < len(sh.entries) {
		rest := sh.entries[sh.done:]
		switch n := slices.IndexFunc(rest, func(e *Entry) bool { return e.alone }); n {
		case 0:
			s.sendAlone(ctx, sh, rest[0])
		case -1:
			s.sendBatch(ctx, sh, rest)
		default:
			s.sendBatch(ctx, sh, rest[:n])
		}
	}
}

// sendBatch relies on SendBatch to send nothing after a request that was not stored.
func (s *Sender) sendBatch(ctx context.Context, sh *share, entries []*Entry) {
	messages := make([]*rocketmq.Message, len(entries))
	for i, e := range entries {
		messages[i] = &e.Message
	}
	results, err := s.Producer.SendBatch(ctx, messages, producer.To(sh.queue))
	switch each, some := errors.AsType[producer.BatchError](err); {
	case err == nil:
		sh.done += len(entries)
	case some:
		for i, e := range entries {
			sh.note(e, results[i], each[i])
		}
	default:
		sh.failed, sh.err = entries[0], err
	}
}

func (s *Sender) sendAlone(ctx context.Context, sh *share, e *Entry) {
	m, opts := &rocketmq.Message{Topic: e.Topic, Body: e.Body}, send.Options{Queue: sh.queue, Fixed: true, Extra: e.raw}
	result, err := send.Of(s.Producer).Send(ctx, m, opts)
	if s.Refused != nil && (errors.Is(err, rocketmq.ErrInvalidMessage) || errors.Is(err, rocketmq.ErrTooLarge)) {
		if failure, ok := err.(*rocketmq.SendError); ok {
			err = failure.Cause // without the times, so that it is the same in each run
		}
		s.Refused(e, err)
		e.Refused, err = true, nil
	}
	sh.note(e, result, err)
}

// note takes the outcome of the next entry. One that a broker has stored without flushing or replicating
// it is a failure, but is done: each repetition would store it again.
func (sh *share) note(e *Entry, result rocketmq.SendResult, err error) {
	if err == nil || result.Status != rocketmq.SendUnknown {
		sh.done++
	} else if failure, sent := err.(*rocketmq.SendError); sent && slices.ContainsFunc(failure.Attempts, mayHaveStored) {
		sh.unsure++ // errors.As would also find the failure for which an entry was not sent
	}
	if err != nil && sh.err == nil {
		sh.failed, sh.err = e, err
	}
}

func mayHaveStored(a rocketmq.Attempt) bool {
	if answer, ok := errors.AsType[*rocketmq.BrokerError](a.Err); ok { // a proxy may have had none from the broker
		return answer.Code == rocketmq.CodeSystemError || answer.Is(rocketmq.ErrConnection)
	}
	if broken, ok := errors.AsType[*remoting.ConnError](a.Err); ok {
		return broken.Op != "dial"
	}
	return !errors.Is(a.Err, rocketmq.ErrUnavailable) && !errors.Is(a.Err, rocketmq.ErrTooLarge)
}
