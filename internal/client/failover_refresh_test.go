package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A broker that fails again and again does not make the client ask for routes all the time:
// short outages count like one long outage. A master that has been steady since is sought
// quickly again.
func TestSeekAfterManyOutages(t *testing.T) {
	m, now := make(masterless), time.Now()
	delay := func() time.Duration {
		d, ok := m.delay(now)
		require.True(t, ok)
		return d
	}
	for range 100 {
		m.note("b", "T", false, now)
		now = now.Add(100 * time.Millisecond)
		m.note("b", "T", false, now)
		m.note("b", "T", true, now)
		_, ok := m.delay(now)
		require.False(t, ok)
		require.Empty(t, m.topics())
		now = now.Add(time.Second)
	}
	m.note("b", "T", false, now)
	require.Equal(t, time.Second, delay())
	require.Equal(t, []string{"T"}, m.topics())

	m.note("b", "T", true, now)
	now = now.Add(steadyAfter)
	m.note("b", "T", false, now)
	require.Equal(t, seekGap, delay())

	m.note("b", "T", true, now)
	m.note("b", "T", true, now.Add(steadyAfter))
	require.Empty(t, m)
}

// The next search for the master is due when the last one finds it. That must not delay the routes of other topics.
func TestNewMasterReachesAllTopicsAtOnce(t *testing.T) {
	for range 50 { // a select decides at random
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			c.broker("next:1")
			ns := c.nameServer("ns:1")
			list := func(broker string) {
				ns.know("T", routeOf(1, broker))
				ns.know("U", routeOf(1, broker))
			}
			list("b=,next:1")
			r := c.runtime(Config{NameServers: []string{"ns:1"}})
			for _, topic := range []string{"T", "U"} {
				_, err := r.Route(t.Context(), topic)
				require.NoError(t, err)
				synctest.Wait()
			}
			time.Sleep(5*seekGap + seekGap/2)
			list("b=next:1")
			r.RefreshRoute("T")
			time.Sleep(2 * seekGap)
			for _, topic := range []string{"T", "U"} {
				rt, _ := r.CachedRoute(topic)
				require.Equal(t, "next:1", rt.MasterOf("b"), topic)
			}
		})
	}
}
