package msgfile

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// A round ends when it has this many messages or bytes. Two rounds are in memory.
const (
	RoundMessages = 4096
	roundBytes    = 2 << 20
)

// Sender sends entries to a topic, and keeps the order of each sharding key and each former queue.
type Sender struct {
	Producer *producer.Producer
	// Queues are those of [producer.Producer.Queues]. They stay the same while brokers come and go,
	// so that no key moves.
	Queues []rocketmq.Queue
	// Stored is called with each round when all its messages are stored, one call after another.
	Stored func(round []*Entry) error
}

// SendError is the error for the first entry of a round that failed. Others of that round may be stored.
type SendError struct {
	Entry *Entry
	Err   error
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
		round, size = append(round, e), size+e.size()
		if len(round) == RoundMessages || size >= roundBytes {
			if size, err = 0, flush(); err != nil {
				return err
			}
		}
	}
	if len(round) > 0 {
		if err := flush(); err != nil {
			return err
		}
	}
	return cmp.Or(<-previous, readErr)
}

func (e *Entry) size() int {
	n := len(e.Body) + len(e.Tag) + len(e.ShardingKey)
	for _, key := range e.Keys {
		n += len(key)
	}
	for name, value := range e.Properties {
		n += len(name) + len(value)
	}
	return n
}

// share is the part of a round for one queue.
type share struct {
	queue    rocketmq.Queue
	messages []*rocketmq.Message
	failed   *rocketmq.Message
	err      error
}

func (s *Sender) sendRound(ctx context.Context, round []*Entry) error {
	index := make(map[rocketmq.Queue]int, len(s.Queues))
	for i, q := range s.Queues {
		index[rocketmq.Queue{Broker: q.Broker, ID: q.ID}] = i
	}
	shares := make([]*share, len(s.Queues))
	for _, e := range round {
		i := s.queueFor(e, index)
		if shares[i] == nil {
			shares[i] = &share{queue: s.Queues[i]}
		}
		shares[i].messages = append(shares[i].messages, &e.Message)
	}
	shares = slices.DeleteFunc(shares, func(sh *share) bool { return sh == nil })
	if errors.Join(run.Each(ctx, shares, s.sendShare)...) == nil {
		return s.Stored(round)
	}
	for _, e := range round {
		if i := slices.IndexFunc(shares, func(sh *share) bool { return sh.failed == &e.Message }); i >= 0 {
			return &SendError{e, shares[i].err}
		}
	}
	panic("msgfile: the message that failed is not in its round")
}

// queueFor returns an index of Queues. A sharding key goes where producers would send it. Other
// messages stay with those of their former queue, because their producer may have chosen it.
func (s *Sender) queueFor(e *Entry, index map[rocketmq.Queue]int) int {
	n := len(s.Queues)
	if e.ShardingKey != "" {
		return selector.HashIndex(e.ShardingKey, n)
	}
	if i, ok := index[rocketmq.Queue{Broker: e.Broker, ID: e.Queue}]; ok {
		return i
	}
	return (selector.HashIndex(e.Broker, n) + e.Queue%n) % n
}

// sendShare relies on SendBatch to send nothing after a request that has failed.
func (s *Sender) sendShare(ctx context.Context, sh *share) error {
	if _, sh.err = s.Producer.SendBatch(ctx, sh.messages, producer.To(sh.queue)); sh.err == nil {
		return nil
	}
	sh.failed = sh.messages[0]
	if each, ok := errors.AsType[producer.BatchError](sh.err); ok {
		i := slices.IndexFunc(each, func(err error) bool { return err != nil })
		sh.failed, sh.err = sh.messages[i], each[i]
	}
	return sh.err
}
