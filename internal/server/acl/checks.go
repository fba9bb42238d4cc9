package acl

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// named checks the resource that a header field names.
func (r request) named(kind Kind, key string, a Action) *Denial {
	return r.Check(a, Resource{kind, field(r.Frame, key)})
}

func (r request) subscribes(a Action, group, topic string) *Denial {
	return cmp.Or(r.Check(a, Resource{Group, []byte(group)}), r.Check(a, Resource{Topic, []byte(topic)}))
}

func anyUser(request) *Denial { return nil }

func superOnly(r request) *Denial { return r.Check(Super, r.cluster) }

func cluster(a Action) rule {
	return func(r request) *Denial { return r.Check(a, r.cluster) }
}

func topic(a Action) rule {
	return func(r request) *Denial { return r.named(Topic, "topic", a) }
}

func group(key string, a Action) rule {
	return func(r request) *Denial { return r.named(Group, key, a) }
}

func both(first, second rule) rule {
	return func(r request) *Denial { return cmp.Or(first(r), second(r)) }
}

func consumer(a Action) rule { return both(group("consumerGroup", a), topic(a)) }

// each checks an optional field with names that are separated by semicolons.
func each(kind Kind, key string, a Action) rule {
	return func(r request) *Denial {
		names := bytes.FieldsFunc(field(r.Frame, key), func(c rune) bool { return c == ';' })
		return firstDenial(names, func(name []byte) *Denial { return r.Check(a, Resource{kind, bytes.TrimSpace(name)}) })
	}
}

func firstDenial[T any](list []T, check func(T) *Denial) *Denial {
	for _, x := range list {
		if d := check(x); d != nil {
			return d
		}
	}
	return nil
}

// overview is for requests about all topics or all groups.
func overview(kind Kind) rule {
	return func(r request) *Denial {
		if r.Check(Get|List, Resource{kind, []byte("*")}) == nil {
			return nil
		}
		return r.Check(Get|List, r.cluster)
	}
}

// self lets users ask about themselves.
func self(key, prefix string) rule {
	return func(r request) *Denial {
		if r.Text(key) == prefix+r.user.Name {
			return nil
		}
		return superOnly(r)
	}
}

func send(topicKey, propertiesKey string) rule {
	return func(r request) *Denial {
		denial := r.named(Topic, topicKey, Pub)
		recalled, recalls := wire.Properties(field(r.Frame, propertiesKey)).Lookup(wire.PropTimerDelUniqKey)
		if denial != nil || !recalls {
			return denial
		}
		if topic, _, ok := bytes.Cut(recalled, []byte("+")); ok {
			return r.Check(Pub, Resource{Topic, topic})
		}
		return superOnly(r) // an id alone may be that of any topic's message
	}
}

func pull(r request) *Denial {
	if string(field(r.Frame, "consumerGroup")) == wire.GroupTools {
		return r.named(Topic, "topic", Browse)
	}
	return cmp.Or(r.named(Group, "consumerGroup", Sub), r.named(Topic, "topic", Sub))
}

// progress is like consumer, but also accepts the group's retry topics of POP. As these look like the
// retry topics of other groups, it is only for requests that return no messages.
func progress(a Action) rule {
	return func(r request) *Denial {
		group, topic := field(r.Frame, "consumerGroup"), field(r.Frame, "topic")
		rest, retry := bytes.CutPrefix(topic, []byte(wire.RetryPrefix))
		rest, own := bytes.CutPrefix(rest, group)
		if origin, popped := bytes.CutPrefix(rest, []byte("_")); retry && own && popped {
			topic = origin
		}
		return cmp.Or(r.Check(a, Resource{Group, group}), r.Check(a, Resource{Topic, topic}))
	}
}

// query lets every user search the messages that wait for their time or transaction. The handler
// removes those of other topics.
func query(r request) *Denial {
	if isParking(field(r.Frame, "topic")) {
		return nil
	}
	return r.named(Topic, "topic", Browse)
}

func members(r request) *Denial {
	if string(field(r.Frame, "consumerGroup")) == wire.GroupPing {
		return nil
	}
	return r.named(Group, "consumerGroup", Sub|Get|consuming)
}

// body checks what the body of a request names. decode must be the handler's decoder.
func body[T any](decode func([]byte) (T, error), check func(request, T) *Denial) rule {
	return func(r request) *Denial {
		b, err := decode(r.Body)
		if err != nil {
			return superOnly(r)
		}
		return check(r, b)
	}
}

func heartbeat(r request, hb wire.Heartbeat) *Denial {
	return firstDenial(hb.Consumers, func(c wire.ConsumerData) *Denial {
		return cmp.Or(r.Check(Sub, Resource{Group, []byte(c.Group)}), firstDenial(c.Subscriptions, func(s wire.Subscription) *Denial {
			return r.Check(Sub, Resource{Topic, []byte(s.Topic)})
		}))
	})
}

// lock allows every user a request without queues, with which clients look for the master.
func lock(r request, b wire.LockBody) *Denial {
	group := strings.TrimPrefix(b.Group, wire.RetryPrefix) // as at Apache's brokers; unordered consumers lock under that name
	return firstDenial(b.Queues, func(q wire.MessageQueue) *Denial { return r.subscribes(Sub, group, q.Topic) })
}

func liteChanges(r request, all wire.LiteChanges) *Denial {
	return firstDenial(all, func(c wire.LiteChange) *Denial { return r.subscribes(Sub, c.Group, c.Topic) })
}

func parentTopic(r request) *Denial { return r.named(Topic, "parentTopic", Sub|Get) }

func batchAck(r request, b wire.BatchAck) *Denial {
	return firstDenial(b.Acks, func(a wire.PopAcks) *Denial { return r.subscribes(Sub, a.Group, a.Topic) })
}

func assignment(r request, b wire.AssignmentRequest) *Denial {
	return r.subscribes(Sub, b.Group, b.Topic)
}

func requestMode(r request, b wire.RequestMode) *Denial {
	return r.subscribes(Sub|Update, b.Group, b.Topic)
}

func createTopics(r request, b wire.TopicConfigList) *Denial {
	return firstDenial(b.Topics, func(t wire.TopicConfig) *Denial { return r.Check(Create, Resource{Topic, []byte(t.Name)}) })
}

func createGroup(r request, g wire.SubscriptionGroup) *Denial {
	return r.Check(Create, Resource{Group, []byte(g.Name)})
}

func createGroups(r request, b wire.SubscriptionGroupList) *Denial {
	return firstDenial(b.Groups, func(g wire.SubscriptionGroup) *Denial { return createGroup(r, g) })
}
