package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/registrar"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Topics: UPDATE_AND_CREATE_TOPIC (17), UPDATE_AND_CREATE_TOPIC_LIST (18),
// GET_TOPIC_STATS_INFO (202), DELETE_TOPIC_IN_BROKER (215),
// GET_SYSTEM_TOPIC_LIST_FROM_BROKER (305), GET_TOPIC_CONFIG (351).
//
// Fields read: those of wire.CreateTopicRequest, wire.TopicRequest; the body of 18.
//
// Answers: 0; 1 malformed, invalid attributes; 17 202 and 351: no such topic; 29 invalid name,
// reserved topic, invalid number of queues, message.type=MIXED without enableMixedMessageType.
// 17, 18 and 215 are answered after the change is saved, 17 and 18 also after the name servers know
// it (see [registrar.Announcer]).
//
// Unlike Apache: negative or excessive numbers of queues are refused.

// settleTimeout limits how long a change waits for the disk, and how long a caller in this process
// waits for the name servers. For clients that is [registrar.AnnounceTimeout].
const settleTimeout = 5 * time.Second

func (b *Broker) handleCreateTopic(r *remoting.Request) {
	var req wire.CreateTopicRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	changes, err := parseAttributeChanges(req.Attributes)
	if malformed(r, err) {
		return
	}
	b.replyCreated(r, wire.TopicConfig{
		Name: req.Topic, ReadQueues: req.ReadQueues, WriteQueues: req.WriteQueues, Perm: req.Perm, FilterType: req.FilterType,
		SysFlag: req.SysFlag, Order: req.Order, Attributes: changes,
	})
}

func (b *Broker) handleCreateTopics(r *remoting.Request) {
	list, err := wire.DecodeTopicConfigList(r.Frame().Body)
	if malformed(r, err) {
		return
	}
	b.replyCreated(r, list.Topics...)
}

