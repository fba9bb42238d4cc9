package acl

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

var (
	home = netip.MustParseAddr("10.0.0.1")
	ann  = Credentials{"ann", "ann-secret"}
	root = Credentials{"root", "root-secret"}
)

// policy parses "TYPE DECISION RESOURCE ACTIONS [SOURCE]".
func policy(line string) []wire.Policy {
	w := strings.Fields(line)
	return []wire.Policy{{Type: w[0], Entries: []wire.PolicyEntry{{Decision: w[1], Resource: w[2], Actions: strings.Split(w[3], ","), SourceIPs: w[4:]}}}}
}

// engineWith returns an engine in which ann has the given policies.
func engineWith(tb testing.TB, policies ...string) *Engine {
	e, err := New(Settings{Authentication: true, Authorization: true, Initial: root}, "C")
	require.NoError(tb, err)
	require.NoError(tb, e.Table().Create(wire.UserInfo{Name: ann.Name, Password: ann.Password}))
	for _, p := range policies {
		require.NoError(tb, e.Table().Grant(ann.Name, policy(p)))
	}
	return e
}

func may(e *Engine, a Action, resource string) bool {
	kind, name, _ := strings.Cut(resource, ":")
	return e.Caller(ann.Name, home).Check(a, Resource{Kind(kind), []byte(name)}) == nil
}

func TestDecisions(t *testing.T) {
	for _, c := range []struct {
		policies string
		action   Action
		yes, no  string
	}{
		{"custom allow topic:a pub", Pub, "Topic:a", "Topic:ab Topic:A Topic: Group:a"},
		{"custom allow Topic:a Pub", Sub, "", "Topic:a"},
		{"custom allow Topic:a* All; custom deny Topic:ab* Pub; custom allow Topic:ab Pub", Pub, "Topic:a Topic:ab", "Topic:abc Topic:b Topic:a@b Topic:a\x02"},
		{"custom allow * All; custom deny Group:* All", Get, "Topic:a Cluster:C Topic:rmq_sys_journal", "Group:g"},
		{"custom allow * All", Super, "", "Cluster:C"},
		{"custom allow * All", Pub, "Topic:RMQ_SYS_TRACE_TOPIC", "Topic:rmq_sys_wheel_timer Topic:rmq_sys_REVIVE_LOG_C"},
		{"custom allow * All", Browse, "Topic:a", "Topic:rmq_sys_journal Topic:SCHEDULE_TOPIC_XXXX Topic:RMQ_SYS_TRANS_HALF_TOPIC"},
		{"custom allow * All; custom deny Topic:a Sub", Browse, "Topic:b", "Topic:a"},
		{"custom allow * Sub; custom deny Topic:a Pub", inspect, "Topic:a", ""},
		{"default allow Topic:ab Pub; default allow Topic:b Pub; custom deny Topic:a* Pub", Pub, "Topic:b", "Topic:ab"},
		{"custom allow Topic:a Pub 10.0.0.0/8; custom allow Topic:b Pub 10.0.0.2", Pub, "Topic:a", "Topic:b"},
		{"custom allow Topic:a Pub; custom allow topic:a Sub", Pub, "", "Topic:a"},
		{"custom allow Group:g Sub", Pub, "Topic:%RETRY%g Topic:%RETRY%g+t Topic:%DLQ%g", "Topic:%RETRY%h Topic:%RETRY%g_t Topic:%DLQ%h"},
		{"custom allow Group:* Get; custom allow Group:g Sub", Browse, "Topic:%RETRY%g Topic:%DLQ%g", "Topic:%RETRY%h Topic:%DLQ%h"},
		{"custom allow * Get; custom deny Topic:%RETRY%h All", Browse, "Topic:%RETRY%g Topic:%DLQ%g", "Topic:%RETRY%h"},
		{"custom allow Topic:* Sub", Sub, "Topic:%DLQ%g", "Topic:%RETRY%g"},
		{"custom allow Group:g Sub; custom deny Topic:%DLQ%* All", Sub, "", "Topic:%DLQ%g"},
	} {
		e := engineWith(t, strings.Split(c.policies, ";")...)
		for r := range strings.FieldsSeq(c.yes) {
			assert.True(t, may(e, c.action, r), "%s: %s", c.policies, r)
		}
		for r := range strings.FieldsSeq(c.no) {
			assert.False(t, may(e, c.action, r), "%s: %s", c.policies, r)
		}
	}
}

func TestInvalidChangesChangeNothing(t *testing.T) {
	table := engineWith(t, "custom allow Topic:a Pub").Table()
	before := table.Encode()
	for _, p := range []string{"x allow * All", "custom x * All", "custom allow a All", "custom allow Topic:a*b All", "custom allow * Super", "custom allow * All host"} {
		assert.Error(t, table.Grant(ann.Name, append(policy("custom allow Topic:a Sub"), policy(p)...)), p)
	}
	assert.ErrorContains(t, table.Grant(ann.Name, slices.Repeat(policy("custom allow Topic:b Pub"), maxGrant+1)), "limit of 5000")
	assert.Error(t, table.Revoke(ann.Name, "", "a"))
	assert.Error(t, table.Update(wire.UserInfo{Name: ann.Name, Status: "off"}))
	assert.Error(t, table.Create(wire.UserInfo{Name: "bob"}))
	assert.ErrorIs(t, table.Create(wire.UserInfo{Name: root.Name, Password: "x"}), ErrExists)
	assert.ErrorContains(t, table.Delete(root.Name), initialKey)
	assert.ErrorContains(t, table.Update(wire.UserInfo{Name: unnamedBroker, Password: "x"}), innerKey)
	assert.Equal(t, string(before), string(table.Encode()))
}

func TestAuthenticationAlone(t *testing.T) {
	s := Settings{Authentication: true, Initial: root}
	require.Contains(t, s.Loophole(), authorizationKey)
	e, err := New(s, "C")
	require.NoError(t, err)
	require.NoError(t, e.Table().Create(wire.UserInfo{Name: ann.Name, Password: "x"}))
	assert.True(t, may(e, Delete, "Topic:a"))
	assert.False(t, may(e, Super, "Cluster:C"))
}

func FuzzTable(f *testing.F) {
	table := engineWith(f, "default deny Topic:a* Pub,Sub ::1").Table()
	f.Add(table.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		if table.Decode(data) == nil {
			doc := table.Encode()
			require.NoError(t, table.Decode(doc))
			require.Equal(t, doc, table.Encode())
		}
	})
}

func TestRenew(t *testing.T) {
	e := engineWith(t)
	old, topic := e.Caller(ann.Name, home), Resource{Topic, []byte("a")}
	require.NoError(t, e.Table().Grant(ann.Name, policy("custom allow Topic:a Pub")))
	require.Nil(t, e.Renew(old).Check(Pub, topic))
	require.NoError(t, e.Table().Update(wire.UserInfo{Name: ann.Name, Password: "new"}))
	require.NotNil(t, e.Renew(old).Check(Pub, topic))
	require.Nil(t, e.Renew(e.Caller(ann.Name, home)).Check(Pub, topic))
}
