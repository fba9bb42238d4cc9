package lite

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

// A new group skips the beginning of a cold lite topic. Messages that still wait for their flush are not cold.
func TestLiteTopicIsWarmBeforeItsFlush(t *testing.T) {
	var held atomic.Bool
	released := make(chan struct{})
	disk := mfile.Hooked(mfile.NewMemory(), func(op mfile.Op, path string, _, _ int64) error {
		if held.Load() && op == mfile.OpSync && strings.Contains(path, "commitlog") {
			<-released
		}
		return nil
	})
	st, err := store.Open(store.Config{Dir: "store", FS: disk, SyncFlush: true})
	require.NoError(t, err)
	defer func() {
		close(released)
		require.NoError(t, st.Close())
	}()

	index := NewIndex(st, topics.New(clock.Real()), clock.Real(), func(string) {})
	held.Store(true)
	for range 2 {
		res, _ := index.Put(&store.Message{Topic: []byte("chats"), Body: []byte("hello")}, "session", nil)
		require.NoError(t, res.Err)
	}
	require.Zero(t, st.MaxOffset("chats", 0))
	has := index.Range("chats", "session")
	require.EqualValues(t, 2, has.End)
	require.True(t, has.Warm)
}
