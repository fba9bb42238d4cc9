package consumer_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
)

// A broker that is killed forgets the offsets of the last seconds.
func TestCommitAgainAfterConnectionLoss(t *testing.T) {
	manual := consumer.WithManualCommit()
	for _, test := range []struct {
		name       string
		opts       []consumer.LitePullOption
		commit     bool
		left, want int64 // the broker's offset after the outage, and in the end
	}{
		{"automatic", nil, false, 0, 32},
		{"manual", []consumer.LitePullOption{manual}, false, 0, 32},
		{"Commit", []consumer.LitePullOption{manual}, true, 0, 32},
		{"Commit with a full cache", []consumer.LitePullOption{manual, consumer.CacheMessages(1)}, true, 0, 32},
		{"another member is further", []consumer.LitePullOption{manual}, false, 50, 50},
		{"Commit when another member is further", []consumer.LitePullOption{manual}, true, 50, 50},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				putMany(b, 0, 0, 100)
				network := &faultnet.Link{Over: b.net.Dial, Only: fakeBroker}
				l := newLite(t, b.client(rocketmq.WithDialer(network.Dial)), append(test.opts, fromT, earliest)...)
				_, err := l.Poll(t.Context())
				require.NoError(t, err)
				require.NoError(t, l.Commit(t.Context()))
				time.Sleep(2 * time.Second)
				b.setOffset(0, test.left)
				network.Cut()
				network.Restore()
				synctest.Wait()
				if test.commit {
					require.NoError(t, l.Commit(t.Context()))
				} else {
					time.Sleep(10 * time.Second)
				}
				require.Equal(t, test.want, b.stored("T", 0))
			})
		})
	}
}

// The start position is restored although no message has been consumed, and no pull carries it.
func TestStartOffsetIsCommittedAgain(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		network := &faultnet.Link{Over: b.net.Dial, Only: fakeBroker}
		c := start(t, newPush(t, b.client(rocketmq.WithDialer(network.Dial)), strictLatest, subscribeT(ignore)))
		time.Sleep(time.Second)
		b.setOffset(0, -1)
		network.Cut()
		network.Restore()
		time.Sleep(10 * time.Second)
		assert.Zero(t, b.stored("T", 0))
		require.NoError(t, c.stop())
	})
}

func TestCommitRestoresSeekBackwards(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 10)
		network := &faultnet.Link{Over: b.net.Dial, Only: fakeBroker}
		l := newLite(t, b.client(rocketmq.WithDialer(network.Dial)), fromT, strictLatest, consumer.WithManualCommit())
		require.NoError(t, l.Seek(t.Context(), queueT(0), rocketmq.AtOffset(3)))
		require.NoError(t, l.Commit(t.Context()))
		time.Sleep(2 * time.Second)
		b.setOffset(0, 10)
		network.Cut()
		network.Restore()
		synctest.Wait()
		require.NoError(t, l.Commit(t.Context()))
		require.EqualValues(t, 3, b.stored("T", 0))
	})
}
