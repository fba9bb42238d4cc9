package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/clock"
	"github.com/gorocketmq/rocketmq/internal/retry"
	"github.com/gorocketmq/rocketmq/internal/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// defaultQueues is the number of queues per broker of a new topic whose
// configuration does not say how many.
const defaultQueues = 8

// TopicConfig describes a topic for [Client.CreateTopic].
type TopicConfig struct {
	// Name is the topic's name, without the client's namespace.
	Name string
	// Queues is the minimum number of queues on each broker. Zero means 8 for a new
	// topic, and no change for an existing one.
	Queues int
	// Cluster restricts the topic to the brokers of one cluster. Empty means all
	// brokers that are registered with the name servers.
	Cluster string
}

// CreateTopic creates a topic on the master of every broker. When it returns, all
// name servers that respond list the topic, so producers and consumers can use it.
// It corresponds to DefaultMQAdminExt.createAndUpdateTopicConfig.
//
// It can be called for an existing topic, for example whenever a service starts.
// Brokers then keep the configuration of the topic and only add missing queues.
// Queues are never removed, because their messages would be lost to consumers.
//
// If some brokers fail, the topic exists on the others, and the error names each
// broker that failed. An invalid configuration is [rocketmq.ErrInvalidOption].
func (a *Client) CreateTopic(ctx context.Context, t TopicConfig) error {
	rt, err := a.runtime()
	if err != nil {
		return err
	}
	if t.Queues < 0 || t.Queues > wire.MaxQueues {
		return fmt.Errorf("%w: topic %s with %d queues: 1 to %d are possible, or 0 for the default", rocketmq.ErrInvalidOption, t.Name, t.Queues, wire.MaxQueues)
	}
	topic := rt.Wrap(t.Name)
	if err := wire.ValidateTopic(topic); err != nil {
		return fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
	}
	brokers, err := clusterBrokers(ctx, rt, t.Cluster)
	if err != nil {
		return fmt.Errorf("creating topic %s: %w", t.Name, err)
	}
	names := slices.Sorted(maps.Keys(brokers))
	errs := run.Each(ctx, names, func(ctx context.Context, name string) error {
		return atMaster(ctx, rt, name, brokers[name], func(addr string) error { return createAt(ctx, rt, addr, topic, int32(t.Queues)) })
	})
	var created []string
	for i, name := range names {
		if errs[i] == nil {
			created = append(created, name)
		} else {
			errs[i] = fmt.Errorf("creating topic %s at broker %s: %w", t.Name, name, errs[i])
		}
	}
	if len(created) > 0 {
		if err := waitListed(ctx, rt, topic, created, t.Queues); err != nil {
			errs = append(errs, fmt.Errorf("topic %s was created, but %w", t.Name, err))
		}
		rt.RefreshRoute(topic)
	}
	return errors.Join(errs...)
}

// clusterBrokers returns the addresses of all brokers by name and id.
func clusterBrokers(ctx context.Context, rt *client.Runtime, cluster string) (map[string]map[int64]string, error) {
	answers, err := rt.AskAllNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo})
	if err != nil {
		return nil, err
	}
	brokers := make(map[string]map[int64]string)
	for addr, f := range answers {
		if f.Code == wire.RespRequestCodeNotSupported {
			return nil, fmt.Errorf("%w: %s: %s", rocketmq.ErrNameServer, addr, client.NotNameServer)
		}
		info, err := wire.DecodeClusterInfo(f.Body)
		if err != nil || f.Code != wire.RespSuccess {
			return nil, fmt.Errorf("name server %s answers code %d: %s: %w", addr, f.Code, f.Remark, cmp.Or(err, rocketmq.ErrUnavailable))
		}
		for name, b := range info.Brokers {
			if cluster != "" && b.Cluster != cluster {
				continue
			}
			if brokers[name] == nil {
				brokers[name] = make(map[int64]string)
			}
			maps.Copy(brokers[name], b.Addrs)
		}
	}
	if len(brokers) == 0 {
		if cluster != "" {
			return nil, fmt.Errorf("no broker of cluster %s is registered with the name servers: %w", cluster, rocketmq.ErrUnavailable)
		}
		return nil, fmt.Errorf("no broker is registered with the name servers: %w", rocketmq.ErrUnavailable)
	}
	return brokers, nil
}

