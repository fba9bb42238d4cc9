package proxy

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The brokers know which lite topics a client follows. The proxy passes on its changes, and their notices.

func (s *session) syncLite(ctx context.Context, req *pb.SyncLiteSubscriptionRequest, _ *pb.SyncLiteSubscriptionResponse) error {
	c := wire.LiteChange{Action: req.Action.String(), ClientID: s.key.id, Group: req.Group.GetName(), Topic: req.Topic.GetName(), Names: req.LiteTopicSet}
	if err := cmp.Or(checkTopic(c.Topic), checkGroup(c.Group)); err != nil {
		return err
	}
	for _, name := range c.Names {
		if err := wire.ValidateLiteTopic(name); err != nil {
			return failf(pb.Code_ILLEGAL_LITE_TOPIC, "%v", err)
		}
	}
	switch o := req.OffsetOption.GetOffsetType().(type) {
	case *pb.OffsetOption_Policy:
		c.StartType, c.StartValue = wire.LiteByPolicy, int64(o.Policy)
	case *pb.OffsetOption_Offset:
		c.StartType, c.StartValue = wire.LiteByOffset, o.Offset
	case *pb.OffsetOption_TailN:
		c.StartType, c.StartValue = wire.LiteByTail, o.TailN
	case *pb.OffsetOption_Timestamp:
		c.StartType, c.StartValue = wire.LiteByTime, o.Timestamp
	}
	s.liteFarewell.Store(&wire.LiteChange{Action: wire.LiteRemoveAll, ClientID: c.ClientID, Group: c.Group, Topic: c.Topic})
	s.p.liteSessions.Store(s.key.id, s)
	return s.tellBrokers(ctx, &c)
}

// removeLiteTopics removes the lite topics of a session that ends, unless a later session of the client has them.
func (s *session) removeLiteTopics(ctx context.Context) {
	if s.p.liteSessions.CompareAndDelete(s.key.id, s) {
		_ = s.tellBrokers(ctx, s.liteFarewell.Load()) // otherwise they expire
	}
}

// freshRouteTimeout is short, because brokers must stay usable while the name servers hang.
const freshRouteTimeout = 500 * time.Millisecond

func (s *session) tellBrokers(ctx context.Context, c *wire.LiteChange) error {
	route, err := s.route(ctx, c.Topic)
	if err != nil {
		return err
	}
	// A client may move its group in two steps, from two sessions. A broker that only the first one's route has
	// would stay at the first step, and skip a message.
	if c.StartType != "" {
		asking, cancel := context.WithTimeout(ctx, freshRouteTimeout)
		if latest, err := s.rt.FetchRoute(asking, c.Topic); err == nil {
			route = latest
		}
		cancel()
	}
	cmd := c.Command()
	return cmp.Or(each(ctx, route.BrokerNames(), func(ctx context.Context, broker string) error {
		_, err := s.call(ctx, c.Topic, broker, cmd)
		return err
	})...)
}

// passLoss tells the client that another one has taken a name. If it has no stream, it takes its names again.
func (s *session) passLoss(l client.LiteLoss) {
	if c := s.liteFarewell.Load(); c != nil {
		if route, ok := s.rt.CachedRoute(c.Topic); ok && !l.Counts(route) {
			return
		}
	}
	if st := s.stream.Load(); st != nil {
		st.tasks.Go(func(ctx context.Context) {
			_ = st.send(ctx, &pb.TelemetryCommand{Command: &pb.TelemetryCommand_NotifyUnsubscribeLiteCommand{
				NotifyUnsubscribeLiteCommand: &pb.NotifyUnsubscribeLiteCommand{LiteTopic: validText(l.Name)},
			}})
		})
	}
}

// checkLiteConn fails once after a broker has got a new connection, because it may have forgotten the client's names. The
// bundled broker restarts too quickly for a client to notice that otherwise.
func (s *session) checkLiteConn(ctx context.Context, topic, broker string) error {
	route, err := s.route(ctx, topic)
	if err != nil || route.MasterOf(broker) == "" {
		return err
	}
	conn, err := s.rt.Conn(ctx, route.MasterOf(broker))
	if err != nil {
		return err
	}
	if before, known := s.liteConns.Swap(broker, conn); known && before != conn {
		return failf(pb.Code_INTERNAL_SERVER_ERROR, "the connection to broker %s has broken, so it may have forgotten the lite topics", broker)
	}
	return nil
}

// checkLiteGroup refuses a client of the wrong type for its group, which would get nothing.
func checkLiteGroup(g *wire.SubscriptionGroup, lite bool) error {
	switch bound := g.Attributes[wire.AttrLiteParent] != ""; {
	case lite && !bound:
		return failf(pb.Code_ILLEGAL_CONSUMER_GROUP, "group %s cannot use LITE mode without the attribute %s", g.Name, wire.AttrLiteParent)
	case !lite && bound:
		return failf(pb.Code_ILLEGAL_CONSUMER_GROUP, "group %s has the attribute %s, and takes only consumers of lite topics", g.Name, wire.AttrLiteParent)
	}
	return nil
}

// placeInLiteTopic makes a popped message, which is number i of its response, one of its lite topic.
func (m *popped) placeInLiteTopic(h *wire.PopResponse, i int) {
	p, pop := m.record.Properties, &m.receipt.pop
	m.receipt.lite, pop.Offset, _ = wire.LitePlace(p.Text(wire.PropInnerMultiDispatch), p.Text(wire.PropInnerMultiOffset))
	pop.Start, pop.QueueID, m.record.QueueOffset = 0, 0, pop.Offset
	if counts := bytes.Split(h.OrderCounts, []byte(";")); i < len(counts) {
		n, _ := wire.ParseInt(counts[i][bytes.LastIndexByte(counts[i], ' ')+1:])
		m.record.ReconsumeTimes += int32(n)
	}
}
