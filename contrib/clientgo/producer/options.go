package producer

import (
	"cmp"
	"slices"
	"strings"
	"time"

	sdk "github.com/gorocketmq/rocketmq/producer"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Option configures a producer.
type Option func(*producerOptions)

type producerOptions struct {
	engine.Settings
	sendSettings
	selector QueueSelector
}

type sendSettings struct {
	timeout                           time.Duration
	retries, queues, threshold, level int
}

func newOptions(opts []Option) *producerOptions {
	o := &producerOptions{selector: NewRoundRobinQueueSelector(), retries: 3, queues: 4, threshold: 4096, level: 5}
	o.Group = "DEFAULT_PRODUCER"
	if replaced.Before(replaced.DefaultProducerGroup) {
		o.Group = "DEFAULT_CONSUMER"
	}
	for _, set := range opts {
		if set != nil {
			set(o)
		}
	}
	return o
}

// forEngine returns the options of the engine's producers.
func (o *producerOptions) forEngine() []sdk.Option {
	attempt, retries := max(o.timeout, 3*time.Second), min(max(o.retries, 0), 16)
	if o.timeout >= time.Millisecond && !replaced.Before(replaced.SendTimeout) {
		attempt = o.timeout
	} else if o.timeout != 0 && o.timeout < attempt {
		engine.NoEffect("WithSendMsgTimeout below 3s", "each attempt has 3 s, as in release 2.1.2; give the context a deadline")
	}
	opts := []sdk.Option{
		sdk.WithGroup(o.Group), sdk.WithRetries(retries), sdk.WithAttemptTimeout(attempt), sdk.WithTimeout(attempt * time.Duration(retries+1)),
		sdk.WithAutoCreate(min(max(o.queues, 1), 1024)), sdk.WithCompressionThreshold(max(o.threshold, 1)),
	}
	if o.level >= 1 && o.level <= 9 {
		opts = append(opts, sdk.WithCompressionLevel(o.level))
	} else {
		opts = append(opts, sdk.WithCompression(sdk.NoCompression))
	}
	return slices.Clip(opts)
}

// WithGroupName sets the producer group, DEFAULT_PRODUCER by default, and DEFAULT_CONSUMER up to release 2.1.0.
// It never gets the namespace. A transaction producer must set its own, or Start fails.
func WithGroupName(group string) Option {
	return func(o *producerOptions) { o.Group = cmp.Or(group, o.Group) }
}

// WithInstanceName sets the part of the client id after the address. It is random by default.
func WithInstanceName(name string) Option { return func(o *producerOptions) { o.Instance = name } }

// WithUnitName adds a unit to the instance name, and to the URL of an address server.
func WithUnitName(unitName string) Option {
	return func(o *producerOptions) { o.Unit = strings.TrimSpace(unitName) }
}

// WithNamespace puts "namespace%" before the Topic of each message that lacks it.
func WithNamespace(namespace string) Option {
	return func(o *producerOptions) { o.Namespace = namespace }
}

// WithNsResolver sets the source of the name servers. The default is [primitive.EnvResolver].
func WithNsResolver(resolver primitive.NsResolver) Option {
	return func(o *producerOptions) { o.Resolver = resolver }
}

// WithNameServer sets fixed name servers.
func WithNameServer(nameServers primitive.NamesrvAddr) Option {
	return WithNsResolver(primitive.NewPassthroughResolver(nameServers))
}

// WithNameServerDomain sets the URL of an address server.
func WithNameServerDomain(nameServerUrl string) Option {
	return func(o *producerOptions) { o.Resolver = primitive.NewHttpResolver("", nameServerUrl) }
}

// WithCredentials signs all requests, unless a key is empty.
func WithCredentials(c primitive.Credentials) Option {
	return func(o *producerOptions) { o.Credentials = engine.Hide(c) }
}

// WithTls encrypts all connections. Certificates are verified against the roots of the system.
func WithTls(useTls bool) Option { return func(o *producerOptions) { o.TLS = useTls } }

// WithRemotingTimeout raises the timeout of connections and of requests other than sends to the largest of the three.
func WithRemotingTimeout(connectionTimeout, readTimeout, writeTimeout time.Duration) Option {
	return func(o *producerOptions) { o.Timeout = max(connectionTimeout, readTimeout, writeTimeout) }
}

// WithSendMsgTimeout sets the timeout of each attempt, 3 s by default. Up to release 2.1.2 the official
// client ignores it, so if the program requires such a version, it can only raise the timeout.
func WithSendMsgTimeout(duration time.Duration) Option {
	return func(o *producerOptions) { o.timeout = duration }
}

// WithRetry sets how often a failed send is repeated: 3 times by default, at most 16.
func WithRetry(retries int) Option { return func(o *producerOptions) { o.retries = retries } }

// WithQueueSelector sets how queues are chosen. The default is round robin, also with a sharding key.
func WithQueueSelector(s QueueSelector) Option {
	return func(o *producerOptions) {
		if s != nil {
			o.selector = s
		}
	}
}

// WithInterceptor wraps each call that sends. The first interceptor is the outermost.
func WithInterceptor(f ...primitive.Interceptor) Option {
	return func(o *producerOptions) { o.Interceptors = append(o.Interceptors, f...) }
}

// WithTrace records each send in a trace topic.
func WithTrace(traceCfg *primitive.TraceConfig) Option {
	return func(o *producerOptions) { o.Trace = traceCfg }
}

// WithDefaultTopicQueueNums sets the number of queues of a topic that a send creates, 4 by default.
func WithDefaultTopicQueueNums(queueNum int) Option {
	return func(o *producerOptions) { o.queues = cmp.Or(queueNum, o.queues) }
}

// WithCompressMsgBodyOverHowmuch sets the size from which bodies are compressed, 4096 bytes by default.
func WithCompressMsgBodyOverHowmuch(threshold int) Option {
	return func(o *producerOptions) { o.threshold = threshold }
}

// WithCompressLevel sets the zlib level, 5 by default. Outside of 1 to 9, bodies are not compressed.
func WithCompressLevel(level int) Option { return func(o *producerOptions) { o.level = level } }

// WithCreateTopicKey has no effect.
func WithCreateTopicKey(topic string) Option {
	return func(*producerOptions) {
		if topic != "" && topic != "TBW102" {
			engine.NoEffect("WithCreateTopicKey", "topics are created from TBW102")
		}
	}
}

// WithVIPChannel has no effect, as in the official client.
func WithVIPChannel(enable bool) Option {
	return func(*producerOptions) {
		if enable {
			engine.Needless("WithVIPChannel", "the official client ignores it, too")
		}
	}
}
