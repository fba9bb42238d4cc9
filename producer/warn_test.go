package producer_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// What can break the order of a key is logged once, and only if messages have keys.
func TestLossOfOrderIsLogged(t *testing.T) {
	for warning, cause := range map[string]func(t *testing.T, c *cluster, b *server, p *producer.Producer, m *rocketmq.Message){
		"keys move to other queues": func(_ *testing.T, c *cluster, _ *server, _ *producer.Producer, _ *rocketmq.Message) {
			c.topic("orders", 8, "b1=b1:0")
			time.Sleep(time.Minute)
		},
		"a second copy may be stored": func(_ *testing.T, _ *cluster, b *server, _ *producer.Producer, _ *rocketmq.Message) {
			b.on(wire.ReqSendMessageV2, func(q *remoting.Request) {
				b.answer(wire.RespSuccess, "")
				q.Drop()
			})
		},
	} {
		for key, want := range map[string]int{"": 0, "k": 1} {
			synctest.Test(t, func(t *testing.T) {
				var log logtest.Log
				c := newCluster(t)
				c.topic("orders", 4, "b1=b1:0")
				b, cl := c.broker("b1:0"), c.client(rocketmq.WithLogger(log.Logger(slog.LevelInfo)))
				p, err := producer.New(cl)
				require.NoError(t, err)
				for range 3 {
					_, err = p.Send(t.Context(), keyed(key))
					require.NoError(t, err)
					cause(t, c, b, p, keyed(key))
				}
				require.NoError(t, cl.Close(t.Context()))
				require.Equal(t, want, strings.Count(log.String(), warning), "%s: %s", warning, &log)
			})
		}
	}
}
