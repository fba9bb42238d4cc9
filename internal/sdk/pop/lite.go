package pop

import (
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A source with Config.Lite gets the lite topics that its member follows. Brokers have no request that only watches
// them, so it polls on both protocols (poll.go). An answer has a run of messages for each of some lite topics. Each
// run is ordered as a page of a queue is, and has a [rocketmq.Queue] of its own.

// Polling reports whether a poll waits at each broker that answers.
func (s *Source) Polling() bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return !slices.ContainsFunc(s.c.topics[0].targets, func(x *target) bool {
		return x.err == nil && (x.polls == 0 || x.full && time.Since(x.polledAt) < atOnce)
	})
}

// placeInLiteTopic gives a message the queue and offset of its lite topic. Its record has those of the parent.
func (d *decoder) placeInLiteTopic(v *rocketmq.MessageView, h *wire.PopHandle) {
	queues := v.Properties.Get(wire.PropInnerMultiDispatch)
	if name, offset, ok := wire.LitePlace(queues, v.Properties.Get(wire.PropInnerMultiOffset)); ok {
		v.LiteTopic, h.Offset = name, offset // over gRPC the handle has it
	} else if _, name, ok := wire.SplitLightQueue(queues); ok {
		v.LiteTopic, _, _ = strings.Cut(name, ",")
	}
	if d.liteQueue == "" || d.liteTopic != v.LiteTopic {
		d.liteTopic, d.liteQueue = v.LiteTopic, wire.LightQueue(d.x.topic.name, v.LiteTopic)
	}
	h.Start, h.QueueID = 0, 0
	v.Queue.Topic, v.Queue.ID, v.Offset = d.liteQueue, 0, h.Offset
}

// liteTopic returns the name for requests about the message. Other groups get it from a queue of the parent.
func (d *Delivery) liteTopic() string {
	if !d.c.cfg.Lite {
		return ""
	}
	return d.LiteTopic
}
