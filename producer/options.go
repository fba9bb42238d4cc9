package producer

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Option configures a [Producer]. [New] validates all options together and reports every
// invalid one.
type Option func(*config)

type config struct {
	group      string
	total      time.Duration
	attempt    time.Duration // 0: 1 s, or the total timeout if that is shorter
	attemptSet bool
	retries    int
	selector   selector.QueueSelector
	autoCreate int
	auto       bool
	weakAck    bool
	keepQueues time.Duration
	maxBody    int

	avoidance    Avoidance
	codec        Codec
	level        int
	levelSet     bool
	threshold    int
	messages     int
	mostMessages int // 0: messages does not grow
	autoBatch    bool
	bytes        int
	linger       time.Duration
	lingerBytes  int
	lingerSet    bool
	middleware   []Middleware
	forwards     bool                      // its messages have passed the client's middleware already
	marshal      func(any) ([]byte, error) // nil: JSON
}

// defaultAttempt is the timeout of an attempt, unless the total timeout is shorter.
const defaultAttempt = time.Second

func defaultConfig() config {
	return config{
		group: wire.GroupGoProducer, total: 3 * time.Second, retries: 2, maxBody: rocketmq.MaxBody,
		avoidance: defaultAvoidance(),
		codec:     ZLIB, threshold: 4 << 10,
		messages: 1024, mostMessages: 16384, bytes: 32 << 20, autoBatch: true,
		keepQueues: send.Forever,
	}
}

// pipeline returns the configuration of the pipeline behind the producer.
func (c *config) pipeline(h *bridge.Handle) send.Config {
	return send.Config{
		Handle:       h,
		Group:        c.group,
		Total:        c.total,
		Attempt:      c.attempt,
		Extendable:   !c.attemptSet,
		Retries:      c.retries,
		Selector:     c.selector,
		AutoCreate:   c.autoCreate,
		WeakAck:      c.weakAck,
		KeepQueues:   c.keepQueues,
		MaxBody:      c.maxBody,
		AvoidFor:     c.avoidance.after,
		Compression:  compress.Config{Type: c.codec.flag(), Level: c.level, Threshold: c.threshold},
		Messages:     c.messages,
		MostMessages: c.mostMessages,
		Bytes:        c.bytes,
		AutoBatch:    c.autoBatch,
		Linger:       c.linger,
		LingerBytes:  c.lingerBytes,
		Marshal:      c.marshal,
	}
}

// WithGroup sets the producer group, GO_PRODUCER by default. Admin tools list
// producers by group; otherwise the group only matters for transactions, which package
// txn sends.
func WithGroup(name string) Option { return func(c *config) { c.group = name } }

// WithTimeout sets how long a send may take, including retries: 3 s by default. A
// deadline of the context shortens it. Timeouts are checked every 50 ms, so a send may
// return that much late. Raise it to outlast longer pauses of brokers, and leave [WithAttemptTimeout] unset.
func WithTimeout(d time.Duration) Option { return func(c *config) { c.total = d } }

// WithAttemptTimeout turns off the protection against pauses of brokers, even if d is 1 s: a request without a
// response is repeated after d, and a broker that has only paused stores every copy. A late response is ignored, and the
// send fails when its retries ([WithRetries]) are used up, even if time is left. d must not exceed [WithTimeout].
//
// Without this option, a request is repeated after 1 s at the earliest, and only if its broker has responded to a later
// request, or if the message can move to another broker that responds. The producer probes the brokers to find that out.
// The last attempt has all the time that is left, and a late response to any attempt completes the send. So for brokers
// that pause, and for large messages on lines down to 16 KiB/s, it is enough to raise WithTimeout.
//
// Set this option only if brokers respond, but need more than a second to store a message, for example because they
// wait for a disk or a replica. That looks like a lost request, and the message would be stored several times. Choose
// a d above both that time and the longest pause.
//
// Apache's proxy gives up on a broker after 3 s, so a longer pause can cause a duplicate there. Over gRPC, or without the
// permission Get, the proxy passes on no probe, and only other sends show that a broker responds. Without any, a few messages
// are repeated shortly before the total timeout to find out, so the default timeout leaves them one retry. Over gRPC
// the proxy chooses the broker of each attempt, and may choose a silent one again.
func WithAttemptTimeout(d time.Duration) Option {
	return func(c *config) { c.attempt, c.attemptSet = d, true }
}

