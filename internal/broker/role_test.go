package broker

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// asSlave makes a broker the slave with an id.
func asSlave(id int64) func(*Config) { return func(c *Config) { c.Role, c.ID = Slave, id } }

// realNameServer starts a real name server.
func realNameServer(tb testing.TB) string {
	tb.Helper()
	s, err := namesrv.Start(tb.Context(), namesrv.Config{Addr: "127.0.0.1:0"})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, s.Close(context.Background())) })
	return s.Addr()
}

func TestRoleAndID(t *testing.T) {
	for _, x := range []struct {
		role string
		id   string
		err  string
	}{
		{"ASYNC_MASTER", "0", ""},
		{"sync_master", "0", ""},
		{"SLAVE", "1", ""},
		{"SLAVE", "0", "the id of a slave must be greater than 0"},
		{"SLAVE", "-1", "the id of a slave must be greater than 0"},
		{"ASYNC_MASTER", "1", "the id of a master is 0"},
		{"SYNC_MASTER", "2", "the id of a master is 0"},
		{"MASTER", "0", "it must be ASYNC_MASTER, SYNC_MASTER or SLAVE"},
	} {
		c := testConfig()
		_, err := c.Set("brokerRole", x.role)
		if err == nil {
			_, err = c.Set("brokerId", x.id)
		}
		if err == nil {
			_, err = c.WithDefaults()
		}
		if x.err == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, x.err, "%s %s", x.role, x.id)
		}
	}
}

// A slave registers with its own id, learns where its master is, and refuses what only
// the master can do.
func TestSlaveNamesItsMaster(t *testing.T) {
	ns := realNameServer(t)
	m := startBroker(t, withNameServers(ns))
	s := startBroker(t, withNameServers(ns), asSlave(1))
	addr, _, _ := s.roleState.MasterAddrs()
	require.Equal(t, m.Addr(), addr)
	p := dial(t, s)
	f := p.call(wire.ReqSendMessageV2, sendHeader("T", 0), []byte("x"))
	require.EqualValues(t, wire.RespServiceNotAvailable, f.Code)
	require.Contains(t, string(f.Remark), "the master is "+m.Addr())
	require.EqualValues(t, wire.RespServiceNotAvailable, p.call(wire.ReqDeleteTopicInBroker, &wire.TopicRequest{Topic: "T"}, nil).Code)

	resp, err := s.slave.ask(t.Context(), &wire.Command{Code: wire.ReqGetMaxOffset, Ext: &wire.QueueRequest{Topic: "T"}})
	require.NoError(t, err)
	require.EqualValues(t, wire.RespSuccess, resp.Code)
}

// withSlaves lets slaves connect.
func withSlaves(c *Config) { c.HAListen = "127.0.0.1:0" }

// slaveRead makes slaves serve consumers.
func slaveRead(c *Config) { c.SlaveRead = true }

// replicated waits until a slave has all messages of its master, and the master knows it.
func replicated(tb testing.TB, m, s *Broker) {
	tb.Helper()
	require.Eventually(tb, func() bool {
		state := m.Replication()
		return s.store.LogRange().End == state.End && len(state.Slaves) == 1 && state.Slaves[0].Acked == state.End
	}, 30*time.Second, time.Millisecond)
	require.NoError(tb, s.store.WaitDispatched(tb.Context()))
}

