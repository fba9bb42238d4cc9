package admin

import (
	"context"
	"math"

	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's brokers of 5.x take a send to the retry topic of a group that has locks for a dead letter of an ordered consumer.
// They do not look at the locks when they copy a stored message themselves, as for a retry. That copy keeps its count
// of attempts, but ordered members of this SDK count from 1 anyway.

// checkLocks finds out whether ordered members may be running. If it misses their locks, the first copy shows them.
func (s *resending) checkLocks(ctx context.Context, addr string) {
	if s.lockChecked || !s.rt.Lacks(addr, release.ResendsPassLocks) {
		return
	}
	s.lockChecked = true
	if s.ordered {
		s.locked = true // Its members may be behind a proxy, where brokers do not list them.
		return
	}
	group := s.rt.Unwrap(s.group)
	if conns, _ := connectionsOf(ctx, s.rt, addr, group); len(conns) > 0 {
		s.locked = askMember(ctx, s.rt, group, conns[0], false).Ordered
	}
}

// canSendBack reports whether the broker's copy of a letter would reach the handler of its original topic.
func (s *resending) canSendBack(l *letter) bool {
	return l.to == wire.RetryTopic(s.group) && !s.losesSendBacks && l.Properties.Text(wire.PropRetryTopic) == l.originTopic()
}

// sendBack asks the broker to copy a letter to the retry topic.
func (s *resending) sendBack(ctx context.Context, l *letter) error {
	_, err := request(ctx, s.rt, l.addr, &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: l.PhyOffset, Group: s.group, DelayLevel: 1, OriginMsgID: l.id(), OriginTopic: l.originTopic(), BrokerName: l.broker,
		HasMax: true, MaxReconsumeTimes: math.MaxInt32,
	}})
	l.done = err == nil
	return err
}