// WithRetries sets how often a failed send is retried: 2 times by default, at most 16.
//
// A retry goes to another broker if the topic has one. Messages with a sharding key or a
// fixed queue stay with their queue. The same broker is only retried after a pause, and
// not if it rejected the message for good. Attempts that found no connection, or a broker that
// is not the master or not available, do not count: the send continues until the total timeout
// and so survives a restart and a change of the master.
func WithRetries(n int) Option { return func(c *config) { c.retries = n } }

// WithSelector sets how the queue of a message is chosen. By default, messages with a
// sharding key go to the queue that selector.Hash returns, as in Java, and all others are
// distributed round-robin over the brokers that have not failed recently. If producers with
// the hash selector of the official Go client send to the same topic, use
// selector.InRouteOrder(selector.HashFNV()) for its release 2.1.2, and selector.HashFNV()
// for its master branch; package selector has the details. To change the selector of a topic with keys, stop
// all its producers and let the consumers catch up first.
func WithSelector(s selector.QueueSelector) Option { return func(c *config) { c.selector = s } }

// WithAutoCreate lets sends create a topic that does not exist, with the given number
// of queues, from 1 to 1024. The brokers must allow it (autoCreateTopicEnable). Off by
// default, so that a misspelled topic is an error.
func WithAutoCreate(queues int) Option {
	return func(c *config) { c.autoCreate, c.auto = queues, true }
}

// WithKeepQueues lets sharding keys move to the other brokers when a broker has been down for d, or for at least 2 s if it
// has replicas. Their sends then succeed, but consumers may handle them before the older messages at that broker.
// The keys move back when it returns. Use it if availability matters more than order.
//
// By default keys, selectors, [To] and [Producer.Queues] keep the queues of a broker until it returns or is
// retired; see Order at [Producer].
func WithKeepQueues(d time.Duration) Option { return func(c *config) { c.keepQueues = d } }

// WithWeakAck makes a send succeed as soon as the master has stored the message, even
// if it was not flushed or replicated in time. By default such a send returns
// [rocketmq.ErrNotDurable] together with the complete result. SendResult.Status tells
// the two cases apart.
func WithWeakAck() Option { return func(c *config) { c.weakAck = true } }

// maxMaxBody is the largest body that consumers decompress.
const maxMaxBody = 64 << 20

// WithMaxBody sets the largest body in bytes, before compression: [rocketmq.MaxBody] by
// default, at most 64 MiB. Set it to the maxMessageSize of the brokers if that is
// larger. It also limits the size of batches. For more than 15 MiB raise
// rocketmq.WithMaxFrame, too, here and at the consumers.
//
// Messages with rocketmq.DelayFor or DeliverAt must stay about 500 bytes below the limit, after
// compression and with their properties. Apache's broker loses those that are closer to its
// maxMessageSize, so set the limit if that is smaller, too, and never set a larger one.
func WithMaxBody(bytes int) Option { return func(c *config) { c.maxBody = bytes } }

// Avoidance is a table of how long to avoid a broker after a slow answer, sorted by
// Latency. The last step whose latency the answer reached applies.
type Avoidance []AvoidStep

// AvoidStep avoids a broker for the duration For after an answer that took at least
// Latency.
type AvoidStep struct{ Latency, For time.Duration }

// defaultAvoidance returns the table of Apache's MQFaultStrategy since 5.1.4.
func defaultAvoidance() Avoidance {
	const ms = time.Millisecond
	return Avoidance{{50 * ms, 0}, {100 * ms, 0}, {550 * ms, 2000 * ms}, {1800 * ms, 5000 * ms}, {3000 * ms, 6000 * ms}, {5000 * ms, 10000 * ms}, {15000 * ms, 30000 * ms}}
}

