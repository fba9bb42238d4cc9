package admin

import (
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// AdminOption configures an [Admin].
//
//revive:disable-next-line:exported the official name
type AdminOption func(options *adminOptions)

type adminOptions struct{ engine.Settings }

// WithResolver sets the source of the name servers. The default is [primitive.EnvResolver].
func WithResolver(resolver primitive.NsResolver) AdminOption {
	return func(o *adminOptions) { o.Resolver = resolver }
}

// WithCredentials signs all requests, unless a key is empty.
func WithCredentials(c primitive.Credentials) AdminOption {
	return func(o *adminOptions) { o.Credentials = engine.Hide(c) }
}

// WithNamespace sets the namespace for FetchPublishMessageQueues.
func WithNamespace(namespace string) AdminOption {
	return func(o *adminOptions) { o.Namespace = namespace }
}

// WithTls encrypts all connections. Certificates are verified against the roots of the system.
func WithTls(useTls bool) AdminOption { return func(o *adminOptions) { o.TLS = useTls } }

// TopicConfigCreate describes a topic for CreateTopic. Without a BrokerAddr, only the name and the
// larger number of queues apply.
type TopicConfigCreate struct {
	Topic           string
	BrokerAddr      string
	DefaultTopic    string
	ReadQueueNums   int
	WriteQueueNums  int
	Perm            int
	TopicFilterType string
	TopicSysFlag    int
	Order           bool
}

// OptionCreate is an option of CreateTopic.
type OptionCreate func(*TopicConfigCreate)

// WithTopicCreate names the topic.
func WithTopicCreate(topic string) OptionCreate {
	return func(t *TopicConfigCreate) { t.Topic = topic }
}

// WithBrokerAddrCreate names the broker by its host:port.
func WithBrokerAddrCreate(addr string) OptionCreate {
	return func(t *TopicConfigCreate) { t.BrokerAddr = addr }
}

// WithReadQueueNums sets the queues that consumers read, 8 by default.
func WithReadQueueNums(n int) OptionCreate { return func(t *TopicConfigCreate) { t.ReadQueueNums = n } }

// WithWriteQueueNums sets the queues that take messages, 8 by default.
func WithWriteQueueNums(n int) OptionCreate {
	return func(t *TopicConfigCreate) { t.WriteQueueNums = n }
}

// WithPerm sets the permissions: 4 to read, 2 to write, and by default both.
func WithPerm(perm int) OptionCreate { return func(t *TopicConfigCreate) { t.Perm = perm } }

// WithTopicFilterType sets the topic's topicFilterType, SINGLE_TAG by default.
func WithTopicFilterType(kind string) OptionCreate {
	return func(t *TopicConfigCreate) { t.TopicFilterType = kind }
}

// WithTopicSysFlag sets the topic's topicSysFlag.
func WithTopicSysFlag(flag int) OptionCreate {
	return func(t *TopicConfigCreate) { t.TopicSysFlag = flag }
}

// WithOrder marks the topic as ordered.
func WithOrder(order bool) OptionCreate { return func(t *TopicConfigCreate) { t.Order = order } }

// TopicConfigDelete describes a topic for DeleteTopic.
type TopicConfigDelete struct {
	Topic       string
	ClusterName string
	NameSrvAddr []string
	BrokerAddr  string
}

// OptionDelete is an option of DeleteTopic.
type OptionDelete func(*TopicConfigDelete)

// WithTopicDelete names the topic.
func WithTopicDelete(topic string) OptionDelete {
	return func(t *TopicConfigDelete) { t.Topic = topic }
}

// WithBrokerAddrDelete names the broker by its host:port.
func WithBrokerAddrDelete(addr string) OptionDelete {
	return func(t *TopicConfigDelete) { t.BrokerAddr = addr }
}

// WithNameSrvAddr limits the name servers that forget the topic. It needs [WithBrokerAddrDelete].
func WithNameSrvAddr(addrs []string) OptionDelete {
	return func(t *TopicConfigDelete) { t.NameSrvAddr = addrs }
}

// WithClusterName has no effect, as in the official client.
func WithClusterName(name string) OptionDelete {
	return func(t *TopicConfigDelete) { t.ClusterName = name }
}

// TopicList has the names of all topics, with those of the system.
type TopicList struct {
	TopicList  []string
	BrokerAddr string
}

// SubscriptionGroupWrapper has the consumer groups of a broker, by name.
type SubscriptionGroupWrapper struct {
	SubscriptionGroupTable map[string]SubscriptionGroupConfig
	DataVersion            DataVersion
}

// DataVersion changes with a broker's table of groups.
type DataVersion struct {
	Timestamp int64
	Counter   int32
}

// SubscriptionGroupConfig has the settings of a group, named as at the broker.
type SubscriptionGroupConfig struct {
	GroupName                      string
	ConsumeEnable                  bool
	ConsumeFromMinEnable           bool
	ConsumeBroadcastEnable         bool
	RetryMaxTimes                  int
	RetryQueueNums                 int
	BrokerId                       int
	WhichBrokerWhenConsumeSlowly   int
	NotifyConsumerIdsChangedEnable bool
}
