package broker

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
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

// Operators wait for a healthy group before they hand over or stop the next member.
func TestElectedMemberWithoutProblemCanTakeOver(t *testing.T) {
	withGroup(t, func(t *testing.T, g *electedGroup) {
		leader, follower := g.leader(), g.followers()[0]
		for round := range time.Duration(20) { // the follower returns at different times between heartbeats
			follower.kill()
			if round < 10 { // in the other rounds, only heartbeats fail
				leader.produce("T", "missed")
			}
			time.Sleep(time.Second + round*7*time.Millisecond)
			follower.boot()
			for slices.ContainsFunc(leader.status().Members, func(m wire.ElectionMember) bool { return m.Problem != "" }) {
				time.Sleep(5 * time.Millisecond)
			}
			require.NoError(t, leader.node.CheckHandover(t.Context(), follower.name()))
			require.Equal(t, leader.name(), follower.status().Leader, "a healthy follower has heard from its leader")
		}
	})
}

// After an incomplete repair, the store that is not in the group may be the best one.
func TestElectedStatusWithoutLeaderCondemnsNoStore(t *testing.T) {
	withGroup(t, func(t *testing.T, g *electedGroup) {
		for _, m := range g.members {
			m.kill()
		}
		stale, best := g.members[1], g.members[2]
		best.conf.Store.FS, best.conf.Election.Enabled = testConfig().Store.FS, false
		best.boot()
		best.produce("T", "only here")
		best.shutDown()
		best.conf.Election.Enabled = true
		best.boot()
		stale.boot()
		time.Sleep(2 * time.Second)
		for _, m := range []*electedMember{stale, best} {
			require.Regexp(t, `stores of n1 and n2 .*"Repair a group"`, m.status().Problem)
			require.NotContains(t, fmt.Sprint(m.status()), "empty")
		}
	})
}

func TestElectedMemberAtAnotherAddress(t *testing.T) {
	for _, disk := range []string{"kept", "empty"} {
		t.Run(disk, func(t *testing.T) {
			withGroup(t, func(t *testing.T, g *electedGroup) {
				leader, m := g.members[0], g.members[2]
				g.handOverTo(leader)
				m.shutDown()
				if disk == "empty" {
					m.conf.Store.FS = testConfig().Store.FS
				}
				log, option := withLog(slog.LevelWarn)
				option(&m.conf)
				m.conf.Election.Peers[2].Addr = "10.0.0.3:50911"
				m.boot()
				time.Sleep(time.Second)
				const want = "n2 has 10.0.0.3:50911 in its dLegerPeers, but the group knows it at 10.0.0.3:40911"
				require.Len(t, log.Lines(want), 1)
				require.Contains(t, m.status().Problem, want)
				require.Contains(t, leader.status().Members[2].Problem, want)

				require.NoError(t, leader.RemoveMember(t.Context(), "n2"))
				require.NoError(t, leader.AddMember(t.Context(), "n2-10.0.0.3:50911"))
				g.settle()
				require.Empty(t, leader.status().Members[2].Problem)
			})
		})
	}
}

// The services of a master run for a moment after its store has begun to refuse messages.
func TestElectedDeposedLeaderLogsNoErrors(t *testing.T) {
	withMembers(t, func(t *testing.T, g *electedGroup) {
		old := g.members[0]
		log, option := withLog(slog.LevelDebug)
		option(&old.conf)
		g.startAll()
		g.settle()
		g.handOverTo(old)
		old.produce("T", "level", wire.PropDelay, "1")
		old.produce("T", "timer", wire.PropTimerDelayMs, "1100")
		_, commit := old.client().half(old.Broker, halfHeader("T", 0, "PG", "ID1"), "a")
		old.client().must(wire.ReqEndTransaction, commit, nil)
		old.changing.Take()
		old.node.Resign(t.Context())
		time.Sleep(5 * time.Second)
		old.changing.Release()
		require.NotEmpty(t, log.Lines("this broker is a slave"))
		require.Empty(t, log.Lines("level=ERROR"))
	})
}