// after returns how long to avoid a broker after an answer with the given latency.
func (a Avoidance) after(latency time.Duration) time.Duration {
	for _, v := range slices.Backward(a) {
		if latency >= v.Latency {
			return v.For
		}
	}
	return 0
}

// WithFaultAvoidance sets how long brokers are avoided after slow answers; nil ignores latency. The default is
// the table of Apache's MQFaultStrategy since 5.1.4. It begins with 2 s after an answer that took 550 ms,
// and ends with 30 s after one that took 15 s.
//
// Brokers that fail are always avoided: for 10 s if they cannot be reached or do not
// answer, for 2 s if they refuse to serve. Avoidance only affects messages that are
// distributed round-robin, and only while the topic has other brokers.
func WithFaultAvoidance(a Avoidance) Option { return func(c *config) { c.avoidance = a } }

// Codec is a compression format for message bodies.
type Codec uint8

// The compression formats. All clients read ZLIB. LZ4 and ZSTD are read by this library
// and by Java clients from 4.9.4 and 5.0 on, but not by the official Go client.
const (
	NoCompression Codec = iota
	ZLIB
	LZ4
	ZSTD
)

// flag returns the system flag of messages compressed with c, 0 for none.
func (c Codec) flag() int32 {
	switch c {
	case ZLIB:
		return wire.SysCompressionZLIB
	case LZ4:
		return wire.SysCompressionLZ4
	case ZSTD:
		return wire.SysCompressionZSTD
	}
	return 0
}

// WithCompression sets the format in which large bodies are compressed: [ZLIB] by
// default, [NoCompression] to turn compression off. A body is sent as it is if compression would not
// make it smaller, or if samples suggest that it is already compressed or encrypted. Bodies that share a request
// through [Producer.SendBatch] or [WithLinger] are not compressed either. The message itself is not changed.
func WithCompression(codec Codec) Option { return func(c *config) { c.codec = codec } }

// WithCompressionLevel sets the compression level: from 1 to 9 for ZLIB (5 by default),
// from 0 to 9 for LZ4 (0 by default), from 1 to 22 for ZSTD (3 by default). Higher
// levels compress better and take more time.
func WithCompressionLevel(level int) Option {
	return func(c *config) { c.level, c.levelSet = level, true }
}

// WithCompressionThreshold sets the size in bytes from which bodies are compressed:
// 4096 by default.
func WithCompressionThreshold(bytes int) Option { return func(c *config) { c.threshold = bytes } }

// WithMaxInFlight sets how many asynchronous sends may be in progress. When the limit is
// reached, [Producer.SendAsync] blocks. By default the limit is 1024, and rises up to 16,384
// if the brokers are fast but far away. That many sends can fail or be stored twice in an outage.
// A limit that you set does not rise.
func WithMaxInFlight(messages int) Option {
	return func(c *config) { c.messages, c.mostMessages = messages, 0 }
}

// WithMaxInFlightBytes limits the memory of the asynchronous sends in progress: 32 MiB by
// default. Each message counts with its body and 512 bytes. When the limit is reached,
// [Producer.SendAsync] blocks. A message larger than the limit is sent on its own.
//
// A limit beyond what the brokers can store within the timeout of an attempt only causes
// timeouts.
func WithMaxInFlightBytes(bytes int) Option { return func(c *config) { c.bytes = bytes } }

