package trans

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Stop waits for a transaction whose op record still waits for the disk. Otherwise the late
// result would change the table of the next start.
func TestStopWaitsForTransactionsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flushed := make(chan func(), 1)
		r := newRig(t, func(c *Config) {
			put := c.Put
			c.Put = func(m *store.Message, w store.Waiter) (store.PutResult, bool) {
				res, _ := put(m, nil)
				if w == nil {
					return res, false
				}
				flushed <- func() { w.Stored(res) }
				return store.PutResult{}, true
			}
		})
		req := r.half("A")
		req.CommitOrRollback = wire.SysTranCommit
		r.settle()
		answers := make(chan int32, 1)
		r.s.End(req, func(code int32, _ string) { answers <- code })
		stopped := make(chan struct{})
		go func() {
			r.s.Stop(true)
			close(stopped)
		}()
		synctest.Wait()
		require.Empty(t, answers)
		select {
		case <-stopped:
			t.Fatal("a transaction is being decided")
		default:
		}
		(<-flushed)()
		require.Equal(t, wire.RespSuccess, <-answers)
		<-stopped
		require.NoError(t, r.s.Start(t.Context()))
		r.settle()
		require.Zero(t, r.s.Undecided())
		require.Equal(t, []string{"A"}, r.bodies("T"))
	})
}

// A leader that is replaced loses the end of its log, and with it the message of a commit. If it wrote
// the op record in a later term, the transaction would count as decided and never be delivered.
func TestStartForgetsUnwrittenOpRecords(t *testing.T) {
	var cutOff atomic.Bool
	r := newRig(t, func(c *Config) {
		put := c.Put
		c.Put = func(m *store.Message, w store.Waiter) (store.PutResult, bool) {
			switch {
			case !cutOff.Load():
				return put(m, w)
			case string(m.Topic) == wire.TopicOpHalf:
				return store.PutResult{Status: store.ServiceNotAvailable}, false
			}
			return store.PutResult{Status: store.PutOK, End: 1 << 30}, false
		}
	})
	req := r.half("A")
	r.settle()
	cutOff.Store(true)
	r.end(req, wire.SysTranCommit)
	for range 2 {
		r.s.Stop(true)
		cutOff.Store(false)
		require.NoError(t, r.s.Start(t.Context()))
	}
	require.Equal(t, 1, r.s.Undecided())
	r.commit(req)
	r.settle()
	require.Equal(t, []string{"A"}, r.bodies("T"))
	r.s.Stop(true)
	require.Less(t, r.s.progress.end, int64(1<<30), "the offsets must not wait for records that are gone")
}
