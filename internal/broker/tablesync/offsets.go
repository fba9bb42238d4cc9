package tablesync

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Consumers commit offsets to a slave while they cannot reach the master. When the slave reaches
// it again, it sends those that are ahead of the master's with UPDATE_CONSUMER_OFFSET (15). A
// consumer may have committed a higher offset to the master meanwhile. A master of ours keeps
// that, because the request has onlyForward. Apache's does not know that field, so the slave asks
// for the present offset immediately before, with QUERY_CONSUMER_OFFSET (14).
//
// Apache's slaves discard such offsets.

// returnOffsets sends the offsets to the master that it may not know.
func (s *Syncer) returnOffsets(ctx context.Context) error {
	ahead, sent := s.cfg.Offsets.Ahead(), 0
	for i := range ahead {
		o := &ahead[i]
		behind, err := s.masterIsBehind(ctx, o)
		if err != nil {
			return err
		}
		if behind {
			f, err := s.call(ctx, &wire.Command{Code: wire.ReqUpdateConsumerOffset, Ext: &wire.UpdateOffsetRequest{
				Group: o.Group, Topic: o.Topic, QueueID: o.QueueID, Offset: o.Offset, OnlyForward: true,
			}})
			switch {
			case err != nil:
				return err
			case f.Code == wire.RespSuccess:
				sent++
			case f.Code != wire.RespTopicNotExist && f.Code != wire.RespSubscriptionGroupNotExist: // deleted
				return refused(wire.ReqUpdateConsumerOffset, f)
			}
		}
		s.cfg.Offsets.MarkKnown(o)
		s.held = nil // the master's offsets were fetched before
	}
	if sent > 0 {
		s.cfg.Logger.Info("sent consumer offsets to the master that were committed to this slave", "offsets", sent)
	}
	return nil
}

// masterIsBehind reports whether the master has no offset of a queue, or a lower one.
func (s *Syncer) masterIsBehind(ctx context.Context, o *offsets.Committed) (bool, error) {
	f, err := s.call(ctx, &wire.Command{Code: wire.ReqQueryConsumerOffset, Ext: &wire.QueryOffsetRequest{
		Group: o.Group, Topic: o.Topic, QueueID: o.QueueID, HasSetZero: true,
	}})
	if err != nil || f.Code != wire.RespSuccess {
		return true, err
	}
	var resp wire.OffsetResponse
	if err := resp.DecodeExt(f); err != nil {
		return false, err
	}
	return resp.Offset < o.Offset, nil
}
