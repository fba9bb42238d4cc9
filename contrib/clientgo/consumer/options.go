package consumer

import (
	"cmp"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2/hooks"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Option configures a consumer. For sizes and counts, a value below 1 means the default.
type Option func(*consumerOptions)

type consumerOptions struct {
	engine.Settings
	model     MessageModel
	from      ConsumeFromWhere
	timestamp string
	strategy  AllocateStrategy
	filters   []hooks.FilterMessageHook
	limiter   Limiter

	ordered, manualCommit        bool
	retries                      int32
	suspend, interval, callLimit time.Duration

	goroutines, batch, pullBatch, span, tps          int
	queueMessages, topicMessages, queueMiB, topicMiB int
}

// WithGroupName sets the consumer group. Start fails without one, unless the program requires a release up to 2.1.1.
func WithGroupName(group string) Option {
	return func(o *consumerOptions) { o.Group = cmp.Or(group, o.Group) }
}

// WithInstance sets the part of the client id after the address. It is random by default. A broadcasting
// consumer needs a fixed one to continue after a restart.
func WithInstance(name string) Option { return func(o *consumerOptions) { o.Instance = name } }

// WithUnitName adds a unit to the instance name, and to the URL of an address server.
func WithUnitName(unitName string) Option {
	return func(o *consumerOptions) { o.Unit = strings.TrimSpace(unitName) }
}

// WithNamespace puts "namespace%" before the group and the topics.
func WithNamespace(namespace string) Option {
	return func(o *consumerOptions) { o.Namespace = namespace }
}

// WithNsResolver sets the source of the name servers. The default is [primitive.EnvResolver].
func WithNsResolver(resolver primitive.NsResolver) Option {
	return func(o *consumerOptions) { o.Resolver = resolver }
}

// WithNameServer sets fixed name servers.
func WithNameServer(nameServers primitive.NamesrvAddr) Option {
	return WithNsResolver(primitive.NewPassthroughResolver(nameServers))
}

// WithNameServerDomain sets the URL of an address server.
func WithNameServerDomain(nameServerUrl string) Option {
	return func(o *consumerOptions) { o.Resolver = primitive.NewHttpResolver("", nameServerUrl) }
}

// WithCredentials signs all requests, unless a key is empty.
func WithCredentials(c primitive.Credentials) Option {
	return func(o *consumerOptions) { o.Credentials = engine.Hide(c) }
}

// WithTls encrypts all connections. Certificates are verified against the roots of the system.
func WithTls(useTls bool) Option { return func(o *consumerOptions) { o.TLS = useTls } }

// WithRemotingTimeout raises the timeout of connections and requests to the largest of the three.
func WithRemotingTimeout(connectionTimeout, readTimeout, writeTimeout time.Duration) Option {
	return func(o *consumerOptions) { o.Timeout = max(connectionTimeout, readTimeout, writeTimeout) }
}

// WithConsumerModel sets the model, [Clustering] by default. [BroadCasting] keeps its offsets in the
// files of the official client.
func WithConsumerModel(m MessageModel) Option { return func(o *consumerOptions) { o.model = m } }

// WithConsumerOrder makes a push consumer handle the messages of each queue one after the other.
func WithConsumerOrder(order bool) Option { return func(o *consumerOptions) { o.ordered = order } }

// WithConsumeFromWhere sets where a new group starts, [ConsumeFromLastOffset] by default.
func WithConsumeFromWhere(w ConsumeFromWhere) Option { return func(o *consumerOptions) { o.from = w } }

// WithConsumeTimestamp sets the time for [ConsumeFromTimestamp], such as "20240131235959". It is in UTC,
// as in the official client. The default is half an hour ago.
func WithConsumeTimestamp(consumeTimestamp string) Option {
	return func(o *consumerOptions) { o.timestamp = consumeTimestamp }
}

// WithMaxReconsumeTimes sets the retries before a message is a dead letter. An ordered consumer makes one
// more. The default, -1, means 16; see also [ConsumeResult].
func WithMaxReconsumeTimes(times int32) Option { return func(o *consumerOptions) { o.retries = times } }

// WithSuspendCurrentQueueTimeMillis sets the pause of an ordered consumer after a failure: 1 s by default,
// and at least 10 ms.
func WithSuspendCurrentQueueTimeMillis(suspendT time.Duration) Option {
	return func(o *consumerOptions) { o.suspend = suspendT }
}

// WithConsumeTimeout retries the messages of a concurrent call that has taken longer: 15 min by default, and at
// least 1 s. The call goes on, and its context never ends. It does not apply to broadcasting.
// If the program requires a release up to 2.1.1, there is no limit by default.
func WithConsumeTimeout(timeout time.Duration) Option {
	return func(o *consumerOptions) { o.callLimit = timeout }
}

// WithAutoCommit has no effect: a success is always committed. The official client only looks at it in
// ordered consumers, which log that.
func WithAutoCommit(auto bool) Option { return func(o *consumerOptions) { o.manualCommit = !auto } }

// WithStrategy sets how the members divide the queues. All need the same strategy.
func WithStrategy(strategy AllocateStrategy) Option {
	return func(o *consumerOptions) { o.strategy = strategy }
}

// WithInterceptor wraps each call of a push consumer, and is told of what a pull consumer finishes.
func WithInterceptor(fs ...primitive.Interceptor) Option {
	return func(o *consumerOptions) { o.Interceptors = append(o.Interceptors, fs...) }
}

// WithFilterMessageHook sets functions that leave out messages.
func WithFilterMessageHook(hooks []hooks.FilterMessageHook) Option {
	return func(o *consumerOptions) { o.filters = hooks }
}

// WithLimiter sets a function that slows a concurrent consumer down.
func WithLimiter(limiter Limiter) Option { return func(o *consumerOptions) { o.limiter = limiter } }

// WithTrace records each call in a trace topic.
func WithTrace(traceCfg *primitive.TraceConfig) Option {
	return func(o *consumerOptions) { o.Trace = traceCfg }
}

// WithConsumeTPS limits the messages of each topic in a second.
func WithConsumeTPS(tps int32) Option { return func(o *consumerOptions) { o.tps = int(tps) } }

// WithConsumeGoroutineNums sets the calls of a concurrent consumer at a time for each topic. The default is 20.
// If the program requires a release up to 2.1.1, each message in memory gets a call.
func WithConsumeGoroutineNums(nums int) Option {
	return func(o *consumerOptions) { o.goroutines = nums }
}

// WithConsumeMessageBatchMaxSize sets the most messages in one call, 1 by default. [WithPullBatchSize] also limits them.
func WithConsumeMessageBatchMaxSize(consumeMessageBatchMaxSize int) Option {
	return func(o *consumerOptions) { o.batch = consumeMessageBatchMaxSize }
}

// WithPullBatchSize sets the most messages that Poll returns or a call gets, 32 by default. It limits the calls of an
// ordered consumer only together with [WithPullInterval]. The engine chooses the size of its pulls itself.
func WithPullBatchSize(batchSize int32) Option {
	return func(o *consumerOptions) { o.pullBatch = int(batchSize) }
}

// WithPullInterval limits each queue to one [WithPullBatchSize] of messages in that time.
func WithPullInterval(interval time.Duration) Option {
	return func(o *consumerOptions) { o.interval = interval }
}

// WithConsumeConcurrentlyMaxSpan sets how many offsets calls may get ahead of a queue's first unfinished
// message, 2000 by default.
func WithConsumeConcurrentlyMaxSpan(consumeConcurrentlyMaxSpan int) Option {
	return func(o *consumerOptions) { o.span = consumeConcurrentlyMaxSpan }
}

// WithPullThresholdForQueue sets how many messages of each queue are kept in memory, 1024 by default.
func WithPullThresholdForQueue(pullThresholdForQueue int64) Option {
	return func(o *consumerOptions) { o.queueMessages = int(pullThresholdForQueue) }
}

// WithPullThresholdSizeForQueue sets how many MiB of each queue are kept in memory, 512 by default. All
// consumers of a client together keep at most 256 MiB.
func WithPullThresholdSizeForQueue(pullThresholdSizeForQueue int) Option {
	return func(o *consumerOptions) { o.queueMiB = pullThresholdSizeForQueue }
}

// WithPullThresholdForTopic replaces [WithPullThresholdForQueue] by a limit that the member's queues share.
func WithPullThresholdForTopic(pullThresholdForTopic int) Option {
	return func(o *consumerOptions) { o.topicMessages = pullThresholdForTopic }
}

// WithPullThresholdSizeForTopic replaces [WithPullThresholdSizeForQueue] by a limit that the member's queues share.
func WithPullThresholdSizeForTopic(pullThresholdSizeForTopic int) Option {
	return func(o *consumerOptions) { o.topicMiB = pullThresholdSizeForTopic }
}

// ignored returns an option that only says that it has no effect, if it is set.
func ignored(set bool, name, why string) Option {
	return func(*consumerOptions) {
		if set {
			engine.Needless("consumer."+name, why)
		}
	}
}

// WithConsumerPullTimeout has no effect.
func WithConsumerPullTimeout(consumerPullTimeout time.Duration) Option {
	return ignored(consumerPullTimeout != 0, "WithConsumerPullTimeout", "the engine times its pulls itself")
}

// WithRebalanceLockInterval has no effect.
func WithRebalanceLockInterval(interval time.Duration) Option {
	return ignored(interval != 0, "WithRebalanceLockInterval", "the engine renews its locks in time")
}

// WithRetry has no effect, as in the official client.
func WithRetry(retries int) Option {
	return ignored(retries != 0, "WithRetry", "the official client ignores it, too; WithMaxReconsumeTimes limits the retries of messages")
}

// WithVIPChannel has no effect, as in the official client.
func WithVIPChannel(enable bool) Option {
	return ignored(enable, "WithVIPChannel", "the official client ignores it, too")
}
