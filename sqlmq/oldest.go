package sqlmq

// Asking the brokers for their oldest message. Their settings do not tell: a broker never deletes its newest file.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// oldestMessage returns when the oldest message was stored that could reach a group again, or now if there is none.
// It fails unless it has seen every queue.
func (s *Store) oldestMessage(ctx context.Context, of sourceName, now time.Time) (time.Time, error) {
	rt := s.handle.Runtime
	group, topic := rt.Wrap(of.group), rt.Wrap(of.topic)
	topics := append(wire.PopRetryTopics(group, topic), wire.RetryTopic(group), wire.DLQTopic(group), topic)
	if of.read != of.topic {
		topics = append(topics, rt.Wrap(of.read))
	}
	var places []client.Place
	hasBroker := false
	for _, t := range topics {
		route, err := rt.FetchRoute(ctx, t)
		if t != topic && errors.Is(err, rocketmq.ErrTopicNotFound) {
			continue
		}
		if err != nil {
			return now, err
		}
		more, err := placesOf(route)
		if err != nil {
			return now, err
		}
		places = append(places, more...)
		hasBroker = hasBroker || slices.ContainsFunc(slices.Concat(route.Readable, route.Publish), func(q client.Queue) bool { return q.Broker == of.broker })
	}
	if !hasBroker {
		return now, fmt.Errorf("the name servers do not list the broker %q", of.broker)
	}
	var mu sync.Mutex // guards oldest
	oldest := now
	errs := run.EachLimited(ctx, 8, places, func(ctx context.Context, at client.Place) error {
		stored, found, err := firstStoredAt(ctx, rt, at)
		mu.Lock()
		defer mu.Unlock()
		if found && stored.Before(oldest) {
			oldest = stored
		}
		return err
	})
	return oldest, cmp.Or(errs...)
}

// placesOf returns the queues of a route at their masters. A replica may lack the oldest messages.
func placesOf(route *client.Route) (places []client.Place, err error) {
	if route.GRPC {
		return nil, fmt.Errorf("%w: gRPC has no request for the oldest message", rocketmq.ErrUnsupported)
	}
	seen := map[client.Queue]bool{}
	for _, q := range slices.Concat(route.Readable, route.Publish) { // Before 5.0, dead letters can only be written.
		if seen[q] {
			continue
		}
		seen[q] = true
		host := route.Host(q.Broker, q.ID)
		addr := route.MasterOf(host)
		if addr == "" {
			return nil, fmt.Errorf("the broker %q has no master", q.Broker)
		}
		// A pull in the name of the consumer's group would use up the announcement of a reset.
		places = append(places, client.Place{Addr: addr, Broker: host, Group: wire.GroupTools, Topic: route.Topic, ID: q.ID})
	}
	return places, nil
}

// firstStoredAt returns when the first message of a queue was stored. It pulls, which also works behind a proxy and for a compacted topic.
func firstStoredAt(ctx context.Context, rt *client.Runtime, at client.Place) (stored time.Time, found bool, err error) {
	h, body, err := rt.PeekAsGroup(ctx, at, 0)
	if err == nil && len(body) == 0 && h.MinOffset < h.MaxOffset {
		h, body, err = rt.PeekAsGroup(ctx, at, h.MinOffset)
	}
	if errors.Is(err, rocketmq.ErrNoPermission) {
		return askFirstStoredAt(ctx, rt, at)
	}
	if err != nil || h.MinOffset >= h.MaxOffset {
		return stored, false, err
	}
	var first wire.Record
	if _, err := wire.DecodeRecord(body, &first); err != nil {
		return stored, false, fmt.Errorf("the first message of queue %d of %q: %w", at.ID, at.Topic, err)
	}
	return time.UnixMilli(first.StoreTime), true, nil
}

// askFirstStoredAt is firstStoredAt for a queue that the group of admin tools may not pull.
func askFirstStoredAt(ctx context.Context, rt *client.Runtime, at client.Place) (stored time.Time, found bool, err error) {
	queue := offset.At(rt, at)
	first, err := queue.FirstInLog(ctx)
	if err != nil {
		return stored, false, err
	}
	end, err := queue.End(ctx)
	if err != nil || first >= end {
		return stored, false, err
	}
	f, err := rt.Call(ctx, at.Addr, &wire.Command{
		Code: wire.ReqGetEarliestMsgStoretime, Ext: &wire.QueueRequest{Topic: at.Topic, QueueID: at.ID, BrokerName: at.Broker},
	})
	if err != nil {
		return stored, false, err
	}
	var h wire.TimestampResponse
	err = h.DecodeExt(f)
	return time.UnixMilli(h.Timestamp), err == nil, err // With -1 for a message that the broker cannot read, all rows stay.
}
