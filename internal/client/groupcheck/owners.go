package groupcheck

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Warnings about queues that no member reads.
const (
	DifferentDivision = "members of a consumer group divide its queues differently, so some may have no owner; " +
		"give all the same strategy, and let all or none broadcast"
	NoOwner = "no member of the consumer group has these queues, so their messages wait until they expire; " +
		"the rebalance strategies must cover all queues, also those of the retry topic; " +
		"beside the consistent hashing of the official Go client, use rebalance.GoClientConsistentHash"
)

// Names of strategies, as members report them.
const (
	averagely = "AVG"
	byCircle  = "AVG_BY_CIRCLE"
)

// division returns how a member chooses its queues, "" if that is unknown.
func division(info *wire.RunningInfo) string {
	name := info.Properties["allocateMessageQueueStrategy"]
	switch class, _, java := strings.Cut(name[strings.LastIndex(name, ".")+1:], "@"); {
	case info.Properties["messageModel"] == wire.Broadcasting:
		return wire.Broadcasting
	case info.Properties[wire.InfoType] == wire.ConsumePop:
		return ""
	case !java:
		return name
	case class == "AllocateMessageQueueAveragely":
		return averagely
	case class == "AllocateMessageQueueAveragelyByCircle":
		return byCircle
	case class == "AllocateMessageQueueConsistentHash":
		return "CONSISTENT_HASH"
	}
	return ""
}

// ownInfo returns the running info of the member.
func (w *Watcher) ownInfo(ctx context.Context) (info wire.RunningInfo) {
	if body, err := w.member.RunningInfo(ctx, false); err == nil {
		info, _ = wire.DecodeRunningInfo(body) // without one, its division is unknown
	}
	return info
}

// compareDivision warns if another member chooses its queues in another way.
func (w *Watcher) compareDivision(ours, theirs, id string) {
	if ours != "" && theirs != "" && ours != theirs && !w.warnedDivision {
		w.warnedDivision = true
		w.log.Warn(DifferentDivision, "client", w.rt.ClientID(), "strategy", ours, "other_client", id, "other_strategy", theirs)
	}
}

// findUnowned warns if two looks in a row find a queue that no member has. It only looks if the
// strategy can leave one out although all members use it.
func (w *Watcher) findUnowned(ctx context.Context, addr string, own *wire.RunningInfo, others []string) {
	switch division(own) {
	case "", averagely, byCircle, wire.Broadcasting:
		return
	}
	if w.unowned == nil && rand.IntN(len(others)+1) >= mostAsked {
		return // a few members of a large group are enough
	}
	missing := make(map[wire.MessageQueue]bool)
	for _, topic := range w.member.Topics() {
		if route, ok := w.rt.CachedRoute(topic); ok {
			for _, q := range route.Readable {
				missing[wire.MessageQueue{Topic: topic, Broker: q.Broker, QueueID: q.ID}] = true
			}
		}
	}
	for q := range own.Queues {
		delete(missing, q)
	}
	for i := 0; i < len(others) && len(missing) > 0; i++ {
		info, err := w.ask(ctx, addr, others[i])
		if err != nil {
			return // it may have them
		}
		for q := range info.Queues {
			delete(missing, q)
		}
	}
	w.reportUnowned(missing)
}

func (w *Watcher) reportUnowned(missing map[wire.MessageQueue]bool) {
	var lasting []string
	for q := range missing {
		if w.unowned[q] {
			lasting = append(lasting, w.rt.Unwrap(q.Topic)+"/"+q.Broker+"/"+strconv.Itoa(int(q.QueueID)))
		}
	}
	if w.unowned = missing; len(lasting) < len(missing) {
		w.changed.Store(true) // they may be on their way to another member, so look again
	} else if len(lasting) > 0 {
		slices.Sort(lasting)
		w.log.Warn(NoOwner, "count", len(lasting), "queues", strings.Join(lasting[:min(len(lasting), 16)], " "))
	} else {
		w.unowned = nil
	}
}
