package testbroker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
	"github.com/gorocketmq/rocketmq/producer"
)

const loadTimeout = 30 * time.Second

// Load sends the messages in a file of "rmq topic export" to a topic, as "rmq topic import" does,
// and returns their number when all are stored. The topic must exist. A bad line fails the test
// with its number, and so does a file without messages.
//
// The messages come from a client like any other, so the rules of [Cluster.On] apply. opts are added
// to its [Cluster.ClientOptions], for example for credentials or a namespace.
func (c *Cluster) Load(topic, file string, opts ...rocketmq.Option) int {
	c.helper()
	n, err := c.load(context.Background(), topic, file, opts) // each send has a time limit
	if err != nil {
		c.must(fmt.Errorf("Load(%q, %q): %w", topic, file, err))
	}
	return n
}

func (c *Cluster) load(ctx context.Context, topic, file string, opts []rocketmq.Option) (n int, err error) {
	f, err := os.Open(file)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	cl, err := rocketmq.NewClient(append(c.ClientOptions(), opts...)...)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, cl.Close(ctx)) }()
	s := msgfile.Sender{Stored: func(round []*msgfile.Entry) error {
		n += len(round)
		return nil
	}}
	// On a busy machine, a shorter attempt could be repeated and leave messages twice.
	if s.Producer, err = producer.New(cl, producer.WithTimeout(loadTimeout), producer.WithAttemptTimeout(loadTimeout), producer.WithMaxBody(msgfile.MaxBody)); err != nil {
		return 0, err
	}
	if s.Queues, err = s.Producer.Queues(ctx, topic); err != nil {
		return 0, err
	}
	err = s.Send(ctx, msgfile.Read(f, topic))
	if failed, ok := errors.AsType[*msgfile.SendError](err); ok {
		err = fmt.Errorf("line %d: %w", failed.Entry.At, err)
	} else if err == nil && n == 0 {
		err = errors.New("the file has no messages")
	}
	return n, err
}
