package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestElectedStatusDoesNotGuess(t *testing.T) {
	withGroup(t, func(t *testing.T, g *electedGroup) {
		old := g.leader()
		old.kill()
		time.Sleep(2 * time.Second)
		for _, m := range g.leader().status().Members {
			require.Equal(t, m.Name == old.name(), m.Lag == -1, "the new leader has never heard from the old one: %+v", m)
		}
		require.NoError(t, g.leader().RemoveMember(t.Context(), old.name()))
		old.boot()
		time.Sleep(time.Second)
		require.Empty(t, old.status().Members, "its list is out of date")
	})
}
