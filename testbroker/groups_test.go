package testbroker_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// declareGroup is the option for a plan with one group.
func declareGroup(g topology.Group) testbroker.Option {
	return testbroker.Declare(topology.Plan{Groups: []topology.Group{g}})
}

// Groups that keep an order have no limit of retries, unless one is given before or after.
func TestRetriesOfGroups(t *testing.T) {
	const unlimited = 1_000_000_000
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.TypedTopic("chats", 1, testbroker.TypeLite),
			testbroker.OrderedGroup("ordered"), declareGroup(topology.Group{Name: "exclusive", LiteParent: "chats", Exclusive: true}),
			declareGroup(topology.Group{Name: "before-ordered", MaxRetries: new(16)}), testbroker.OrderedGroup("before-ordered"),
			testbroker.OrderedGroup("after-ordered"), declareGroup(topology.Group{Name: "after-ordered", Ordered: true, MaxRetries: new(16)}),
			testbroker.Declare(topology.Plan{Groups: []topology.Group{
				{Name: "plan"}, {Name: "plan-ordered", Ordered: true}, {Name: "plan-lite", LiteParent: "chats"},
				{Name: "plan-ordered-limit", Ordered: true, MaxRetries: new(3)}, {Name: "plan-lite-limit", LiteParent: "chats", MaxRetries: new(3)},
			}}))
		a := admin.New(c.Client(t))
		for name, want := range map[string]int{
			"ordered": unlimited, "exclusive": unlimited,
			"before-ordered": 16, "after-ordered": 16,
			"plan": 16, "plan-ordered": unlimited, "plan-lite": unlimited, "plan-ordered-limit": 3, "plan-lite-limit": 3,
		} {
			g, err := a.Group(t.Context(), name)
			require.NoError(t, err, name)
			require.Equal(t, want, g.MaxRetries, name)
		}
	})
}