// replyCreated creates or changes topics and answers the request. The attributes are changes, see
// [Broker.applyAttributes].
func (b *Broker) replyCreated(r *remoting.Request, cfgs ...wire.TopicConfig) {
	err := b.applyAttributes(cfgs)
	if !errors.Is(err, config.ErrMixed) && malformed(r, err) {
		return
	}
	if err == nil {
		err = b.putTopics(b.ctx, registrar.AnnounceTimeout, cfgs...)
	}
	if unconfirmed(r, err) {
		return
	}
	if err != nil {
		r.Reply(wire.RespInvalidParameter, err.Error(), nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// CreateTopic creates a topic, or changes its number of queues. It returns when the topic is saved
// and the name servers know it, but waits at most 5 s for each.
func (b *Broker) CreateTopic(ctx context.Context, name string, queues int) error {
	cfg := wire.NewTopicConfig(name)
	if old := b.topics.Lookup(name); old != nil {
		cfg = old.TopicConfig
	}
	cfg.ReadQueues, cfg.WriteQueues = int32(queues), int32(queues)
	return b.PutTopics(ctx, cfg)
}

// PutTopics creates or replaces all of the topics, or none if one is invalid. It waits like
// [Broker.CreateTopic].
func (b *Broker) PutTopics(ctx context.Context, cfgs ...wire.TopicConfig) error {
	return b.putTopics(ctx, settleTimeout, cfgs...)
}

// putTopics is [Broker.PutTopics] with a limit for the time to wait for the name servers.
func (b *Broker) putTopics(ctx context.Context, limit time.Duration, cfgs ...wire.TopicConfig) error {
	for i := range cfgs {
		if err := b.checkTopic(&cfgs[i]); err != nil {
			return err
		}
	}
	if len(cfgs) == 0 {
		return nil
	}
	var names []string
	for _, cfg := range cfgs {
		event := "topic changed"
		if b.topics.Lookup(cfg.Name) == nil {
			event = "topic created"
		}
		if _, changed := b.topics.Put(cfg); changed {
			names = append(names, cfg.Name)
			b.log.With("topic", cfg.Name).Info(event, "read_queues", cfg.ReadQueues, "write_queues", cfg.WriteQueues, "perm", cfg.Perm)
		}
	}
	if len(names) > 0 {
		b.registrar.Change(names...)
		defer b.registrar.Wait(ctx, limit)
	}
	return b.saveNow(ctx, b.topics) // also without a change, which an earlier request may have made
}

func (b *Broker) checkTopic(c *wire.TopicConfig) error {
	if err := wire.ValidateTopic(c.Name); err != nil {
		return err
	}
	if b.topics.IsSystem(c.Name) {
		return fmt.Errorf("topic %s is reserved for the broker", c.Name)
	}
	if c.ReadQueues < 0 || c.WriteQueues < 0 || max(c.ReadQueues, c.WriteQueues) > wire.MaxQueues {
		return fmt.Errorf("topic %s with %d read and %d write queues: both must be from 0 to %d", c.Name, c.ReadQueues, c.WriteQueues, wire.MaxQueues)
	}
	return b.store.ClaimTopic(c.Name)
}

// topicChanged saves and registers changed topics in the background.
func (b *core) topicChanged(names ...string) {
	b.saver.SaveSoon(b.topics)
	b.registrar.Change(names...)
}

func (b *Broker) handleDeleteTopic(r *remoting.Request) {
	var req wire.TopicRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	if req.Topic == "" || b.topics.IsSystem(req.Topic) {
		r.Reply(wire.RespInvalidParameter, "topic "+req.Topic+" is reserved for the broker", nil, nil)
		return
	}
	if err := b.DeleteTopic(b.ctx, req.Topic); unconfirmed(r, err) || malformed(r, err) {
		return
	}
	// The client now deletes the route. A registration that is under way would bring it back for good.
	b.registrar.Wait(b.ctx, registrar.AnnounceTimeout)
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// DeleteTopic deletes a topic with its queues and offsets, and the retry topics of groups that
// popped from it. The name servers list it until they receive DELETE_TOPIC_IN_NAMESRV.
//
// Pulls that wait for the topic end at once.
func (b *Broker) DeleteTopic(ctx context.Context, name string) error {
	names := []string{name}
	for _, group := range b.offsets.Groups(name) {
		for _, retry := range [...]string{wire.PopRetryTopic(group, name), wire.PopRetryTopicV2(group, name)} {
			if b.topics.Lookup(retry) != nil {
				names = append(names, retry)
			}
		}
	}
	var errs []error
	for _, name := range names {
		errs = append(errs, b.deleteTopic(ctx, name))
	}
	return errors.Join(errs...)
}

func (b *Broker) deleteTopic(ctx context.Context, name string) error {
	if b.topics.Delete(name) {
		b.log.With("topic", name).Info("topic deleted")
	}
	b.offsets.RemoveTopic(name)
	b.polls.TopicDeleted(name)
	b.pop.TopicDeleted(name)
	if err := b.saveNow(ctx, b.topics, b.orders, b.offsets); err != nil {
		return err
	}
	if err := b.store.DeleteTopic(ctx, name); err != nil {
		if b.node != nil {
			err = fmt.Errorf("%w: %w", errUnconfirmed, err)
		}
		return fmt.Errorf("deleting the queues of topic %s: %w", name, err)
	}
	b.pop.QueuesDeleted()
	return nil
}

func (b *Broker) handleTopicConfig(r *remoting.Request) {
	if t := b.askedTopic(r); t != nil {
		r.Reply(wire.RespSuccess, "", nil, t.AppendJSON(nil))
	}
}

// askedTopic returns the topic that a request names. If it returns nil, the request is answered.
func (b *Broker) askedTopic(r *remoting.Request) *topics.Topic {
	var req wire.TopicRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return nil
	}
	t := b.topics.Lookup(req.Topic)
	if t == nil {
		r.Reply(wire.RespTopicNotExist, "No topic in this broker. topic: "+req.Topic, nil, nil)
	}
	return t
}

func (b *Broker) handleTopicStats(r *remoting.Request) {
	t := b.askedTopic(r)
	if t == nil {
		return
	}
	body := wire.TopicStats{Offsets: map[wire.MessageQueue]wire.TopicOffset{}, PutTPS: b.putRate(t)}
	for id := range t.Queues() {
		o := wire.TopicOffset{MinOffset: max(b.store.MinOffset(t.Name, id), 0), MaxOffset: max(b.store.MaxOffset(t.Name, id), 0)}
		if o.MaxOffset > 0 {
			o.LastUpdate = max(b.store.StoreTimeAt(t.Name, id, o.MaxOffset-1), 0)
		}
		body.Offsets[wire.MessageQueue{Topic: t.Name, Broker: b.cfg.Name, QueueID: id}] = o
	}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) handleSystemTopics(r *remoting.Request) {
	list := wire.TopicList{Topics: b.topics.SystemNames()}
	r.Reply(wire.RespSuccess, "", nil, list.AppendJSON(nil))
}
