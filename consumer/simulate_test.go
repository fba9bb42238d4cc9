package consumer_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// simulate runs f with a cluster that has the topic T with one queue, in virtual time.
func simulate(t *testing.T, name string, f func(t *testing.T, b *testbroker.Cluster), opts ...testbroker.Option) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...))
		})
	})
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

func incompressible(size int) []byte {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	return body
}
