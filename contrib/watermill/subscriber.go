package watermillrmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// SubscriberConfig configures a [Subscriber].
type SubscriberConfig struct {
	// Client says how to reach the cluster. Each subscription is a group member with a client
	// of its own, so do not use [rocketmq.WithInstanceName].
	Client []rocketmq.Option
	// ConsumerGroup is required. Subscribers of one group share the messages of a topic, and
	// each group gets all of them. See also [GroupName].
	ConsumerGroup string
	// StartFrom is where a group starts in a topic that is new to it. The default is
	// [rocketmq.Earliest].
	StartFrom rocketmq.Position
	// NackDelay is the time between a Nack and the next delivery. The default is 1 s.
	NackDelay time.Duration
	// Queues is the [admin.TopicConfig.Queues] of [Subscriber.SubscribeInitialize]. By default
	// a new topic has 8 on each broker.
	Queues int
	// Concurrency limits the unacknowledged messages of a subscription. Each queue has at most
	// one, or with ByKey each key. The default is that of [consumer.Concurrency].
	Concurrency int
	// ByKey keeps the order of each [PublisherConfig.ShardingKey] instead of each queue, so that a
	// message waits only for those of its key. See [consumer.ByKey].
	ByKey bool
	// Consumer, if not nil, returns further options for the consumer of a subscription, such as
	// [consumer.WithMiddleware] or [consumer.WithMaxAttempts]. It gets the result of [GroupName].
	Consumer func(group string) []consumer.OrderedOption
	// Watch, if not nil, is called with the consumer of each subscription, for example to export
	// its Health. The function that it returns, if any, is called when the subscription has ended.
	Watch func(c *consumer.Ordered) (stop func())
}

// Subscriber implements [message.Subscriber] and [message.SubscribeInitializer]. It is safe
// for concurrent use.
type Subscriber struct {
	cfg     SubscriberConfig
	client  *rocketmq.Client // for administration
	open    context.Context  // ends with Close
	stop    context.CancelFunc
	running sync.WaitGroup

	mu  sync.Mutex // also orders stop and additions to running
	err error      // of subscriptions that have ended
}

// NewSubscriber returns a subscriber. It does no I/O. An invalid configuration is
// [rocketmq.ErrInvalidOption].
func NewSubscriber(cfg SubscriberConfig) (*Subscriber, error) {
	if cfg.ConsumerGroup == "" {
		return nil, fmt.Errorf("%w: set ConsumerGroup, for example to the name of the service", rocketmq.ErrInvalidOption)
	}
	if cfg.NackDelay < 0 || cfg.Queues < 0 || cfg.Concurrency < 0 {
		return nil, fmt.Errorf("%w: NackDelay, Queues and Concurrency must not be negative", rocketmq.ErrInvalidOption)
	}
	cfg.NackDelay = cmp.Or(cfg.NackDelay, time.Second)
	client, err := rocketmq.NewClient(cfg.Client...)
	if err != nil {
		return nil, err
	}
	open, stop := context.WithCancel(context.Background())
	return &Subscriber{cfg: cfg, client: client, open: open, stop: stop}, nil
}

// SubscribeInitialize creates the topic unless it exists, with [admin.Client.CreateTopic].
func (s *Subscriber) SubscribeInitialize(topic string) error {
	return admin.New(s.client).CreateTopic(s.open, admin.TopicConfig{Name: TopicName(topic), Queues: s.cfg.Queues})
}

// withHint adds how Watermill applications create a missing topic.
func withHint(err error) error {
	if errors.Is(err, rocketmq.ErrTopicNotFound) {
		return fmt.Errorf("create the topic with Subscriber.SubscribeInitialize: %w", err)
	}
	return err
}

// Subscribe waits until it has joined the group, and returns the messages of the topic. The
// channel is closed after ctx has ended, or by Close. The context of a message has the values
// of ctx and of middleware. It ends with Ack, Nack, the subscription, or when the queue is
// assigned to another member. That member waits for the Ack or Nack.
//
// The error is [rocketmq.ErrTopicNotFound] if the topic does not exist, and
// [rocketmq.ErrClosed] after Close.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if !s.begin() {
		return nil, rocketmq.ErrClosed
	}
	out, joined := make(chan *message.Message), make(chan error, 1)
	go func() {
		defer s.running.Done()
		defer close(out)
		err := s.consume(ctx, topic, out, joined)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.err = errors.Join(s.err, err)
	}()
	if err := <-joined; err != nil {
		return nil, fmt.Errorf("watermillrmq: subscribe to %q: %w", topic, withHint(err))
	}
	return out, nil
}

// begin counts a new subscription, unless s is closed.
func (s *Subscriber) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		return false
	}
	s.running.Add(1)
	return true
}

// consume runs a subscription. It sends the result of the start to joined, and returns that
// of the end.
func (s *Subscriber) consume(ctx context.Context, topic string, out chan<- *message.Message, joined chan<- error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.open, cancel)
	defer stop()

	client, err := rocketmq.NewClient(s.cfg.Client...)
	if err != nil {
		joined <- err
		return nil
	}
	defer func() { err = errors.Join(err, client.Close(context.Background())) }()
	c, err := s.newConsumer(client, topic, forward(ctx, out, s.cfg.NackDelay))
	if err != nil {
		joined <- err
		return nil
	}
	if s.cfg.Watch != nil {
		if unwatch := s.cfg.Watch(c); unwatch != nil {
			defer unwatch()
		}
	}
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	if err := c.Ready(ctx); err != nil {
		cancel()
		<-ended
		joined <- err
		return nil
	}
	joined <- nil
	return <-ended
}

func (s *Subscriber) newConsumer(client *rocketmq.Client, topic string, h consumer.Handler) (*consumer.Ordered, error) {
	var limits []consumer.SubscribeOption
	if s.cfg.Concurrency > 0 {
		limits = append(limits, consumer.Concurrency(s.cfg.Concurrency))
	}
	if s.cfg.ByKey {
		limits = append(limits, consumer.ByKey())
	}
	group := GroupName(s.cfg.ConsumerGroup, topic)
	opts := []consumer.OrderedOption{consumer.Subscribe(TopicName(topic), selector.All(), h, limits...), consumer.StartFrom(s.cfg.StartFrom)}
	if s.cfg.Consumer != nil {
		opts = append(opts, s.cfg.Consumer(group)...)
	}
	return consumer.NewOrdered(client, group, opts...)
}

// Close ends all subscriptions, waits until their offsets are committed and their channels
// are closed, and returns their errors. The group gets unacknowledged messages again. Close
// may be called more than once.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.running.Wait()
	return errors.Join(s.err, s.client.Close(context.Background()))
}
