package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// An Imitation makes a broker behave like a release of Apache's, for tests of applications.
type Imitation struct {
	Release release.Release // release.Bundled: none
	// These are keys of Apache's that the bundled broker does not have otherwise.
	LightQueues   bool // enableLmq
	MultiDispatch bool // enableMultiDispatch
	KVStore       bool // popConsumerKVServiceEnable
}

// Imitate gives the broker the behaviour and the default settings of a release of Apache's.
func (c *Config) Imitate(r release.Release) {
	c.Imitation.Release = r
	c.ApachePOP = true
	c.ImitateCompaction = true
	c.OmitBatchProperties = c.OmitBatchProperties || !r.Has(release.BatchProperties)
	c.Store.LimitRecords = !r.Has(release.BodyLimit)
	c.Store.MemoryTransferCount, c.Store.MemoryTransferBytes = 32, 256<<10
	c.Store.DiskTransferCount, c.Store.DiskTransferBytes = 8, 64<<10
	c.PropertyFilter = false
	c.Recall = false
	c.TraceTopic = false
	c.ServerSideReset = r.Has(release.ServerSideResetByDefault)
}

// Imitates reports whether [Config.Imitate] was called.
func (c *Config) Imitates() bool { return c.Imitation.Release != release.Bundled }

// Has reports whether the broker has a capability. It only lacks some if it imitates a release.
func (c *Config) Has(capability release.Capability) bool { return c.Imitation.Release.Has(capability) }

// IndexesLiteTopics reports whether messages of lite topics can be received.
func (c *Config) IndexesLiteTopics() bool {
	return !c.Imitates() || c.Imitation.LightQueues && c.Imitation.MultiDispatch
}

func imitationSettings() []setting {
	return []setting{
		boolean("enableLmq", func(c *Config) *bool { return &c.Imitation.LightQueues }),
		boolean("enableMultiDispatch", func(c *Config) *bool { return &c.Imitation.MultiDispatch }),
		kvStoreSetting(),
	}
}

func kvStoreSetting() setting {
	return boolean("popConsumerKVServiceEnable", func(c *Config) *bool { return &c.Imitation.KVStore })
}

// observableSettings returns the keys whose effect applications can see. The others describe machines.
func observableSettings() []setting {
	all := imitationSettings()
	subjects := []string{"Topics and groups", "Sending", "Consuming", "Priorities", "Delayed messages", "Transactions"}
	for _, s := range sections() {
		for _, k := range s.keys {
			if slices.Contains(subjects, s.title) && k.key != "mappedFileSizeTimerLog" || k.key == "messageIndexEnable" {
				all = append(all, k.setting)
			}
		}
	}
	return all
}

// Adopt applies those entries of another broker's broker.conf whose effect applications can see. It returns
// the keys that it has ignored. hasUsers says that the broker has access control.
func (c *Config) Adopt(entries []conffile.Entry, hasUsers bool) (ignored []string, err error) {
	known := observableSettings()
	for _, e := range entries {
		value := strings.TrimSpace(e.Value)
		i := slices.IndexFunc(known, func(s setting) bool { return s.key == e.Key })
		switch {
		case (e.Key == "aclEnable" || e.Key == "authenticationEnabled") && strings.EqualFold(value, "true") && !hasUsers:
			return nil, fmt.Errorf("line %d: %s=true: %w", e.Line, e.Key, ErrNoUsers)
		case i < 0:
			ignored = append(ignored, e.Key)
		default:
			if err := known[i].apply(c, value); err != nil {
				return nil, fmt.Errorf("line %d: %w", e.Line, err)
			}
		}
	}
	c.ServerSideReset = c.ServerSideReset && c.Has(release.ServerSideReset)
	c.RetryTopicV2 = c.RetryTopicV2 && c.Has(release.RetryTopicV2)
	c.Imitation.KVStore = c.Imitation.KVStore && c.Has(release.KVStore)
	return ignored, nil
}

// ErrNoUsers means that [Config.Adopt] has found a key that turns access control on.
var ErrNoUsers = errors.New("this cluster has no users, so it would allow what that broker refuses")

// CheckAttribute returns Apache's error if the imitated release lacks an attribute of topics or groups, or its value.
func (c *Config) CheckAttribute(key, value string) error {
	needed := release.TopicAttributes
	switch {
	case key == wire.AttrMessageType:
		return c.checkTopicType(value)
	case key == wire.AttrCleanupPolicy:
		needed = release.Compaction
	case key == "reserve.time":
		needed = release.TopicRetention
	case key == wire.AttrPriorityFactor:
		needed = release.Priorities
	case strings.HasPrefix(key, "lite."):
		needed = release.LiteTopics
	}
	if !c.Has(needed) {
		return fmt.Errorf("unsupported key: %s needs RocketMQ %s", key, needed.Since())
	}
	return nil
}

func (c *Config) checkTopicType(name string) error {
	needed, isLater := map[string]release.Capability{
		wire.TypeMixed:    release.MixedTopics,
		wire.TypePriority: release.Priorities,
		wire.TypeLite:     release.LiteTopics,
	}[name]
	switch {
	case isLater && !c.Has(needed):
		return fmt.Errorf("value is not in set: the type %s needs RocketMQ %s", name, needed.Since())
	case name == wire.TypeMixed && c.Imitates() && !c.MixedTypes:
		return ErrMixed
	}
	return nil
}

// ErrMixed is returned for a topic for all message types unless they are enabled.
var ErrMixed = errors.New("MIXED message type is not supported: set enableMixedMessageType=true")
