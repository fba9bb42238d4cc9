package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	autoQueues = 4 // of a topic that is created on first use
	maxEchoed  = 4 << 10
)

func (s *session) queryRoute(ctx context.Context, req *pb.QueryRouteRequest, resp *pb.QueryRouteResponse) error {
	topic := req.GetTopic().GetName()
	if topic == wire.TopicDefault && s.key.usesTemplate && !s.p.likeApache() {
		return s.queryTemplate(ctx, req, resp)
	}
	if err := cmp.Or(checkTopic(topic), checkEchoed(req.Topic, req.Endpoints)); err != nil {
		return err
	}
	route, err := s.routeToStart(ctx, topic)
	if err != nil {
		return err
	}
	types, err := s.acceptedTypes(ctx, topic)
	if err != nil {
		return err
	}
	for _, m := range s.allMembers() {
		m.pinOffsets(ctx, topic) // this call is the only sign of a new subscription
	}
	resp.MessageQueues = s.listQueues(req, route, types)
	return nil
}

// queryTemplate returns the queues of TBW102, which only the brokers that create topics have.
func (s *session) queryTemplate(ctx context.Context, req *pb.QueryRouteRequest, resp *pb.QueryRouteResponse) error {
	if err := checkEchoed(req.Topic, req.Endpoints); err != nil {
		return err
	}
	route, err := s.route(ctx, wire.TopicDefault)
	if err != nil {
		return err
	}
	resp.MessageQueues = s.listQueues(req, route, nil)
	return nil
}

func (s *session) listQueues(req *pb.QueryRouteRequest, route *client.Route, types []pb.MessageType) (all []*pb.MessageQueue) {
	endpoints := s.p.ownEndpoints(req.Endpoints)
	for _, name := range route.BrokerNames() {
		read, write := countQueues(route.Readable, name), countQueues(keyedQueues(route), name)
		for _, server := range s.p.listedServers(route.Brokers[name]) {
			broker := &pb.Broker{Name: name, Id: int32(server), Endpoints: endpoints}
			for id := range max(read, write) {
				all = append(all, &pb.MessageQueue{
					Topic: req.Topic, Id: id, Permission: permission(id < read, id < write), Broker: broker, AcceptMessageTypes: types,
				})
			}
		}
	}
	return all
}

// checkEchoed limits the parts of a request that the response repeats for each queue.
func checkEchoed(topic *pb.Resource, e *pb.Endpoints) error {
	if len(e.GetAddresses()) == 0 || proto.Size(topic)+proto.Size(e) > maxEchoed {
		return failf(pb.Code_ILLEGAL_ACCESS_POINT, "the endpoints need an address, and at most %d bytes together with the topic", maxEchoed)
	}
	return nil
}

func countQueues(queues []client.Queue, broker string) (n int32) {
	for _, q := range queues {
		if q.Broker == broker {
			n++
		}
	}
	return n
}

// keyedQueues returns the writable queues, including those of brokers that are electing a master.
func keyedQueues(route *client.Route) []client.Queue {
	queues, _ := route.KeyedWithin(0, time.Now())
	return queues
}

func permission(read, write bool) pb.Permission {
	switch {
	case read && write:
		return pb.Permission_READ_WRITE
	case read:
		return pb.Permission_READ
	}
	return pb.Permission_WRITE
}

func (s *session) queryAssignment(ctx context.Context, req *pb.QueryAssignmentRequest, resp *pb.QueryAssignmentResponse) error {
	topic := req.GetTopic().GetName()
	if err := cmp.Or(checkTopic(topic), checkEchoed(req.Topic, req.Endpoints)); err != nil {
		return err
	}
	m, err := s.join(req.GetGroup().GetName())
	if err != nil {
		return err
	}
	group, err := m.config(ctx, topic)
	if err != nil {
		return err
	}
	route, err := s.route(ctx, topic)
	if err != nil {
		return err
	}
	endpoints := s.p.ownEndpoints(req.Endpoints)
	for _, q := range route.Readable {
		if !group.ConsumeMessageOrderly || group.Attributes[wire.AttrLiteParent] != "" {
			if q.ID > 0 {
				continue
			}
			q.ID = wire.AnyQueue
		}
		resp.Assignments = append(resp.Assignments, &pb.Assignment{MessageQueue: &pb.MessageQueue{
			Topic: req.Topic, Id: q.ID, Permission: pb.Permission_READ_WRITE, Broker: &pb.Broker{Name: q.Broker, Endpoints: endpoints},
		}})
	}
	if len(resp.Assignments) == 0 {
		return failf(pb.Code_FORBIDDEN, "topic %s has no readable queue", topic)
	}
	return nil
}

