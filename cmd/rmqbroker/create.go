package main

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The flags -topic and -group. Existing topics and groups keep what a flag does not mention.

// addTopic parses the value of -topic.
func (o *options) addTopic(v string) error {
	t, err := shared.ParseTopic(v)
	o.topics = append(o.topics, t)
	return err
}

// mergeTopic returns old with the attributes of t, and at least its queues.
func mergeTopic(old, t wire.TopicConfig) wire.TopicConfig {
	old.ReadQueues, old.WriteQueues = max(old.ReadQueues, t.ReadQueues), max(old.WriteQueues, t.WriteQueues)
	attrs := map[string]string{}
	maps.Copy(attrs, old.Attributes)
	maps.Copy(attrs, t.Attributes)
	old.Attributes = attrs
	return old
}

// groupFlag is a value of -group.
type groupFlag struct {
	name    string
	fifo    bool
	retries int32 // -1: not given
}

// addGroup parses the value of -group.
func (o *options) addGroup(v string) error {
	parts := strings.Split(v, ":")
	g := groupFlag{name: parts[0], retries: -1}
	for _, part := range parts[1:] {
		count, isRetries := strings.CutPrefix(part, "retries=")
		switch n, err := strconv.ParseUint(count, 10, 31); {
		case strings.EqualFold(part, "fifo"):
			g.fifo = true
		case isRetries && err == nil:
			g.retries = int32(n)
		default:
			return errors.New("want NAME[:fifo][:retries=N], for example billing:retries=3")
		}
	}
	o.groups = append(o.groups, g)
	return wire.ValidateGroup(g.name)
}

func (f groupFlag) apply(g *wire.SubscriptionGroup) {
	if f.fifo && !g.ConsumeMessageOrderly {
		g.ConsumeMessageOrderly = true
		g.AdaptRetries(true)
	}
	if f.retries >= 0 {
		g.RetryMaxTimes = f.retries
	}
}

// create applies the flags to a broker that is not a member of an elected group.
func (o *options) create(ctx context.Context, b *broker.Broker) error {
	for _, f := range o.groups {
		g, ok := b.Group(f.name)
		if !ok {
			g = wire.NewSubscriptionGroup(f.name)
		}
		f.apply(&g)
		if err := b.PutGroup(g); err != nil {
			return err
		}
	}
	var changed []wire.TopicConfig
	for _, t := range o.topics {
		if old, ok := b.Topic(t.Name); ok {
			t = mergeTopic(old, t)
		}
		changed = append(changed, t)
	}
	return b.PutTopics(ctx, changed...)
}

// creation is a flag that the leader of an elected group has to apply.
type creation struct {
	flag, name string
	request    func(caller) (last *wire.Frame, err error)
}

// caller sends a request to the leader.
type caller func(*wire.Command) (*wire.Frame, error)

func (o *options) creations() (all []creation) {
	for _, g := range o.groups {
		all = append(all, creation{"group", g.name, g.request})
	}
	for _, t := range o.topics {
		all = append(all, creation{"topic", t.Name, func(call caller) (*wire.Frame, error) { return requestTopic(call, t) }})
	}
	return all
}

func (f groupFlag) request(call caller) (*wire.Frame, error) {
	old, err := call(&wire.Command{Code: wire.ReqGetSubscriptiongroupConfig, Ext: &wire.SubscriptionGroupRequest{Group: f.name}})
	if err != nil || old.Code != wire.RespSuccess && old.Code != wire.RespSubscriptionGroupNotExist {
		return old, err
	}
	g := wire.NewSubscriptionGroup(f.name)
	if old.Code == wire.RespSuccess {
		if g, err = wire.DecodeSubscriptionGroup(old.Body); err != nil {
			return nil, err
		}
	}
	f.apply(&g)
	g.Attributes = nil // in a request they are changes
	return call(&wire.Command{Code: wire.ReqUpdateAndCreateSubscriptiongroup, Body: g.AppendJSON(nil)})
}

func requestTopic(call caller, t wire.TopicConfig) (*wire.Frame, error) {
	f, err := call(&wire.Command{Code: wire.ReqGetTopicConfig, Ext: &wire.TopicRequest{Topic: t.Name}})
	if err != nil || f.Code != wire.RespSuccess && f.Code != wire.RespTopicNotExist {
		return f, err
	}
	var changes string
	if kind, ok := t.Attributes[wire.AttrMessageType]; ok {
		changes = "+" + wire.AttrMessageType + "=" + kind
	}
	if f.Code == wire.RespSuccess {
		old, err := wire.DecodeTopicConfig(f.Body)
		if err != nil {
			return nil, err
		}
		t = mergeTopic(old, t)
	}
	return call(&wire.Command{Code: wire.ReqUpdateAndCreateTopic, Ext: &wire.CreateTopicRequest{
		Topic: t.Name, DefaultTopic: wire.TopicDefault, ReadQueues: t.ReadQueues, WriteQueues: t.WriteQueues,
		Perm: t.Perm, FilterType: t.FilterType, SysFlag: t.SysFlag, Order: t.Order, Attributes: changes,
	}})
}
