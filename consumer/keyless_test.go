package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A message without a key begins when all earlier ones are done, and no later one begins before it is done.
// The keys between two such messages still run at once.
func TestMessageWithoutKeyKeepsItsPlace(t *testing.T) {
	const messages = 300
	keyless := func(i int) bool { return i%25 < 2 }
	for name, protocol := range map[string]rocketmq.Option{"remoting": nil, "gRPC": grpcmq.Only()} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, messages, func(i int) string {
					if keyless(i) {
						return ""
					}
					return fmt.Sprint("k", i%10)
				})
				var mu sync.Mutex
				var done [messages]bool
				running, most, left := 0, 0, messages
				handle := func(_ context.Context, m *rocketmq.MessageView) error {
					n := number(m)
					mu.Lock()
					for i := range n {
						if keyless(i) || keyless(n) {
							assert.True(t, done[i], "%d begins before %d is done", n, i)
						}
					}
					running++
					most = max(most, running)
					mu.Unlock()
					time.Sleep(time.Duration(1+n%7) * 10 * time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					running--
					if n%37 == 0 && m.Attempt == 1 || n == 50 && m.Attempt < 3 {
						return errors.New("not yet")
					}
					done[n] = true
					left--
					return nil
				}
				c, err := consumer.NewOrdered(b.Client(t, protocol), "G", subscribeT(handle, consumer.ByKey(), consumer.Concurrency(10)))
				require.NoError(t, err)
				b.Run(t, c)
				time.Sleep(5 * time.Minute)
				mu.Lock()
				defer mu.Unlock()
				require.Zero(t, left)
				require.Greater(t, most, 5)
			}, testbroker.OrderedGroup("G"))
		})
	}
}
