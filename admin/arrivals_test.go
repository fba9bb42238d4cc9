package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestArrivals(t *testing.T) {
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("orders", 2), testbroker.ManualClock(time.Time{}))
	a := admin.New(c.Client(t))
	want := []int64{2, 0, 7, 1, 0}
	var times []time.Time
	for _, n := range want {
		times = append(times, c.Now().Truncate(time.Millisecond))
		for range n {
			_, err := a.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
			require.NoError(t, err)
		}
		c.Advance(time.Millisecond)
	}
	got, err := a.Arrivals(t.Context(), "orders", times[1:])
	require.NoError(t, err)
	require.Equal(t, want[1:], got)

	_, err = a.Arrivals(t.Context(), "orders", []time.Time{times[1], times[0]})
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
}
