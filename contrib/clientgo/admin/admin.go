// Package admin creates, deletes and lists topics. Unlike in the official client, a refusal of a server is an error.
package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/admin"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Admin manages a cluster. Only FetchPublishMessageQueues adds the namespace to a name.
type Admin interface {
	// CreateTopic creates or changes a topic at one broker, or without an address at all. It keeps
	// the queues that consumers read, because their messages would be lost.
	CreateTopic(ctx context.Context, opts ...OptionCreate) error
	// DeleteTopic deletes a topic at one broker, or without an address at all, and at the name servers.
	DeleteTopic(ctx context.Context, opts ...OptionDelete) error
	adminSince212
	Close() error
}

// Request codes of the remoting protocol.
const (
	updateTopic        = 17
	getAllGroups       = 201
	getAllTopics       = 206
	deleteAtBroker     = 215
	deleteAtNameServer = 216
	getTopic           = 351
)

type holder = engine.Holder

type admin struct {
	holder
	user *engine.User
	own  *sdk.Client
}

// NewAdmin returns an [Admin].
//
//revive:disable-next-line:unexported-return the official signature
func NewAdmin(opts ...AdminOption) (createdAdmin, error) {
	a := new(admin)
	a.user = engine.UserOf(&a.holder)
	settings := &apply(adminOptions{}, opts).Settings
	if _, given := settings.Resolver.(engine.Given); !given {
		settings.Timeout = 5 * time.Second // as the official client waits for a change of a topic
	}
	if err := a.user.Open(settings); err != nil {
		return nil, err
	}
	a.own = sdk.New(a.user.Client)
	return a, nil
}

func apply[T any, O ~func(*T)](v T, opts []O) *T {
	for _, set := range opts {
		if set != nil {
			set(&v)
		}
	}
	return &v
}

func (a *admin) Close() error {
	a.user.Release(context.Background())
	return nil
}

// ask sends a request, and decodes the body of the answer into v unless that is nil.
func (a *admin) ask(ctx context.Context, server string, code int32, fields map[string]string, v any) error {
	resp, err := a.own.Do(ctx, server, sdk.Request{Code: code, Fields: fields})
	if err != nil || v == nil {
		return engine.Err(err)
	}
	return json.Unmarshal(resp.Body, v)
}

func (a *admin) CreateTopic(ctx context.Context, opts ...OptionCreate) error {
	t := apply(TopicConfigCreate{DefaultTopic: "defaultTopic", ReadQueueNums: 8, WriteQueueNums: 8, Perm: 6, TopicFilterType: "SINGLE_TAG"}, opts)
	if t.BrokerAddr == "" {
		return engine.Err(a.own.CreateTopic(ctx, sdk.TopicConfig{Name: t.Topic, Queues: max(t.ReadQueueNums, t.WriteQueueNums)}))
	}
	var old struct{ ReadQueueNums int }
	// Brokers refuse this for a new topic, and before 5.0 for all; the route is then the next best source.
	if a.ask(ctx, t.BrokerAddr, getTopic, map[string]string{"topic": t.Topic}, &old) != nil {
		route, _ := a.own.Route(ctx, t.Topic)
		for _, q := range route.Readable {
			if slices.ContainsFunc(route.Brokers, func(b rocketmq.RouteBroker) bool { return b.Name == q.Broker && b.Addrs[0] == t.BrokerAddr }) {
				old.ReadQueueNums++
			}
		}
	}
	if old.ReadQueueNums > t.ReadQueueNums {
		engine.Log.Warn("CreateTopic keeps the topic's read queues, because they may have messages; \"rmq topic update\" removes them safely", "topic", t.Topic, "queues", old.ReadQueueNums)
	}
	return a.ask(ctx, t.BrokerAddr, updateTopic, map[string]string{
		"topic": t.Topic, "defaultTopic": t.DefaultTopic, "readQueueNums": strconv.Itoa(max(t.ReadQueueNums, old.ReadQueueNums)), "writeQueueNums": strconv.Itoa(t.WriteQueueNums),
		"perm": strconv.Itoa(t.Perm), "topicFilterType": t.TopicFilterType, "topicSysFlag": strconv.Itoa(t.TopicSysFlag), "order": strconv.FormatBool(t.Order),
	}, nil)
}

func (a *admin) DeleteTopic(ctx context.Context, opts ...OptionDelete) error {
	t := apply(TopicConfigDelete{}, opts)
	if t.ClusterName != "" {
		engine.NoEffect("admin.WithClusterName", "the official client ignores it, too")
	}
	if t.BrokerAddr == "" {
		return engine.Err(a.own.DeleteTopic(ctx, t.Topic))
	}
	fields := map[string]string{"topic": t.Topic}
	err := a.ask(ctx, t.BrokerAddr, deleteAtBroker, fields, nil)
	if len(t.NameSrvAddr) == 0 {
		t.NameSrvAddr = engine.Given{Client: a.user.Client}.Resolve()
	}
	for _, addr := range t.NameSrvAddr {
		if err == nil {
			err = a.ask(ctx, addr, deleteAtNameServer, fields, nil)
		}
	}
	return err
}

func (a *admin) GetAllSubscriptionGroup(ctx context.Context, brokerAddr string, timeout time.Duration) (*SubscriptionGroupWrapper, error) {
	ctx, cancel := context.WithTimeout(ctx, max(timeout, 3*time.Second)) // its official name makes programs pass milliseconds
	defer cancel()
	groups := new(SubscriptionGroupWrapper)
	if err := a.ask(ctx, brokerAddr, getAllGroups, nil, groups); err != nil {
		return nil, err
	}
	return groups, nil
}

func (a *admin) FetchAllTopicList(ctx context.Context) (*TopicList, error) {
	var errs error
	for _, addr := range (engine.Given{Client: a.user.Client}).Resolve() {
		list := new(TopicList)
		err := a.ask(ctx, addr, getAllTopics, nil, list)
		if err == nil {
			return list, nil
		}
		errs = errors.Join(errs, err)
	}
	return nil, cmp.Or(errs, rocketmq.ErrNameServer)
}

func (a *admin) FetchPublishMessageQueues(ctx context.Context, topic string) ([]*primitive.MessageQueue, error) {
	route, err := a.own.Route(engine.Detached(ctx), a.user.NS.Wrap(topic))
	if err != nil {
		return nil, engine.Err(err)
	}
	return a.user.NS.Queues(route.Publish), nil
}