// routeToStart returns the route of a topic that a client is about to use. For the official clients it creates
// a missing topic. That cannot be left to the first message, because they do not start without a route.
func (s *session) routeToStart(ctx context.Context, topic string) (*client.Route, error) {
	if s.key.usesTemplate {
		return s.route(ctx, topic)
	}
	return s.routeOrCreate(ctx, topic)
}

// routeOrCreate creates a missing topic on the brokers that have autoCreateTopicEnable.
func (s *session) routeOrCreate(ctx context.Context, topic string) (*client.Route, error) {
	route, missing := s.route(ctx, topic)
	if !errors.Is(missing, client.ErrTopicNotFound) || wire.IsRetryTopic(topic) || wire.IsDLQTopic(topic) || s.p.likeApache() {
		return route, missing
	}
	template, err := s.rt.FetchRoute(ctx, wire.TopicDefault)
	if err != nil {
		return nil, missing
	}
	results := each(ctx, template.BrokerNames(), func(ctx context.Context, broker string) error { return s.createTopic(ctx, broker, topic) })
	if !slices.Contains(results, nil) {
		return nil, fmt.Errorf("%w; it was not created automatically: %v", missing, cmp.Or(results...))
	}
	return s.awaitRoute(ctx, topic)
}

// awaitRoute waits until brokers have registered a new topic with the name servers.
func (s *session) awaitRoute(ctx context.Context, topic string) (*client.Route, error) {
	for began := time.Now(); ; {
		route, err := s.rt.FetchRoute(ctx, topic)
		took := time.Since(began)
		if err == nil || took > s.rt.RequestTimeout() || !clock.Sleep(ctx, clock.Real(), client.SeekPause(took)) {
			return route, err
		}
	}
}

// createTopic does not overwrite a topic that exists on the broker but is not registered yet.
func (s *session) createTopic(ctx context.Context, broker, topic string) error {
	_, err := s.call(ctx, wire.TopicDefault, broker, &wire.Command{Code: wire.ReqGetTopicConfig, Ext: &wire.TopicRequest{Topic: topic}})
	if !refused(err, wire.RespTopicNotExist) {
		return err
	}
	_, err = s.call(ctx, wire.TopicDefault, broker, &wire.Command{Code: wire.ReqUpdateAndCreateTopic, Ext: &wire.CreateTopicRequest{
		Topic: topic, DefaultTopic: wire.TopicDefault, ReadQueues: autoQueues, WriteQueues: autoQueues,
		Perm: wire.PermRead | wire.PermWrite, FilterType: wire.FilterSingleTag,
	}})
	return err
}

// anyType stands for a topic that accepts all types of messages.
const anyType = pb.MessageType_MESSAGE_TYPE_UNSPECIFIED

func (s *session) requiredType(ctx context.Context, topic string) (pb.MessageType, error) {
	if !s.p.cfg.ValidateTypes {
		return anyType, nil
	}
	return s.types.get(topic, s.p.cfg.Refresh, func() (pb.MessageType, error) {
		f, err := s.askAny(ctx, topic, &wire.Command{Code: wire.ReqGetTopicConfig, Ext: &wire.TopicRequest{Topic: topic}})
		if err != nil {
			return anyType, err
		}
		cfg, err := wire.DecodeTopicConfig(f.Body)
		return pb.MessageType(pb.MessageType_value[cfg.Attributes[wire.AttrMessageType]]), err
	})
}

func (s *session) acceptedTypes(ctx context.Context, topic string) ([]pb.MessageType, error) {
	if s.p.likeApache() {
		return s.p.cfg.Apache.acceptedTypes(ctx, topic), nil
	}
	t, err := s.requiredType(ctx, topic)
	if t != anyType {
		return []pb.MessageType{t}, err
	}
	return []pb.MessageType{pb.MessageType_NORMAL, pb.MessageType_FIFO, pb.MessageType_DELAY, pb.MessageType_TRANSACTION, pb.MessageType_PRIORITY, pb.MessageType_LITE}, err
}
