package admin_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// asSuperUser runs a test with two brokers that have access control.
func asSuperUser(t *testing.T, f func(*testing.T, *testbroker.Cluster, *admin.Client), users ...testbroker.User) {
	synctest.Test(t, func(t *testing.T) {
		root := testbroker.User{Name: "root", Password: "secret", Super: true}
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Users(append(users, root)...))
		f(t, c, admin.New(c.Client(t, root.Credentials())))
	})
}

func TestUsers(t *testing.T) {
	asSuperUser(t, func(t *testing.T, c *testbroker.Cluster, a *admin.Client) {
		ctx, ann := t.Context(), admin.User{Name: "ann"}
		login := func(password string) error {
			_, err := admin.New(c.Client(t, testbroker.User{Name: "ann", Password: password}.Credentials())).User(ctx, "ann")
			return err
		}
		require.NoError(t, a.CreateUser(ctx, ann, "one"))
		require.ErrorIs(t, a.CreateUser(ctx, ann, "two"), admin.ErrUserExists)
		require.NoError(t, login("one"))
		require.NoError(t, a.SetPassword(ctx, "ann", "two"))
		require.ErrorIs(t, login("one"), rocketmq.ErrUnauthorized)
		require.NoError(t, login("two"))

		ann.Disabled = true
		require.NoError(t, a.UpdateUser(ctx, ann))
		require.ErrorIs(t, login("two"), rocketmq.ErrUnauthorized)
		users, err := a.Users(ctx)
		require.NoError(t, err)
		require.Equal(t, []admin.User{ann, {Name: "root", Super: true}, {Name: "testbroker", Super: true}}, users)

		added := c.AddBroker()
		var partial *admin.PartialError
		require.ErrorAs(t, a.CreateUser(ctx, ann, "two"), &partial)
		require.Equal(t, []string{added}, partial.Succeeded)

		require.NoError(t, a.DeleteUser(ctx, "ann"))
		require.ErrorIs(t, a.DeleteUser(ctx, "ann"), rocketmq.ErrNotFound)
		require.ErrorIs(t, a.UpdateUser(ctx, ann), rocketmq.ErrNotFound)
	})
}

func TestUsersShowsMissedChanges(t *testing.T) {
	asSuperUser(t, func(t *testing.T, c *testbroker.Cluster, a *admin.Client) {
		ctx := t.Context()
		require.NoError(t, a.CreateUser(ctx, admin.User{Name: "ann"}, "one"))
		require.NoError(t, a.CreateUser(ctx, admin.User{Name: "eve"}, "two"))
		c.Kill("broker-b")
		synctest.Wait() // until the name server has noticed
		require.ErrorIs(t, a.UpdateUser(ctx, admin.User{Name: "ann", Disabled: true}), admin.ErrBrokerMissing)
		require.ErrorIs(t, a.DeleteUser(ctx, "eve"), admin.ErrBrokerMissing)
		c.Restart("broker-b")
		require.Equal(t, []admin.User{
			{Name: "ann", Disabled: true, MissingOn: []string{"broker-b"}},
			{Name: "ann", MissingOn: []string{"broker-a"}},
			{Name: "eve", MissingOn: []string{"broker-a"}},
			{Name: "root", Super: true},
			{Name: "testbroker", Super: true},
		}, must(a.Users(ctx)))

		require.NoError(t, a.DeleteUser(ctx, "eve"))
		require.ErrorIs(t, errOf(a.User(ctx, "eve")), rocketmq.ErrNotFound)
	})
}

func TestPermissions(t *testing.T) {
	asSuperUser(t, func(t *testing.T, _ *testbroker.Cluster, a *admin.Client) {
		ctx, pub := t.Context(), []admin.Action{admin.ActionPub}
		want := []admin.Permission{
			{User: "ann", Resource: "Topic:*", Actions: pub, Default: true},
			{User: "ann", Resource: "Topic:a", Actions: pub, Deny: true, SourceIPs: []string{"10.0.0.0/8"}},
		}
		for _, p := range want {
			require.NoError(t, a.Grant(ctx, p))
		}
		got, err := a.Permissions(ctx, "")
		require.NoError(t, err)
		require.Equal(t, want, got)

		require.NoError(t, a.Revoke(ctx, "ann", "topic:*"))
		require.ErrorIs(t, a.Revoke(ctx, "ann", "a"), rocketmq.ErrNotFound)
		got, err = a.Permissions(ctx, "ann")
		require.NoError(t, err)
		require.Equal(t, want[1:], got)

		require.ErrorIs(t, a.Grant(ctx, admin.Permission{User: "bob", Resource: "*", Actions: pub}), rocketmq.ErrNotFound)
		require.ErrorIs(t, a.Grant(ctx, admin.Permission{User: "ann", Resource: "*", Actions: []admin.Action{"Read"}}), rocketmq.ErrInvalidOption)
		require.ErrorContains(t, a.Grant(ctx, admin.Permission{User: "ann", Resource: "a", Actions: pub}), "use Topic:NAME")
	}, testbroker.User{Name: "ann", Password: "x"})
}