// A slave copies the messages, takes over when the master is killed, and the old master
// becomes its slave.
func TestFailover(t *testing.T) {
	ns := realNameServer(t)
	first := testConfig(withNameServers(ns), withSlaves)
	m := startWith(t, first)
	s := startBroker(t, withNameServers(ns), withSlaves, asSlave(1))
	p := dial(t, m)
	for i := range 20 {
		p.send(m, "T", 0, strconv.Itoa(i))
	}
	replicated(t, m, s)
	require.Len(t, records(t, s, "T", 0), 20)
	state := m.Replication()
	require.Equal(t, AsyncMaster, state.Role)
	require.Len(t, state.Slaves, 1)
	require.Equal(t, Slave, s.Replication().Role)
	require.True(t, s.Replication().Master.Connected)
	require.ErrorContains(t, s.SetRole(t.Context(), AsyncMaster, 0), m.Addr()+" is the master of broker-a already")
	require.Equal(t, Slave, s.Replication().Role)

	status := p.must(wire.ReqGetBrokerHAStatus, nil, nil).Body
	end := state.End
	require.JSONEq(t, fmt.Sprintf(`{"master":true,"masterCommitLogMaxOffset":%d,"inSyncSlaveNums":1,"haConnectionInfo":[
		{"addr":%q,"slaveAckOffset":%d,"diff":0,"inSync":true,"transferFromWhere":%d}],
		"haClientRuntimeInfo":{"masterAddr":"","lastReadTimestamp":0,"maxOffset":0}}`, end, state.Slaves[0].Addr, end, end), string(status))
	status = dial(t, s).must(wire.ReqGetBrokerHAStatus, nil, nil).Body
	require.Contains(t, string(status), fmt.Sprintf(`"haClientRuntimeInfo":{"masterAddr":%q`, m.haAddr))

	m.Kill()
	require.NoError(t, s.SetRole(t.Context(), AsyncMaster, 0))
	require.EqualValues(t, 20, dial(t, s).send(s, "T", 0, "20").QueueOffset)

	_, err := Start(t.Context(), first)
	require.ErrorContains(t, err, s.Addr()+" is the master of broker-a already; make this broker its slave")
	first.Role, first.ID = Slave, 1
	m = startWith(t, first)
	replicated(t, s, m)
	require.Len(t, records(t, m, "T", 0), 21)
}

// The roles of a running pair are exchanged. Clients stay connected, and nothing is lost.
func TestSwitchover(t *testing.T) {
	ns := realNameServer(t)
	a := startBroker(t, withNameServers(ns), withSlaves, slaveRead)
	b := startBroker(t, withNameServers(ns), withSlaves, slaveRead, asSlave(1))
	require.NoError(t, a.CreateTopic(t.Context(), "T", 1))
	pa, pb := dial(t, a), dial(t, b)
	conn := pa.conn()
	pa.heartbeat("CG", "c", 1, "T")
	got := pa.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	held(t, a, 1)
	for i := range 2 {
		require.Eventually(t, func() bool { return len(a.Replication().Slaves) == 1 }, 30*time.Second, time.Millisecond)
		pa.send(a, "T", 0, strconv.Itoa(i), wire.PropDelay, "18")
		pa.must(wire.ReqUpdateBrokerConfig, nil, []byte("brokerRole=SLAVE\n"))
		require.EqualValues(t, wire.RespServiceNotAvailable, pa.call(wire.ReqSendMessageV2, sendHeader("T", 0), []byte("x")).Code)
		require.EqualValues(t, 1, a.Replication().ID)
		pb.must(wire.ReqUpdateBrokerConfig, nil, []byte("brokerRole=ASYNC_MASTER\n"))
		require.EqualValues(t, i+1, b.Delayed())
		a, b, pa, pb = b, a, pb, pa
	}
	require.EqualValues(t, wire.RespPullNotFound, (<-got).Code, "handed back")
	require.NoError(t, conn.Err())
}

func TestUpdateConfig(t *testing.T) {
	b := startBroker(t)
	p := dial(t, b)
	for _, x := range []struct{ conf, want string }{
		{"brokerRole=MASTER", "it must be ASYNC_MASTER, SYNC_MASTER or SLAVE"},
		{"brokerId=x", "brokerId=x"},
		{"brokerId=1", "the id of a master is 0"},
		{"haMasterAddress=10.0.0.1:10912\nbrokerRole=SLAVE\nbrokerId=0", "the id of a slave must be greater than 0"},
		{"flushDiskType=SYNC_FLUSH", "change broker.conf and restart it"},
	} {
		f := p.call(wire.ReqUpdateBrokerConfig, nil, []byte(x.conf))
		require.EqualValues(t, wire.RespSystemError, f.Code, x.conf)
		require.Contains(t, string(f.Remark), x.want)
	}
	_, haAddr, _ := b.roleState.MasterAddrs()
	require.Empty(t, haAddr)
	p.must(wire.ReqUpdateBrokerConfig, nil, []byte("brokerRole=SYNC_MASTER\n"))
	f := p.must(wire.ReqGetBrokerRuntimeInfo, nil, nil)
	info, err := wire.DecodeKVTable(f.Body)
	require.NoError(t, err)
	require.Equal(t, "SYNC_MASTER", info.Table["brokerRole"])
	require.Contains(t, string(p.must(wire.ReqGetBrokerConfig, nil, nil).Body), "brokerRole=SYNC_MASTER\n")

	for _, conf := range []string{"brokerRole=SLAVE\n", "brokerId=2\n", "brokerRole=ASYNC_MASTER\n", "brokerRole=SLAVE\n"} {
		p.must(wire.ReqUpdateBrokerConfig, nil, []byte(conf))
	}
	require.EqualValues(t, 2, b.Replication().ID, "as when it was a slave before")
}

