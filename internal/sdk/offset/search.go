package offset

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Brokers cannot always tell the offset of a position, and pulls have to find it:
//
//   - Apache's ACL 2.0 demands the permission Get for these requests, which a consumer need not have.
//   - Brokers before 5.1.1 find the message nearest to a time, which may be the last one before it.
//   - Pulls of a compacted topic read the compaction log. It outlives the commit log, which is all that
//     brokers consider in other requests.

// Position returns the offset of a position. That is the end of the queue for both kinds of latest.
func (q Queue) Position(ctx context.Context, at rocketmq.Position) (int64, error) {
	switch at.Kind() {
	case rocketmq.PositionOffset:
		return at.Offset(), nil
	case rocketmq.PositionTime:
		return q.Search(ctx, at.Time())
	case rocketmq.PositionEarliest:
		first, server, err := q.ask(ctx, wire.ReqGetMinOffset, q.request())
		if lacksPermission(err) {
			first, _, err = q.rt.PeekBounds(ctx, q.at)
		} else if err == nil && server.Has(release.Compaction) {
			first, err = q.FirstToPull(ctx, first)
		}
		return max(first, 0), err
	}
	end, err := q.End(ctx)
	if lacksPermission(err) {
		_, end, err = q.rt.PeekBounds(ctx, q.at)
	}
	return max(end, 0), err
}

func lacksPermission(err error) bool { return errors.Is(err, rocketmq.ErrNoPermission) }

// FirstToPull returns the first offset that pulls can read, given the result of [Queue.FirstInLog].
func (q Queue) FirstToPull(ctx context.Context, firstInLog int64) (int64, error) {
	if firstInLog <= 0 {
		return 0, nil
	}
	first, _, err := q.rt.PeekBounds(ctx, q.at)
	return min(first, firstInLog), err
}

// Search returns the offset of the first message that was stored at a time or later, or else the end of the queue.
// If the user may search but not pull, it returns the broker's result.
func (q Queue) Search(ctx context.Context, since time.Time) (int64, error) {
	found, err := q.SearchLog(ctx, since)
	if err != nil {
		return 0, err
	}
	if found.Exact {
		found.Exact, err = q.hasNoEarlier(ctx, found)
	}
	offset := found.Offset
	if err == nil && !found.Exact {
		offset, err = q.SearchByPulls(ctx, since)
	}
	if errors.Is(err, rocketmq.ErrNoPermission) && found.Offset != None {
		return found.Offset, nil
	}
	return offset, err
}

// Found is what a broker finds for a time in its commit log.
type Found struct {
	Offset int64 // None if the user may not ask
	Exact  bool  // otherwise only [Queue.SearchByPulls] finds the first message since that time
	server release.Release
}

// SearchLog is the first step of [Queue.Search], and sends no pull. POP needs the steps apart, because it
// reads no compaction log, and has to rewind after pulls.
func (q Queue) SearchLog(ctx context.Context, since time.Time) (Found, error) {
	offset, server, err := q.ask(ctx, wire.ReqSearchOffsetByTimestamp, &wire.SearchOffsetRequest{
		Topic: q.at.Topic, QueueID: q.at.ID, BrokerName: q.at.Broker, Timestamp: max(since.UnixMilli(), 0),
	})
	if lacksPermission(err) {
		return Found{Offset: None}, nil
	}
	return Found{Offset: max(offset, 0), Exact: server.Has(release.ExactTimeSearch), server: server}, err
}

// hasNoEarlier reports whether no compaction log has messages before those that the broker has searched.
func (q Queue) hasNoEarlier(ctx context.Context, found Found) (bool, error) {
	if found.Offset == 0 || !found.server.Has(release.Compaction) {
		return true, nil
	}
	firstInLog, err := q.FirstInLog(ctx)
	if err != nil || found.Offset > firstInLog {
		return true, err
	}
	first, err := q.FirstToPull(ctx, firstInLog)
	return first >= firstInLog, err
}

// SearchByPulls is a binary search with pulls of single messages.
func (q Queue) SearchByPulls(ctx context.Context, since time.Time) (int64, error) {
	low, high, err := q.rt.PeekBounds(ctx, q.at)
	if err != nil {
		return 0, err
	}
	for low < high {
		middle := low + (high-low)/2
		h, body, err := q.rt.Peek(ctx, q.at.Unfiltered(), middle)
		if err != nil {
			return 0, err
		}
		var rec wire.Record
		switch _, err := wire.DecodeRecord(body, &rec); {
		case len(body) == 0 && h.NextOffset > middle: // It has expired meanwhile.
			low = h.NextOffset
		case err != nil:
			return 0, fmt.Errorf("message at offset %d: %w", middle, err)
		case rec.StoreTime < since.UnixMilli():
			low = middle + 1
		default:
			high = middle
		}
	}
	return low, nil
}

// Estimate is for statistics: it takes one request, and may be off by a message. In a static topic, it searches
// the physical queue, which is what brokers keep statistics of.
func (q Queue) Estimate(ctx context.Context, since time.Time, static bool) (int64, error) {
	header := wire.ExtFields{
		"topic": q.at.Topic, "queueId": strconv.Itoa(int(q.at.ID)), "bname": q.at.Broker,
		"timestamp": strconv.FormatInt(max(since.UnixMilli(), 0), 10),
	}
	if static {
		header["lo"] = "false"
	}
	offset, _, err := q.ask(ctx, wire.ReqSearchOffsetByTimestamp, header)
	return max(offset, 0), err
}