// A team manages its own topics and groups, and a viewer looks at everything.
func TestAdministrationWithoutSuperUser(t *testing.T) {
	team := testbroker.User{Name: "team", Password: "x", Allow: map[string]string{"Topic:T*": "All", "Group:G*": "All", "Cluster:*": "Get"}}
	viewer := testbroker.User{Name: "viewer", Password: "x", Allow: map[string]string{"*": "Get"}}
	asSuperUser(t, func(t *testing.T, c *testbroker.Cluster, root *admin.Client) {
		ctx, owner, reader := t.Context(), admin.New(c.Client(t, team.Credentials())), admin.New(c.Client(t, viewer.Credentials()))
		works := func(_ any, err error) {
			t.Helper()
			require.NoError(t, err)
		}
		require.NoError(t, root.SetGroup(ctx, admin.GroupConfig{Name: "Other"}))
		require.NoError(t, owner.CreateTopic(ctx, admin.TopicConfig{Name: "T", Queues: 1}))
		require.NoError(t, owner.SetGroup(ctx, admin.GroupConfig{Name: "G"}))
		sent, err := owner.Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
		works(owner.ResetOffset(ctx, "G", "T", rocketmq.Earliest()))
		synctest.Wait()
		for _, a := range []*admin.Client{reader, owner} {
			works(a.Cluster(ctx))
			works(a.Topics(ctx))
			works(a.TopicStats(ctx, "T"))
			works(a.Groups(ctx))
			works(a.Lags(ctx))
			works(a.Lag(ctx, "G"))
			works(a.MessageByID(ctx, "T", sent.MessageID))
			for m, err := range a.Read(ctx, "T", admin.Range{}) {
				works(m, err)
			}
		}
		works(reader.History(ctx, "T", sent.MessageID))
		require.ErrorIs(t, reader.DeleteTopic(ctx, "T"), rocketmq.ErrNoPermission)
		require.NoError(t, owner.DeleteGroup(ctx, "G"))
		require.NoError(t, owner.DeleteTopic(ctx, "T"))
	}, team, viewer)
}

func TestUsersWithoutAccessControl(t *testing.T) {
	_, err := admin.New(testbroker.New(t).Client(t)).Users(t.Context())
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	require.ErrorContains(t, err, "authenticationEnabled=true")
}

func TestLagNeedsOnlyThePermissionForTheGroup(t *testing.T) {
	monitor := testbroker.User{Name: "monitor", Password: "x", Allow: map[string]string{"Group:G": "Get"}}
	asSuperUser(t, func(t *testing.T, c *testbroker.Cluster, root *admin.Client) {
		ctx := t.Context()
		require.NoError(t, root.CreateTopic(ctx, admin.TopicConfig{Name: "T", Queues: 1}))
		must(root.ResetOffset(ctx, "G", "T", rocketmq.Earliest()))
		must(root.Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte("x")}))
		synctest.Wait()
		require.EqualValues(t, 1, must(admin.New(c.Client(t, monitor.Credentials())).Lag(ctx, "G")).Total())
	}, monitor)
}

// A PartialError says that the change was made on some brokers.
func TestFailedPreparationIsNoPartialChange(t *testing.T) {
	asSuperUser(t, func(t *testing.T, c *testbroker.Cluster, a *admin.Client) {
		ctx := t.Context()
		require.NoError(t, a.SetGroup(ctx, admin.GroupConfig{Name: "G"}))
		require.NoError(t, a.CreateTopic(ctx, admin.TopicConfig{Name: "%DLQ%G", Queues: 1}))
		c.On(testbroker.Op(wire.ReqDeleteTopicInBroker), testbroker.Op(wire.ReqAuthGetUser), testbroker.Op(wire.ReqAuthGetACL)).
			Server("broker-b").Reply(rocketmq.CodeSystemError, "broken")
		for _, err := range []error{a.DeleteGroup(ctx, "G"), a.DeleteUser(ctx, "typo"), a.Revoke(ctx, "root", "Topic:typo")} {
			require.ErrorContains(t, err, "broken")
			require.NotErrorAs(t, err, new(*admin.PartialError))
		}
	})
}
