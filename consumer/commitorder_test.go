package consumer_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Apache's broker and proxy handle the requests of a connection in parallel. A commit that is slow there must not
// undo a later one that the consumer has reported as done.
func TestSlowCommitUndoesNoLaterOne(t *testing.T) {
	const slowness = 400 * time.Millisecond
	noKey := func(int) string { return "" }
	queue := rocketmq.Queue{Topic: "T", Broker: "broker-a"}
	// Each scenario delays a background commit, and then commits two messages.
	scenarios := map[string]func(t *testing.T, b *testbroker.Cluster, slow *testbroker.Rule){
		"Close": func(t *testing.T, b *testbroker.Cluster, slow *testbroker.Rule) {
			var got received
			c := start(t, newPush(t, b.Client(t), subscribeT(got.handle)))
			synctest.Sleep(3 * time.Second)
			delayed := slow.Delay(slowness)
			sendKeyed(t, b, 1, noKey)
			require.NoError(t, delayed.Wait(t.Context(), 1))
			sendKeyed(t, b, 1, noKey)
			synctest.Wait()
			require.NoError(t, c.stop())
		},
		"Commit": func(t *testing.T, b *testbroker.Cluster, slow *testbroker.Rule) {
			sendKeyed(t, b, 2, noKey)
			// A new group repeats the commit of its start in the background.
			delayed := slow.Where(func(*testbroker.Call) bool {
				_, started := b.Offset("G", queue)
				return started
			}).Delay(slowness)
			c := newLite(t, b.Client(t), consumer.WithManualCommit(), consumer.FromTopic("T", selector.All()))
			msgs, err := c.Poll(t.Context())
			require.NoError(t, err)
			require.Len(t, msgs, 2)
			require.NoError(t, delayed.Wait(t.Context(), 1))
			require.NoError(t, c.Commit(t.Context()))
		},
	}
	for site, opts := range map[string][]testbroker.Option{"directly": nil, "behind the proxy": {testbroker.Proxy()}} {
		for name, run := range scenarios {
			t.Run(name+" "+site, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...)
					run(t, b, b.On(testbroker.CommitOffset).Server("broker-a").Topic("T").Times(1))
					synctest.Sleep(slowness)
					stored, _ := b.Offset("G", queue)
					require.EqualValues(t, 2, stored)
				})
			})
		}
	}
}
