package broker

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Offsets: QUERY_CONSUMER_OFFSET (14), UPDATE_CONSUMER_OFFSET (15),
// SEARCH_OFFSET_BY_TIMESTAMP (29), GET_MAX_OFFSET (30), GET_MIN_OFFSET (31),
// GET_EARLIEST_MSG_STORETIME (32). The fields are those of the wire headers.
//
// Answers: 0; 1 malformed header; 14: 2 a slave that has no offsets yet, 22 no offset; 15: 17 no such topic, 26 no such group,
// 29 impossible queue.
// A follower in an elected group answers updates with code 14, and queries too, unless it reaches no
// majority and has an offset.
//
// Unlike Apache 5.3.3, code 14 returns 0 for an empty queue whose minimum is 0, as 4.9.7 does. 5.3.3
// answers "not found". The client then asks for the maximum, and a message that is stored between
// the two requests is never consumed. With setZeroIfNotFound=false the answer is 22.

func (b *Broker) handleQueryOffset(r *remoting.Request) {
	var req wire.QueryOffsetRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	req.HasSetZero = req.HasSetZero && b.cfg.Has(release.ExactOffsets)
	if b.follows() { // its offsets may be old, which is only better than none if no leader is in sight
		if v, _ := b.node.View(); !v.NoMajority {
			r.Reply(wire.RespServiceNotAvailable, b.notMaster(), nil, nil)
			return
		}
	}
	if off, ok := b.offsets.Offset([]byte(req.Group), []byte(req.Topic), req.QueueID); ok {
		r.Reply(wire.RespSuccess, "", &wire.OffsetResponse{Offset: off}, nil)
		return
	}
	switch {
	case b.follows() && (req.HasSetZero && !req.SetZero || !b.startsAtZero(req.Topic, req.QueueID)):
		r.Reply(wire.RespServiceNotAvailable, "the broker["+b.addr+"] is not the master, and may not have the newest offsets", nil, nil)
	case b.node == nil && b.roleState.Role() == config.Slave && b.offsets.Empty() && !b.slave.tables.EverCopied():
		r.Reply(wire.RespSystemBusy, "the broker["+b.addr+"] is a slave that has not copied the offsets of its master yet", nil, nil)
	case req.HasSetZero && !req.SetZero:
		b.offsets.Begins([]byte(req.Group), []byte(req.Topic), req.QueueID)
		r.Reply(wire.RespQueryNotFound, "Not found, do not set to zero, maybe this group boot first", nil, nil)
	case b.startsAtZero(req.Topic, req.QueueID):
		r.Reply(wire.RespSuccess, "", &wire.OffsetResponse{}, nil)
	default:
		b.offsets.Begins([]byte(req.Group), []byte(req.Topic), req.QueueID)
		r.Reply(wire.RespQueryNotFound, "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first", nil, nil)
	}
}

// startsAtZero reports whether a group without an offset begins at 0: that is so if the queue still
// has its first message, and that is not cold.
func (b *Broker) startsAtZero(topic string, queueID int32) bool {
	t := b.topics.Lookup(topic)
	if t == nil || queueID < 0 || queueID >= t.Queues() || b.commitLogStart(topic, queueID) > 0 {
		return false
	}
	return b.store.MaxOffset(topic, queueID) == 0 || b.store.MessageInMemory(topic, queueID, 0)
}

func (b *Broker) handleUpdateOffset(r *remoting.Request) {
	var req wire.UpdateOffsetRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	_, known := b.offsets.Offset([]byte(req.Group), []byte(req.Topic), req.QueueID)
	switch {
	case b.groups.Lookup(req.Group) == nil:
		r.Reply(wire.RespSubscriptionGroupNotExist, "group "+req.Group+" does not exist", nil, nil)
	case b.topics.Lookup(req.Topic) == nil:
		r.Reply(wire.RespTopicNotExist, "topic "+req.Topic+" does not exist", nil, nil)
	case req.QueueID < 0 || req.QueueID >= wire.MaxQueues && !wire.IsSpareQueue(req.QueueID): // the topic may have had more queues than now
		r.Reply(wire.RespInvalidParameter, "no topic can have queue "+strconv.Itoa(int(req.QueueID)), nil, nil)
	case !b.storeOffset(&req):
		r.Reply(wire.RespSuccess, "Offset has been previously reset", nil, nil)
	case known || wire.IsSpareQueue(req.QueueID) || req.OnlyForward && req.Offset > 0 || r.Frame().IsOneway() || b.journal != nil: // 0 is the start of a member
		b.confirm(r, nil, nil)
	default:
		p := r.Replier()
		b.saveFirstOffsets(req.Group, req.Topic, []int32{req.QueueID}, func() { p.Reply(wire.RespSuccess, "", nil, nil) })
	}
}

// storeOffset returns false if it ignores the offset because of a reset.
func (b *Broker) storeOffset(req *wire.UpdateOffsetRequest) bool {
	group, topic := []byte(req.Group), []byte(req.Topic)
	defer b.dropOffsetsIfDeleted(topic)
	if req.OnlyForward {
		b.offsets.Advance(group, topic, req.QueueID, req.Offset)
		return true
	}
	return b.offsets.Commit(group, topic, req.QueueID, req.Offset)
}

// dropOffsetsIfDeleted is called after a commit, because the topic may have been deleted since it was looked up. With
// the offset left behind, the group would skip messages of a new topic with that name.
func (b *Broker) dropOffsetsIfDeleted(topic []byte) {
	if b.topics.Get(topic) == nil {
		b.offsets.RemoveTopic(string(topic))
	}
}

// firstOffsetTimeout keeps a slow disk from making a commit time out at the client.
const firstOffsetTimeout = time.Second

// saveFirstOffsets calls respond when offsets are saved. Losing a later offset only repeats
// messages, but without the first one the group would start at the end of the queue again.
func (b *core) saveFirstOffsets(group, topic string, queues []int32, respond func()) {
	b.background.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, firstOffsetTimeout)
		defer cancel()
		for _, id := range queues {
			b.saver.SaveAdded(ctx, b.offsets, func() []byte { return b.offsets.EncodeAdded(group, topic, id) })
		}
		respond()
	})
}

func (b *Broker) handleSearchOffset(r *remoting.Request) {
	var req wire.SearchOffsetRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	upper := strings.EqualFold(req.Boundary, wire.BoundaryUpper)
	off := b.offsetByTime(req.Topic, req.QueueID, req.Timestamp, upper)
	r.Reply(wire.RespSuccess, "", &wire.OffsetResponse{Offset: off}, nil)
}

func (b *Broker) handleMaxOffset(r *remoting.Request) {
	var req wire.QueueRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	r.Reply(wire.RespSuccess, "", &wire.OffsetResponse{Offset: b.store.MaxOffset(req.Topic, req.QueueID)}, nil)
}

func (b *Broker) handleMinOffset(r *remoting.Request) {
	var req wire.QueueRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	r.Reply(wire.RespSuccess, "", &wire.OffsetResponse{Offset: b.commitLogStart(req.Topic, req.QueueID)}, nil)
}

func (b *Broker) handleEarliestTime(r *remoting.Request) {
	var req wire.QueueRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	at := b.store.EarliestStoreTime(req.Topic, req.QueueID)
	r.Reply(wire.RespSuccess, "", &wire.TimestampResponse{Timestamp: at}, nil)
}
