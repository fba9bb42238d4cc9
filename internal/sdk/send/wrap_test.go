package send

import (
	"context"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The counter passes the largest int of 32-bit systems, and then its own largest value.
func TestRoundRobinOutlastsItsCounter(t *testing.T) {
	tb := &table{topic: new(topic)}
	for range 4 {
		tb.refs = append(tb.refs, &queue{tb: tb, broker: new(broker)})
	}
	for _, last := range []uint32{math.MaxInt32, math.MaxUint32} {
		tb.topic.turn.Store(last)
		var chosen []int
		for range 4 {
			chosen = append(chosen, new(Pipeline).roundRobin(tb, &record{call: new(call)}, tb.refs, nil, time.Now()))
		}
		require.Equal(t, []int{3, 0, 1, 2}, chosen)
	}
}

// A synchronous send waits for all earlier records of its key, also when their count passes the largest int of 32-bit systems.
func TestKeyOrderOutlastsItsCounter(t *testing.T) {
	orders := keyOrders{p: new(Pipeline), resume: func(*record) {}, mu: new(sync.Mutex), byID: map[orderID]*keyOrder{}}
	var k *keyOrder
	for range 3 {
		k, _ = orders.enter(orderID{key: "k"}, &record{call: &call{ctx: context.Background()}})
	}
	k.passed = math.MaxInt32 - 1
	ended := k.watch().ended
	for range 3 {
		require.Len(t, k.watchers, 1)
		orders.leave(time.Time{}, k)
	}
	<-ended
}