// While the roles of a pair are exchanged again and again, producers go on with whoever is the
// master. Every acknowledged message is in both logs, at the offset that was returned.
func TestSwitchoverUnderLoad(t *testing.T) {
	ns := realNameServer(t)
	a := startBroker(t, withNameServers(ns), withSlaves, asSyncMaster(0))
	b := startBroker(t, withNameServers(ns), withSlaves, asSlave(1))
	require.NoError(t, a.CreateTopic(t.Context(), "T", 4))
	require.NoError(t, b.slave.tables.Sync(t.Context()))
	var mu sync.Mutex
	acked := map[int32]map[int64]string{0: {}, 1: {}, 2: {}, 3: {}}
	work := run.NewGroup(t.Context())
	defer work.Stop()
	for queue := range int32(4) {
		peers := []*peer{dial(t, a), dial(t, b)}
		work.Go(func(ctx context.Context) {
			for i := 0; ctx.Err() == nil; i++ {
				body := strconv.Itoa(i)
				f, err := peers[0].conn().Call(ctx, &wire.Command{Code: wire.ReqSendMessageV2, Ext: sendHeader("T", queue), Body: []byte(body)})
				var resp wire.SendResponse
				switch {
				case err != nil:
				case f.Code == wire.RespServiceNotAvailable:
					peers[0], peers[1] = peers[1], peers[0]
				case f.Code != wire.RespSuccess && f.Code != wire.RespSlaveNotAvailable || resp.DecodeExt(f) != nil:
					t.Errorf("code %d: %s", f.Code, f.Remark)
				default:
					mu.Lock()
					acked[queue][resp.QueueOffset] = body
					mu.Unlock()
				}
			}
		})
	}
	count := func() (n int) {
		mu.Lock()
		defer mu.Unlock()
		for _, offsets := range acked {
			n += len(offsets)
		}
		return n
	}
	for range 2 {
		before := count()
		require.Eventually(t, func() bool { return len(a.Replication().Slaves) == 1 && count() > before+20 }, 30*time.Second, time.Millisecond)
		require.NoError(t, a.SetRole(t.Context(), Slave, 1))
		require.NoError(t, b.SetRole(t.Context(), SyncMaster, 0))
		a, b = b, a
	}
	work.Stop()
	replicated(t, a, b)
	for queue, offsets := range acked {
		for _, x := range []*Broker{a, b} {
			all := bodiesOf(records(t, x, "T", queue))
			for offset, body := range offsets {
				require.Equal(t, body, all[offset])
			}
		}
	}
}

// A slave that copied only the last file has no messages of a queue. When it becomes the master,
// the queue continues where its consumers are.
func TestQueueThatTheSlaveDoesNotHave(t *testing.T) {
	ns := realNameServer(t)
	lastFile := configured(t, "syncFromLastFile=true")
	m := startBroker(t, withNameServers(ns), withSlaves, fewBytes, lastFile)
	p := dial(t, m)
	for i := range 5 {
		p.send(m, "T", 0, strconv.Itoa(i))
	}
	p.heartbeat("G", "c", 1, "T")
	p.must(wire.ReqUpdateConsumerOffset, &wire.UpdateOffsetRequest{Group: "G", Topic: "T", Offset: 5}, nil)
	for m.store.LogRange().LastFile == 0 {
		p.send(m, "T", 1, string(make([]byte, 10_000)))
	}
	s := startBroker(t, withNameServers(ns), withSlaves, fewBytes, lastFile, asSlave(1))
	replicated(t, m, s)
	require.Zero(t, s.store.MaxOffset("T", 0))
	require.NoError(t, s.CopyTables(t.Context()))
	m.Kill()
	require.NoError(t, s.SetRole(t.Context(), AsyncMaster, 0))
	offset, ok := s.Offset("G", "T", 0)
	require.True(t, ok)
	require.EqualValues(t, 5, offset)
	require.EqualValues(t, 5, dial(t, s).send(s, "T", 0, "5").QueueOffset)
}
