package broker

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/plainyaml"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const testAccounts = `accounts:
- {accessKey: root, secretKey: root-hunter2, admin: true}
- {accessKey: ann, secretKey: ann-hunter2, topicPerms: [Mine=PUB|SUB], groupPerms: [G=SUB]}
`

// startGuarded starts a broker with testAccounts, and connects its users.
func startGuarded(t *testing.T, opts ...func(*Config)) (b *Broker, root, ann *peer) {
	path := filepath.Join(t.TempDir(), "plain_acl.yml")
	require.NoError(t, os.WriteFile(path, []byte(testAccounts), 0o600))
	e, err := acl.New(acl.Settings{Plain: true, PlainPath: path, PlainFormat: plainyaml.Format{}}, "C")
	require.NoError(t, err)
	b = startBroker(t, append(opts, func(c *Config) { c.Access, c.Recall = e, true })...)
	return b, dialAs(t, b, "root"), dialAs(t, b, "ann")
}

func dialAs(t *testing.T, b *Broker, user string) *peer {
	return dial(t, b, func(c *remoting.Config) { c.Signer = acl.Credentials{Name: user, Password: user + "-hunter2"} })
}

func logPosition(t *testing.T, sent wire.SendResponse) int64 {
	_, phy, err := wire.ParseOffsetMsgID(string(sent.OffsetMsgID))
	require.NoError(t, err)
	return phy
}

func requireDenied(t *testing.T, f *wire.Frame, resource string) {
	t.Helper()
	require.Equal(t, wire.RespNoPermission, f.Code, "%s", f.Remark)
	require.Contains(t, string(f.Remark), "no permission to access "+resource+" ")
}

func TestEveryRequestIsGuarded(t *testing.T) {
	b, _, _ := startGuarded(t, withFastPort)
	for _, r := range b.routes() {
		require.True(t, acl.HasRule(r.code), "request %d needs a rule in internal/server/acl/rules.go", r.code)
		for _, addr := range []string{b.Addr(), fastPort(t, b.Addr())} {
			p := dialAddr(t, addr)
			require.Contains(t, string(p.call(r.code, nil, nil).Remark), "no credentials", r.code)
			p.close()
		}
	}
}

func TestOnewayRequestsAreGuarded(t *testing.T) {
	log, option := withLog(slog.LevelWarn)
	b, _, ann := startGuarded(t, option)
	require.NoError(t, ann.conn().CallOneway(&wire.Command{Code: wire.ReqSendMessageV2, Ext: sendHeader("Other", 0), Body: []byte("x")}))
	ann.send(b, "Mine", 0, "x")
	require.Nil(t, b.topics.Lookup("Other"))
	require.Len(t, log.Lines("audit: permission denied", "user=ann action=Pub resource=Topic:Other"), 1)
}

func TestPositionsDoNotBypassPermissions(t *testing.T) {
	b, root, ann := startGuarded(t)
	for _, props := range [][]string{
		{wire.PropRetryTopic, "Mine"}, {wire.PropDelay, "18"}, {wire.PropTranMsg, "true", wire.PropProducerGroup, "PG"},
	} {
		sent := root.send(b, "Other", 0, "x", append(props, wire.PropRealTopic, "Mine")...)
		phy := logPosition(t, sent)
		byID := wire.ExtFields{"topic": "Mine", "consumerGroup": "G", "clientId": "c", "msgId": string(sent.OffsetMsgID)}
		for code, h := range map[int32]wire.ExtEncoder{
			wire.ReqViewMessageByID:        &wire.ViewMessageRequest{Topic: "Mine", Offset: phy},
			wire.ReqConsumerSendMsgBack:    &wire.SendBackRequest{Group: "G", OriginTopic: "Mine", Offset: phy},
			wire.ReqEndTransaction:         &wire.EndTransactionRequest{Group: "PG", Topic: "Mine", CommitLogOffset: phy, CommitOrRollback: wire.SysTranCommit, MsgID: "id"},
			wire.ReqConsumeMessageDirectly: byID,
			wire.ReqResumeCheckHalfMessage: byID,
		} {
			requireDenied(t, ann.call(code, h, nil), "Topic:Other")
		}
		ann.must(wire.ReqViewMessageByID, &wire.ViewMessageRequest{Offset: logPosition(t, ann.send(b, "Mine", 0, "x", props...))}, nil)
	}
}

func TestForgedRecordIsNotAMessage(t *testing.T) {
	b, root, ann := startGuarded(t)
	first := logPosition(t, ann.send(b, "Mine", 0, "marker"))
	stored := ann.must(wire.ReqViewMessageByID, &wire.ViewMessageRequest{Offset: first}, nil).Body
	var forged wire.Record
	_, err := wire.DecodeRecord(stored, &forged)
	require.NoError(t, err)
	forged.PhyOffset = first + int64(len(stored)+bytes.Index(stored, []byte("marker")))
	ann.send(b, "Mine", 0, string(wire.AppendRecord(nil, &forged)))

	view := &wire.ViewMessageRequest{Offset: forged.PhyOffset}
	root.must(wire.ReqViewMessageByID, view, nil) // the store takes it for one
	require.Equal(t, wire.RespSystemError, ann.call(wire.ReqViewMessageByID, view, nil).Code)
}

func TestQueryOfDelayedMessagesIsFiltered(t *testing.T) {
	b, root, ann := startGuarded(t)
	for _, topic := range []string{"Other", "Mine", "Other"} {
		root.send(b, topic, 0, topic, wire.PropDelay, "18", wire.PropKeys, "k")
	}
	require.NoError(t, b.store.WaitIndexed(t.Context()))
	query := &wire.QueryMessageRequest{Topic: wire.TopicSchedule, Key: "k", MaxNum: 9, End: 1 << 60}
	require.Equal(t, []string{"Mine"}, bodies(t, ann.must(wire.ReqQueryMessage, query, nil)))
	require.Len(t, bodies(t, root.must(wire.ReqQueryMessage, query, nil)), 3)
}

func TestStrangersAreNotAskedAboutTransactions(t *testing.T) {
	b, root, ann := startGuarded(t)
	hb := wire.Heartbeat{ClientID: "c", Producers: []string{"PG"}}
	ann.must(wire.ReqHeartBeat, nil, hb.AppendJSON(nil))
	for _, topic := range []string{"Other", "Mine"} {
		root.send(b, topic, 0, topic, wire.PropTranMsg, "true", wire.PropProducerGroup, "PG")
	}
	asked, err := b.CheckTransactions(t.Context())
	require.NoError(t, err)
	require.Equal(t, 1, asked)
	require.Equal(t, []string{"Mine"}, bodies(t, ann.push()))
}

func TestRecallCannotAddProperties(t *testing.T) {
	b, _, ann := startGuarded(t)
	sent := ann.send(b, "Mine", 0, "x", wire.PropTimerDeliverMs, strconv.FormatInt(b.clock.Now().Add(time.Hour).UnixMilli(), 10))
	h := &wire.RecallRequest{Topic: "Mine", Handle: string(sent.RecallHandle), Group: "PG"}
	ann.must(wire.ReqRecallMessage, h, nil)
	h.Group += "\x02" + wire.PropTimerDelUniqKey + "\x01Other+id"
	require.Equal(t, wire.RespIllegalOperation, ann.call(wire.ReqRecallMessage, h, nil).Code)
}

func TestPopDoesNotReadRetriesOfAnotherGroup(t *testing.T) {
	b, root, ann := startGuarded(t, func(c *Config) { c.RetryTopicV2 = true })
	require.NoError(t, b.CreateTopic(t.Context(), "Mine", 1))
	theirs := wire.RetryTopic("G_Mine")
	root.send(b, theirs, 0, "secret")
	require.Empty(t, ann.call(wire.ReqPeekMessage, &wire.PeekRequest{Group: "G", Topic: "Mine", QueueID: wire.AnyQueue, MaxMsgs: 1}, nil).Body)
	for range 20 { // each request reads one of the two retry topics
		require.Empty(t, (&popPeer{ann, "G", "Mine"}).pop())
	}
	handle := wire.PopHandle{Retry: wire.PopRetryV1, Broker: "broker-a"}
	change := wire.ExtFields{"consumerGroup": "G", "topic": theirs, "queueId": "0", "offset": "0", "invisibleTime": "0", "extraInfo": handle.String()}
	require.Equal(t, wire.RespNoPermission, ann.call(wire.ReqChangeMessageInvisibletime, change, nil).Code, "it could become a dead letter of G")
}

func TestAccountRequests(t *testing.T) {
	b, root, _ := startGuarded(t)
	bob := dialAs(t, b, "bob")
	root.must(wire.ReqUpdateAndCreateACLConfig, wire.ExtFields{"accessKey": "bob", "secretKey": "bob-hunter2", "topicPerms": "A=PUB,B=DENY"}, nil)
	root.must(wire.ReqUpdateAndCreateACLConfig, wire.ExtFields{"accessKey": "bob", "defaultTopicPerm": "PUB"}, nil)
	bob.send(b, "C", 0, "x")
	requireDenied(t, bob.call(wire.ReqSendMessageV2, sendHeader("B", 0), nil), "Topic:B")
	root.must(wire.ReqDeleteACLConfig, wire.ExtFields{"accessKey": "bob"}, nil)
	require.Contains(t, string(bob.call(wire.ReqSendMessageV2, sendHeader("A", 0), nil).Remark), "not authorized")
	require.Equal(t, wire.RespInvalidParameter, root.call(wire.ReqDeleteACLConfig, wire.ExtFields{"accessKey": "bob"}, nil).Code)
	root.must(wire.ReqUpdateGlobalWhiteAddrsConfig, wire.ExtFields{"globalWhiteAddrs": "::1,127.0.0.*"}, nil)
	require.Contains(t, dial(t, b).must(wire.ReqGetBrokerClusterACLInfo, nil, nil).Text("version"), `"counter":4`)
}

func TestSecretsAreNeitherReturnedNorLogged(t *testing.T) {
	log, option := withLog(slog.LevelDebug)
	b, root, _ := startGuarded(t, option)
	bob := wire.ExtFields{"username": "bob", "subject": "User:ann"}
	root.must(wire.ReqAuthCreateUser, bob, []byte(`{"password":"hunter2"}`))
	root.call(wire.ReqAuthUpdateUser, bob, []byte(`{"password":hunter2}`))
	root.must(wire.ReqUpdateAndCreateACLConfig, wire.ExtFields{"accessKey": "eve", "secretKey": "hunter2"}, nil)
	dialAs(t, b, "bob").call(wire.ReqAuthGetUser, bob, nil)
	for _, code := range []int32{
		wire.ReqAuthGetUser, wire.ReqAuthListUser, wire.ReqAuthGetACL, wire.ReqAuthListACL, wire.ReqGetBrokerClusterACLConfig, wire.ReqGetBrokerConfig,
	} {
		body := string(root.must(code, bob, nil).Body)
		require.NotEmpty(t, body, code)
		require.NotContains(t, body, "hunter2", code)
	}
	require.Len(t, log.Lines("audit: access changed", "user=root"), 2)
	require.Len(t, log.Lines("audit: authentication failed", "wrong password", "user=bob"), 1)
	require.Empty(t, log.Lines("hunter2"))
}

func TestSlaveAcceptsUsersFromMqadmin(t *testing.T) {
	_, root, _ := startGuarded(t, func(c *Config) { c.Role, c.ID = Slave, 1 })
	body := []byte(`{"password":"x"}`)
	for range 2 { // it may have copied the user already
		root.must(wire.ReqAuthCreateUser, wire.ExtFields{"username": "bob"}, body)
	}
	require.Equal(t, wire.RespServiceNotAvailable, root.call(wire.ReqAuthCreateUser, wire.ExtFields{"username": "eve", "onlyMaster": "true"}, body).Code)
}
