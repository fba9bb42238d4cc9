package rocketmq_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var fromEarliest = consumer.StartFrom(rocketmq.Earliest())

// simulate runs f with a cluster that has the topic T with one queue, in virtual time.
func simulate(t *testing.T, name string, f func(t *testing.T, b *testbroker.Cluster), opts ...testbroker.Option) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...))
		})
	})
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func newProducer(t *testing.T, cl *rocketmq.Client, opts ...producer.Option) *producer.Producer {
	p, err := producer.New(cl, opts...)
	require.NoError(t, err)
	return p
}

func sendOne(t *testing.T, p *producer.Producer, body []byte) rocketmq.SendResult {
	res, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: body})
	require.NoError(t, err)
	return res
}
