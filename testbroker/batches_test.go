package testbroker_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Only the messages of batches lose the broker's properties, also after a restart.
func TestApacheBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), knob.ApacheBatches())
		p, m := newProducer(t, c), &rocketmq.Message{Topic: "T", Keys: []string{"k"}, Body: []byte("m")}
		for _, step := range []func(){func() {}, func() { c.Restart(c.Brokers()[0]) }} {
			step()
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
			_, err = p.SendBatch(t.Context(), []*rocketmq.Message{m, m})
			require.NoError(t, err)
		}
		var have []bool
		for _, v := range c.Messages("T") {
			have = append(have, v.Properties.Get(wire.PropCluster) != "")
		}
		require.Equal(t, []bool{true, false, false, true, false, false}, have)
	})
}