// WithAutoBatch sets whether sends that pile up for one queue share a request. It is on by
// default. If it is off, only [Producer.SendBatch] and
// [WithLinger] make batches, and asynchronous sends with one key take a round trip each.
//
// A lone send leaves at once. When sends for one queue come faster than the broker answers, those
// of Send and SendAsync wait for the next answer, at most for 5 ms, and then share one request. Each
// keeps its own id, queue, result, retries, compression and hooks. Messages of up to 16 KiB share requests of
// up to 128 KiB. Those of any size that wait for the order of their key share up to 512 KiB.
// Delayed messages, priorities, lite topics,
// transactions, requests and replies always go alone. Behind Apache's proxy, different sharding keys share no request.
//
// Sends also wait while their broker is busy, as it can be with many topics. A broker is busy from 128 requests in flight,
// or from 8 for each millisecond of the round trip if that is more. A batch that SendAsync begins with a message for any queue
// then waits for at most 25 ms. So that such batches fill, round-robin sends 32 messages in a row to each queue of the topic,
// until a second after the last such wait began.
//
// These rules hold for every batch, also of SendBatch and WithLinger:
//
//   - If the broker refuses a batch as invalid or too large, it is divided, so one message fails no other. If it
//     was too large, batches stay smaller for a minute.
//   - If the answer is lost, all its messages may be stored twice.
//   - Brokers check less in a batch: compacted topics do not look for keys, and 4.9 ignores the right to the topic.
//     So a message goes alone unless the broker has stored one like it alone within the last minute. SendBatch and
//     WithLinger skip that for messages with Keys if the client has no credentials.
func WithAutoBatch(on bool) Option { return func(c *config) { c.autoBatch = on } }

// WithLinger delays asynchronous sends by up to d to combine messages of the same topic
// into batches of up to the given number of bytes. This increases throughput at the
// cost of latency. Off by default.
//
// Messages with a sharding key or a selector are only combined with messages for the
// same queue. Messages that cannot be part of a batch, or whose topic has not been looked up yet,
// are sent at once, and so is everything that is being delayed when SendAsync blocks because of
// [WithMaxInFlight].
//
// Bodies in a batch are not compressed. A key is in one batch at a time: while that batch is in flight,
// later messages with the key wait, and their delay begins afterwards. If the broker rejects
// a batch as invalid, it is divided, so that only the invalid messages fail. A synchronous send
// ends the delay of earlier messages with its key.
func WithLinger(d time.Duration, bytes int) Option {
	return func(c *config) { c.linger, c.lingerBytes, c.lingerSet = d, bytes, true }
}

// WithMiddleware wraps every send. The first middleware is the outermost, also if the
// option is given several times.
func WithMiddleware(m ...Middleware) Option {
	return func(c *config) { c.middleware = append(c.middleware, m...) }
}

// complete fills in the defaults that depend on other options.
func (c *config) complete() {
	if !c.attemptSet {
		c.attempt = min(defaultAttempt, c.total)
	}
	if !c.levelSet {
		_, _, c.level = compress.Levels(c.codec.flag())
	}
}

