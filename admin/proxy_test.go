package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestThroughProxy(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		ctx, proxy := e.ctx, e.NameServers()[0]
		require.ErrorIs(t, errOf(e.a.Connections(ctx, "billing")), rocketmq.ErrNotFound)
		_, member := e.consume("billing", selector.All(), func(*rocketmq.MessageView) error { return consumer.DeadLetter(assert.AnError) },
			consumer.StartFrom(rocketmq.Earliest()))
		id := must(e.a.Send(ctx, &rocketmq.Message{Topic: "orders", Keys: []string{"k"}, Body: []byte("tea")})).MessageID
		time.Sleep(time.Minute)

		require.Len(t, must(e.a.Route(ctx, "orders")).Readable, 4)
		require.Equal(t, "tea", bodies(must(all(e.a.Read(ctx, "orders", admin.Range{})))))
		require.Equal(t, member, must(e.a.Connections(ctx, "billing"))[0].ClientID)
		require.ErrorContains(t, must(e.a.Members(ctx, "billing"))[0].Err, "Apache's proxy")

		type client = *admin.Client
		earliest, user := rocketmq.Earliest(), admin.User{Name: "ann"}
		for name, call := range map[string]func(a client) error{
			"AddMember":      func(a client) error { return a.AddMember(ctx, "broker-a", "n3-127.0.0.1:1") },
			"Arrivals":       func(a client) error { return errOf(a.Arrivals(ctx, "orders", []time.Time{time.Now()})) },
			"BrokerConfig":   func(a client) error { return errOf(a.BrokerConfig(ctx, proxy)) },
			"CloneOffset":    func(a client) error { return errOf(a.CloneOffset(ctx, "billing", "other", "orders")) },
			"Cluster":        func(a client) error { return errOf(a.Cluster(ctx)) },
			"CreateTopic":    func(a client) error { return a.CreateTopic(ctx, admin.TopicConfig{Name: "new"}) },
			"CreateUser":     func(a client) error { return a.CreateUser(ctx, user, "a long password") },
			"DeleteGroup":    func(a client) error { return a.DeleteGroup(ctx, "billing") },
			"DeleteTopic":    func(a client) error { return a.DeleteTopic(ctx, "orders") },
			"DeleteUser":     func(a client) error { return a.DeleteUser(ctx, "ann") },
			"Do":             func(a client) error { return errOf(a.Do(ctx, "broker-a", admin.Request{Code: 28})) },
			"ElectionStatus": func(a client) error { return errOf(a.ElectionStatus(ctx, proxy)) },
			"Grant": func(a client) error {
				return a.Grant(ctx, admin.Permission{User: "ann", Resource: "Topic:orders", Actions: []admin.Action{"Pub"}})
			},
			"Group":         func(a client) error { return errOf(a.Group(ctx, "billing")) },
			"Groups":        func(a client) error { return errOf(a.Groups(ctx)) },
			"Handover":      func(a client) error { return errOf(a.Handover(ctx, "broker-a", "")) },
			"History":       func(a client) error { return errOf(a.History(ctx, "orders", id)) },
			"Lag":           func(a client) error { return errOf(a.Lag(ctx, "billing")) },
			"Lags":          func(a client) error { return errOf(a.Lags(ctx)) },
			"MessageByID":   func(a client) error { return errOf(a.MessageByID(ctx, "orders", id)) },
			"MessagesByKey": func(a client) error { return errOf(a.MessagesByKey(ctx, "orders", "k", admin.Period{})) },
			"Permissions":   func(a client) error { return errOf(a.Permissions(ctx, "ann")) },
			"Promote":       func(a client) error { return errOf(a.Promote(ctx, "broker-a", 1)) },
			"RemoveMember":  func(a client) error { return a.RemoveMember(ctx, "broker-a", "n0") },
			"Replicas":      func(a client) error { return errOf(a.Replicas(ctx, "broker-a")) },
			"Resend":        func(a client) error { return errOf(a.Resend(ctx, "billing")) },
			"Resend one":    func(a client) error { return errOf(a.Resend(ctx, "billing", id)) },
			"ResetOffset":   func(a client) error { return errOf(a.ResetOffset(ctx, "billing", "orders", earliest)) },
			"ResetOffset one": func(a client) error {
				return errOf(a.ResetOffset(ctx, "billing", "orders", earliest, rocketmq.Queue{}))
			},
			"Revoke":          func(a client) error { return a.Revoke(ctx, "ann", "Topic:orders") },
			"SetBrokerConfig": func(a client) error { return a.SetBrokerConfig(ctx, proxy, map[string]string{"a": "b"}) },
			"SetGroup":        func(a client) error { return a.SetGroup(ctx, admin.GroupConfig{Name: "billing"}) },
			"SetPassword":     func(a client) error { return a.SetPassword(ctx, "ann", "a long password") },
			"SkipBacklog":     func(a client) error { return errOf(a.SkipBacklog(ctx, "billing", "orders")) },
			"Topic":           func(a client) error { return errOf(a.Topic(ctx, "orders")) },
			"TopicGroups":     func(a client) error { return errOf(a.TopicGroups(ctx, "orders")) },
			"TopicStats":      func(a client) error { return errOf(a.TopicStats(ctx, "orders")) },
			"Topics":          func(a client) error { return errOf(a.Topics(ctx)) },
			"UpdateTopic":     func(a client) error { return a.UpdateTopic(ctx, "orders", admin.TopicChange{ReadQueues: 4}) },
			"UpdateUser":      func(a client) error { return a.UpdateUser(ctx, user) },
			"User":            func(a client) error { return errOf(a.User(ctx, "ann")) },
			"Users":           func(a client) error { return errOf(a.Users(ctx)) },
		} {
			began := time.Now()
			err := call(admin.New(e.client())) // a new client does not know yet that it talks to a proxy
			assert.ErrorIs(t, err, rocketmq.ErrUnsupported, name)
			assert.NotErrorIs(t, err, rocketmq.ErrNotFound, name)
			assert.Regexp(t, "Apache's proxy.*connect to the name servers instead$", err, name)
			assert.Less(t, time.Since(began), time.Second, name)
		}
	}, testbroker.Proxy())
}
