package broker

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Attributes of topics and groups, as in Apache 5.x. Changes are written +key=value and -key.

// checkAttribute checks a value unless it is empty, and reports whether the attribute can be
// changed after it was set.
func checkAttribute(key, value string) (mutable bool, err error) {
	var values []string
	switch key {
	case wire.AttrMessageType:
		mutable, values = true, wire.MessageTypes()
	case "queue.type":
		values = []string{"BatchCQ", "SimpleCQ"}
	case wire.AttrCleanupPolicy:
		values = []string{"DELETE", wire.PolicyCompaction}
	case "reserve.time":
		if n, err := strconv.ParseInt(value, 10, 64); value != "" && (err != nil || n < -1) {
			return true, fmt.Errorf("attribute %s=%s: it must be -1 or more", key, value)
		}
		return true, nil
	case wire.AttrLiteExpiration:
		return true, checkRange(key, value, -1, 30*24*60)
	default:
		return false, fmt.Errorf("unsupported key: unknown attribute %q", key)
	}
	if value != "" && !slices.Contains(values, value) {
		return mutable, fmt.Errorf("value is not in set: attribute %s=%s: it must be one of %s", key, value, strings.Join(values, ", "))
	}
	return mutable, nil
}

// parseAttributeChanges parses a comma-separated list of changes.
func parseAttributeChanges(list string) (map[string]string, error) {
	changes := map[string]string{}
	for part := range strings.SplitSeq(list, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		key, value, _ := strings.Cut(part, "=")
		if _, twice := changes[key]; twice {
			return nil, fmt.Errorf("attribute %s is changed twice", key)
		}
		changes[key] = value
	}
	return changes, nil
}

// changeAttributes applies changes, whose keys have a sign, to the attributes of a topic.
func (b *Broker) changeAttributes(topic string, changes map[string]string) (map[string]string, error) {
	attrs := map[string]string{}
	if old := b.topics.Lookup(topic); old != nil {
		maps.Copy(attrs, old.Attributes)
	}
	for signed, value := range changes {
		add := strings.HasPrefix(signed, "+")
		if !add && !strings.HasPrefix(signed, "-") || add == (value == "") {
			return nil, fmt.Errorf("attribute change %s=%s of topic %s: it must be +key=value or -key", signed, value, topic)
		}
		key := signed[1:]
		mutable, err := checkAttribute(key, value)
		if err = cmp.Or(err, b.current().CheckAttribute(key, value)); err != nil {
			return nil, fmt.Errorf("topic %s: %w", topic, err)
		}
		if was, there := attrs[key]; there && !mutable && was != value {
			return nil, fmt.Errorf("attribute %s of topic %s cannot be changed", key, topic)
		}
		if add {
			attrs[key] = value
		} else {
			delete(attrs, key)
		}
	}
	return attrs, nil
}

// applyAttributes replaces the changes in topic configurations by the resulting attributes.
func (b *Broker) applyAttributes(cfgs []wire.TopicConfig) (err error) {
	for i := range cfgs {
		c := &cfgs[i]
		if c.Attributes["+"+wire.AttrMessageType] == wire.TypeMixed && !b.current().MixedTypes && b.cfg.Has(release.MixedTopics) {
			return config.ErrMixed
		}
		if c.Attributes, err = b.changeAttributes(c.Name, c.Attributes); err != nil {
			return err
		}
	}
	return nil
}

// applyGroupAttributes replaces the changes in a group's configuration by the resulting attributes.
func (b *Broker) applyGroupAttributes(g *wire.SubscriptionGroup) error {
	g.ConsumeMessageOrderly = g.ConsumeMessageOrderly && b.cfg.Has(release.POP)
	if !b.cfg.Has(release.GroupAttributes) {
		g.Attributes = nil
		return nil
	}
	attrs := map[string]string{}
	if old := b.groups.Lookup(g.Name); old != nil {
		maps.Copy(attrs, old.Attributes)
	}
	for signed, value := range g.Attributes {
		add := strings.HasPrefix(signed, "+")
		if !add && !strings.HasPrefix(signed, "-") || add && value == "" {
			return fmt.Errorf("attribute change %s=%s of group %s: it must be +key=value or -key", signed, value, g.Name)
		}
		if !add {
			value = ""
		}
		if err := cmp.Or(checkGroupAttribute(signed[1:], value), b.cfg.CheckAttribute(signed[1:], value)); err != nil {
			return fmt.Errorf("group %s: %w", g.Name, err)
		}
		if attrs[signed[1:]] = value; !add {
			delete(attrs, signed[1:])
		}
	}
	g.Attributes = attrs
	return nil
}

// checkGroupAttribute checks a key, and its value unless that is empty.
func checkGroupAttribute(key, value string) error {
	switch key {
	case wire.AttrPriorityFactor:
		return checkRange(key, value, 0, 100)
	case wire.AttrLiteQuota:
		return checkRange(key, value, -1, math.MaxInt32)
	case wire.AttrLiteEvents:
		return checkRange(key, value, 10, math.MaxInt32)
	case wire.AttrLiteParent:
		return nil
	case wire.AttrLiteModel:
		if value != "" && value != wire.LiteShared && value != wire.LiteExclusive {
			return fmt.Errorf("attribute %s=%s: it must be %s or %s", key, value, wire.LiteShared, wire.LiteExclusive)
		}
		return nil
	}
	return fmt.Errorf("this broker does not have the attribute %q", key)
}

func checkRange(key, value string, lowest, highest int) error {
	if n, err := strconv.Atoi(value); value != "" && (err != nil || n < lowest || n > highest) {
		return fmt.Errorf("attribute %s=%s: it must be from %d to %d", key, value, lowest, highest)
	}
	return nil
}