func (c *config) validate(h *bridge.Handle) error {
	var errs []error
	bad := func(option, format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: %s: %s", rocketmq.ErrInvalidOption, option, fmt.Sprintf(format, args...)))
	}
	if err := send.ValidateGroup(h, c.group); err != nil {
		bad("WithGroup", "%v", err)
	}
	if err := clock.CheckUnit(c.total); err != nil {
		bad("WithTimeout", "%v", err)
	} else if c.total <= 0 {
		bad("WithTimeout", "%s is not positive", c.total)
	} else if err := clock.CheckUnit(c.attempt); err != nil {
		bad("WithAttemptTimeout", "%v", err)
	} else if c.attempt <= 0 {
		bad("WithAttemptTimeout", "%s is not positive", c.attempt)
	} else if c.attempt > c.total {
		bad("WithAttemptTimeout", "%s exceeds the total timeout of %s, see WithTimeout", c.attempt, c.total)
	}
	if c.retries < 0 || c.retries > 16 {
		bad("WithRetries", "%d is not in the range 0 to 16", c.retries)
	}
	if err := clock.CheckUnit(c.keepQueues); err != nil {
		bad("WithKeepQueues", "%v", err)
	} else if c.keepQueues < 0 {
		bad("WithKeepQueues", "%s is negative", c.keepQueues)
	}
	if c.auto && (c.autoCreate < 1 || c.autoCreate > 1024) {
		bad("WithAutoCreate", "%d queues are not in the range 1 to 1024", c.autoCreate)
	}
	if c.maxBody < 1 || c.maxBody > maxMaxBody {
		bad("WithMaxBody", "%d bytes are not in the range 1 to %d", c.maxBody, maxMaxBody)
	}
	for i, s := range c.avoidance {
		if err := clock.CheckUnit(s.Latency, s.For); err != nil {
			bad("WithFaultAvoidance", "step %d: %v", i, err)
		} else if s.Latency < 0 || s.For < 0 {
			bad("WithFaultAvoidance", "step %d: a duration is negative", i)
		} else if i > 0 && s.Latency <= c.avoidance[i-1].Latency {
			bad("WithFaultAvoidance", "step %d: latencies must increase, but %s follows %s", i, s.Latency, c.avoidance[i-1].Latency)
		}
	}
	c.validateCompression(bad)
	if c.messages < 1 {
		bad("WithMaxInFlight", "%d messages are too few, the minimum is 1", c.messages)
	}
	if c.bytes < 1 {
		bad("WithMaxInFlightBytes", "%d bytes are too few, the minimum is 1", c.bytes)
	}
	if err := clock.CheckUnit(c.linger); err != nil {
		bad("WithLinger", "%v", err)
	} else if c.lingerSet && (c.linger <= 0 || c.linger >= c.total) {
		bad("WithLinger", "%s must be positive and less than the total timeout of %s", c.linger, c.total)
	} else if c.lingerSet && (c.lingerBytes < 1 || c.lingerBytes > c.maxBody) {
		bad("WithLinger", "%d bytes are not in the range 1 to %d", c.lingerBytes, c.maxBody)
	}
	for i, m := range c.middleware {
		if m == nil {
			bad("WithMiddleware", "number %d is nil", i)
		}
	}
	return errors.Join(errs...)
}

func (c *config) validateCompression(bad func(option, format string, args ...any)) {
	lowest, highest, _ := compress.Levels(c.codec.flag())
	switch {
	case c.codec > ZSTD:
		bad("WithCompression", "there is no codec %d", c.codec)
	case c.codec != NoCompression && (c.level < lowest || c.level > highest):
		bad("WithCompressionLevel", "%d is not in the range %d to %d", c.level, lowest, highest)
	}
	if c.threshold < 0 {
		bad("WithCompressionThreshold", "%d bytes are negative", c.threshold)
	}
}

// SendOption changes how one message is sent.
type SendOption struct {
	queue     rocketmq.Queue
	fixed     bool
	selector  selector.QueueSelector
	onWritten *func() // a pointer keeps SendOption comparable
}

// To sends the message to the given queue and no other, including retries. The queue
// must be one of [Producer.Queues]. Its Topic may be empty.
func To(q rocketmq.Queue) SendOption { return SendOption{queue: q, fixed: true} }

// Via chooses the queue with s instead of the selector of the producer. If several options
// are given, the last one counts, and [To] takes precedence over Via.
func Via(s selector.QueueSelector) SendOption { return SendOption{selector: s} }

// OnWritten calls f when the operating system has taken the request, so that the message is sent even if the
// process ends. That is no promise that the broker stores it. To get there sooner, the message does not wait for an
// automatic batch, but it still waits for earlier messages of its key.
//
// f is called at most once for each message, possibly after the send has ended. It is not called if no request
// is written. Over gRPC it is called when the proxy has responded. It may run on a goroutine of the connection,
// and must not block. A panic is logged.
func OnWritten(f func()) SendOption { return SendOption{onWritten: &f} }

func options(opts []SendOption) (t send.Options) {
	for i := range opts {
		if opts[i].fixed {
			t.Queue, t.Fixed = opts[i].queue, true
		}
		if opts[i].selector != nil {
			t.Selector = opts[i].selector
		}
		if opts[i].onWritten != nil {
			t.OnWritten = *opts[i].onWritten
		}
	}
	return t
}
