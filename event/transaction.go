package event

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// shareTransactions replaces the targets of each inbox by one target, which takes batches; see [OneTransaction].
func (t *table) shareTransactions() error {
	var all []*sharedTransaction
	for tag, own := range t.byTag {
		if own.inbox == nil {
			continue
		}
		if !reflect.ValueOf(own.inbox.inbox).Comparable() {
			return errors.New("OneTransaction: an inbox is not comparable; pass a pointer")
		}
		i := slices.IndexFunc(all, func(s *sharedTransaction) bool { return s.inbox == own.inbox.inbox })
		if i < 0 {
			i = len(all)
			all = append(all, newSharedTransaction(own.inbox))
		}
		all[i].byTag[tag] = own
		t.byTag[tag] = all[i].target
	}
	if len(all) == 0 {
		return errors.New("OneTransaction needs a route with an inbox, such as one of HandleOnce")
	}
	return nil
}

// A sharedTransaction runs the routes of one inbox.
type sharedTransaction struct {
	inbox  any
	byTag  map[string]*target
	target *target // takes their place in the table
}

func newSharedTransaction(first *inboxRoute) *sharedTransaction {
	s := &sharedTransaction{inbox: first.inbox, byTag: map[string]*target{}}
	h := first.batch(s.run)
	if sharer, ok := h.(sharer); ok {
		h = sharer.Shared(s.firstCall)
	}
	s.target = &target{handler: h, batches: true}
	return s
}

// A sharer is the handler of an inbox that knows when calls must not share a transaction of its database.
type sharer interface {
	Shared(firstCall func(msgs []*rocketmq.MessageView) int) consumer.Handler
}

// firstCall returns how many messages the first route gets in one call.
func (s *sharedTransaction) firstCall(msgs []*rocketmq.MessageView) int {
	own, n := s.byTag[msgs[0].Tag], 1
	for own.batches && n < len(msgs) && s.byTag[msgs[n].Tag] == own {
		n++
	}
	return n
}

// run calls the routes in the order of the messages. After an error, the inbox calls it again for each message.
func (s *sharedTransaction) run(ctx context.Context, tx any, msgs []*rocketmq.MessageView) error {
	for len(msgs) > 0 {
		own, n := s.byTag[msgs[0].Tag], s.firstCall(msgs)
		if err := own.inbox.run(contextFor(ctx, msgs[:n]), tx, msgs[:n:n]); err != nil {
			return err
		}
		msgs = msgs[n:]
	}
	return nil
}