// createAt creates a topic on one broker, or adds missing queues.
func createAt(ctx context.Context, rt *client.Runtime, addr, topic string, queues int32) error {
	cfg, found, err := topicAt(ctx, rt, addr, topic)
	if err != nil {
		return err
	}
	if !found {
		cfg = wire.NewTopicConfig(topic)
		queues = cmp.Or(queues, defaultQueues)
		cfg.ReadQueues, cfg.WriteQueues = queues, queues
	} else if cfg.ReadQueues >= queues && cfg.WriteQueues >= queues {
		return nil
	}
	// The broker keeps attributes that the request omits.
	return call(ctx, rt, addr, wire.ReqUpdateAndCreateTopic, &wire.CreateTopicRequest{
		Topic: topic, DefaultTopic: wire.TopicDefault, ReadQueues: max(cfg.ReadQueues, queues), WriteQueues: max(cfg.WriteQueues, queues),
		Perm: cfg.Perm, FilterType: cfg.FilterType, SysFlag: cfg.SysFlag, Order: cfg.Order,
	}, nil)
}

// topicAt returns a broker's configuration of a topic.
func topicAt(ctx context.Context, rt *client.Runtime, addr, topic string) (cfg wire.TopicConfig, found bool, err error) {
	f, err := rt.Call(ctx, addr, &wire.Command{Code: wire.ReqGetTopicConfig, Ext: &wire.TopicRequest{Topic: topic}})
	switch {
	case err == nil:
		cfg, err = wire.DecodeTopicConfig(f.Body)
		return cfg, true, err
	case refused(err, rocketmq.CodeTopicNotExist):
		return cfg, false, nil
	case !refused(err, rocketmq.CodeNotSupported):
		return cfg, false, err
	}
	// Brokers of 4.x can only return all topics.
	f, err = rt.Call(ctx, addr, &wire.Command{Code: wire.ReqGetAllTopicConfig})
	if err != nil {
		return cfg, false, err
	}
	all, err := wire.DecodeTopicConfigs(f.Body)
	cfg, found = all.Topics[topic]
	return cfg, found, err
}

// waitListed waits until all name servers that respond list the topic with its queues
// on the given brokers, for up to the client's request timeout.
func waitListed(ctx context.Context, rt *client.Runtime, topic string, brokers []string, queues int) error {
	ctx, cancel := context.WithTimeoutCause(ctx, rt.RequestTimeout(), rocketmq.ErrTimeout)
	defer cancel()
	route := &wire.Command{Code: wire.ReqGetRouteInfoByTopic, Ext: &wire.RouteRequest{Topic: topic, StandardJSONOnly: true}}
	pause := retry.Policy{Min: 20 * time.Millisecond, Max: 500 * time.Millisecond}.New()
	late := "no name server lists it yet"
	for {
		answers, err := rt.AskAllNameServers(ctx, route)
		if err != nil && ctx.Err() == nil {
			return err
		}
		if err == nil {
			late = ""
		}
		for addr, f := range answers {
			if !lists(f, brokers, queues) {
				late = "name server " + addr + " does not list it yet"
			}
		}
		if late == "" {
			return nil
		}
		if !clock.Sleep(ctx, clock.Real(), pause.Next()) {
			return fmt.Errorf("%s: %w", late, context.Cause(ctx))
		}
	}
}

// lists reports whether a route has at least the given number of queues on each broker.
func lists(f *wire.Frame, brokers []string, queues int) bool {
	if f.Code != wire.RespSuccess {
		return false
	}
	d, err := wire.DecodeRouteData(f.Body)
	return err == nil && !slices.ContainsFunc(brokers, func(name string) bool {
		return !slices.ContainsFunc(d.Queues, func(q wire.QueueData) bool {
			return q.BrokerName == name && int(q.ReadQueues) >= queues && int(q.WriteQueues) >= queues
		})
	})
}
