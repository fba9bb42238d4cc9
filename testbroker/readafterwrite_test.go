package testbroker_test

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A message can be read as soon as its send returns, also while others are being sent.
func TestReadAfterWrite(t *testing.T) {
	for name, opts := range map[string][]testbroker.Option{"default": nil, "sync flush": {testbroker.SyncFlush()}} {
		t.Run(name, func(t *testing.T) {
			c := testbroker.New(t, append(opts, testbroker.Topic("T", 4))...)
			var senders sync.WaitGroup
			for range 4 {
				p := newProducer(t, c)
				reader, err := consumer.NewPull(c.Client(t), "G")
				require.NoError(t, err)
				senders.Go(func() {
					for range 200 {
						sent, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: make([]byte, 1000)})
						if !assert.NoError(t, err) {
							return
						}
						_, end, err := reader.Range(t.Context(), sent.Queue)
						if !assert.NoError(t, err) || !assert.Greater(t, end, sent.Offset) {
							return
						}
					}
				})
			}
			senders.Wait()
		})
	}
}
