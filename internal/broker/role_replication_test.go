package broker

import (
	"io"
	"math"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/vnet"
	"github.com/gorocketmq/rocketmq/internal/broker/ha"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// virtualGroup is brokers of one name in virtual time.
type virtualGroup struct {
	t       *testing.T
	network vnet.Network
	nameSrv string
}

// inVirtualTime runs a test with a name server.
func inVirtualTime(t *testing.T, test func(t *testing.T, g *virtualGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := &virtualGroup{t: t, nameSrv: "10.0.0.9:9876"}
		s, err := namesrv.Start(t.Context(), namesrv.Config{Listener: g.listen(g.nameSrv)})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close(t.Context())) }()
		test(t, g)
	})
}

func (g *virtualGroup) listen(addr string) net.Listener {
	l, err := g.network.Listen(addr)
	require.NoError(g.t, err)
	return l
}

// start starts a broker on a host. It ends with the test.
func (g *virtualGroup) start(host string, opts ...func(*Config)) *Broker {
	c := testConfig(opts...)
	g.attach(&c, host)
	return startWith(g.t, c)
}

// attach gives a broker the listeners that it needs to start on a host.
func (g *virtualGroup) attach(c *Config, host string) {
	c.Listener, c.HAListener = g.listen(host+":10911"), g.listen(host+":10912")
	c.Dial, c.NameServers = g.network.Dial, []string{g.nameSrv}
}

// dial connects a client.
func (g *virtualGroup) dial(b *Broker) *peer {
	p := &peer{tb: g.t, addr: b.Addr(), pool: remoting.NewPool(remoting.PoolConfig{
		CallTimeout: 40 * time.Second, Dial: g.network.Dial,
	})}
	g.t.Cleanup(p.close)
	return p
}

// register makes the name server list a broker, until the connection is closed.
func (g *virtualGroup) register(addr string, id int64) *peer {
	p := &peer{tb: g.t, addr: g.nameSrv, pool: remoting.NewPool(remoting.PoolConfig{Dial: g.network.Dial})}
	g.t.Cleanup(p.close)
	p.must(wire.ReqRegisterBroker, &wire.RegisterBrokerRequest{BrokerName: "broker-a", BrokerAddr: addr, BrokerID: id, ClusterName: "DefaultCluster"}, nil)
	return p
}

// apacheBroker starts a server that describes itself like Apache's broker, without a role.
func (g *virtualGroup) apacheBroker(addr string) *remoting.Server {
	s := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) {
		r.Reply(wire.RespSuccess, "", nil, []byte(`{"table":{"commitLogMaxOffset":"0"}}`))
	}})
	require.NoError(g.t, s.Serve(g.listen(addr)))
	return s
}

// silentSlave connects a slave that has the log up to a position and acknowledges nothing more.
func (g *virtualGroup) silentSlave(master string, pos int64) net.Conn {
	c, err := g.network.Dial(g.t.Context(), "tcp", master)
	require.NoError(g.t, err)
	_, err = c.Write(wire.AppendLogReport(nil, pos))
	require.NoError(g.t, err)
	go func() { _, _ = io.Copy(io.Discard, c) }()
	synctest.Wait()
	return c
}

func asSyncMaster(inSync int) func(*Config) {
	return func(c *Config) { c.Role, c.InSyncReplicas = SyncMaster, inSync }
}

// When producers of a SYNC_MASTER are answered, and with which code.
func TestSyncMaster(t *testing.T) {
	const ok, noSlave, timeout = wire.RespSuccess, wire.RespSlaveNotAvailable, wire.RespFlushSlaveTimeout
	for _, tt := range []struct {
		name                         string
		inSync                       int
		alone, withSlave, withSilent int32
	}{
		{"as 4.9", 0, noSlave, ok, timeout},
		{"one of the group", 1, ok, ok, ok},
		{"two of the group", 2, timeout, ok, timeout},
		{"three of the group", 3, timeout, timeout, timeout},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
				m := g.start("10.0.0.1", asSyncMaster(tt.inSync))
				p := g.dial(m)
				time.Sleep(m.cfg.SlaveTimeout) // at first producers wait for slaves that may be connecting
				send := func(want int32) {
					t.Helper()
					began := time.Now()
					f := p.call(wire.ReqSendMessageV2, sendHeader("T", 0), []byte("x"))
					require.Equal(t, want, f.Code)
					var resp wire.SendResponse
					require.NoError(t, resp.DecodeExt(f))
					require.NotEmpty(t, resp.OffsetMsgID, "the message is stored")
					if took := time.Since(began); want == timeout {
						require.InDelta(t, 3, took.Seconds(), 0.2)
					} else {
						require.Less(t, took, time.Second)
					}
				}
				send(tt.alone)
				s := g.start("10.0.0.2", asSlave(1))
				time.Sleep(10 * time.Second)
				require.True(t, s.Replication().Master.Connected)
				send(tt.withSlave)
				s.Kill()

				defer g.silentSlave("10.0.0.1:10912", m.store.LogRange().End).Close()
				send(tt.withSilent)

				require.NoError(t, m.SetRole(t.Context(), AsyncMaster, 0))
				send(ok)
			})
		})
	}
}

// A slave copies nothing from a master that it does not belong to, and says why.
func TestSlaveRefusesMaster(t *testing.T) {
	slow.Test(t)
	fill := func(g *virtualGroup, b *Broker, n int) {
		p := g.dial(b)
		for range n {
			p.send(b, "T", 0, "x")
		}
	}
	for _, tt := range []struct {
		name     string
		messages int // of the slave before
		change   func(*Config)
		want     string
	}{
		{"cluster", 0, func(c *Config) { c.Cluster = "Other" }, "brokerClusterName is Other here, and DefaultCluster on the master"},
		{"name", 0, func(c *Config) { c.Name = "broker-b" }, "brokerName is broker-b here, and broker-a on the master"},
		{"file size", 0, func(c *Config) { c.Store.CommitLogFileSize = 1 << 20 }, "mappedFileSizeCommitLog is 1048576 here"},
		{"other messages", 3, func(*Config) {}, "the master has another message there"},
		{"ahead", 20, func(*Config) {}, "the log of the master ends there"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
				cfg := testConfig(tt.change, slaveRead)
				if tt.messages > 0 {
					cfg.Store.FS = mfile.NewMemory()
					g.attach(&cfg, "10.0.0.2")
					old := startWith(t, cfg)
					fill(g, old, tt.messages)
					require.NoError(t, old.Close(t.Context()))
					time.Sleep(time.Second)
				}
				m := g.start("10.0.0.1")
				fill(g, m, 10)
				cfg.Role, cfg.ID, cfg.HAMaster = Slave, 1, "10.0.0.1:10912"
				g.attach(&cfg, "10.0.0.2")
				s := startWith(t, cfg)
				end := s.store.LogRange().End
				time.Sleep(time.Minute)
				state := s.Replication().Master
				require.ErrorContains(t, state.Problem, tt.want)
				require.False(t, state.Connected)
				require.Equal(t, end, s.store.LogRange().End, "the log has not changed")
				if tt.messages > 0 {
					var diverged *ha.DivergedError
					require.ErrorAs(t, state.Problem, &diverged)
					f := g.dial(s).call(wire.ReqPullMessage, &wire.PullRequest{Group: []byte("G"), Topic: []byte("T"), MaxMsgs: 1}, nil)
					require.Contains(t, string(f.Remark), "its log differs")
				}
			})
		})
	}
}

// A second master does not start. If another one registers without asking, the running one refuses
// messages until that is gone.
func TestSecondMaster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		m := g.start("10.0.0.1")
		p := g.dial(m)
		p.send(m, "T", 0, "x")
		cfg := testConfig()
		g.attach(&cfg, "10.0.0.2")
		_, err := Start(t.Context(), cfg) // at the same time as the first
		require.ErrorContains(t, err, "10.0.0.1:10911 is the master of broker-a already")

		other := g.apacheBroker("10.0.0.3:10911")
		registered := g.register("10.0.0.3:10911", 0)
		time.Sleep(m.cfg.RegisterEvery + time.Second)
		f := p.call(wire.ReqSendMessageV2, sendHeader("T", 0), []byte("x"))
		require.EqualValues(t, wire.RespServiceNotAvailable, f.Code)
		require.Contains(t, string(f.Remark), "10.0.0.3:10911 is the master of broker-a already")

		registered.close()
		require.NoError(t, other.Close(t.Context()))
		time.Sleep(m.cfg.RegisterEvery + time.Second)
		p.send(m, "T", 0, "x")
	})
}

// A slave does not become the master while another one has more messages. That also holds if the
// machine of the old master, with its name server, does not answer any more.
func TestSlaveWithFewerMessagesIsNotPromoted(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		cfg := testConfig()
		g.attach(&cfg, "10.0.0.2")
		b := startWith(t, cfg)
		g.dial(b).send(b, "T", 0, "x")
		require.NoError(t, b.Close(t.Context()))

		g.listen("10.0.0.1:9876") // nobody accepts connections
		g.listen("10.0.0.1:10911")
		g.register("10.0.0.1:10911", 0)
		g.nameSrv = "10.0.0.1:9876;" + g.nameSrv
		asSlave(1)(&cfg)
		g.attach(&cfg, "10.0.0.2")
		ahead := startWith(t, cfg)
		behind := g.start("10.0.0.3", asSlave(2))
		require.ErrorContains(t, behind.SetRole(t.Context(), AsyncMaster, 0), "10.0.0.2:10911 has messages that this broker does not have")
		require.NoError(t, ahead.SetRole(t.Context(), AsyncMaster, 0))
	})
}

// A slave was promoted while no name server was up, and the old master came back first. When the
// slave is told to be one again, it follows the same master as before.
func TestSlaveReturnsToItsMaster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		g.nameSrv = "10.0.0.8:9876"
		startNameServer := func() *namesrv.Server {
			ns, err := namesrv.Start(t.Context(), namesrv.Config{Listener: g.listen(g.nameSrv)})
			require.NoError(t, err)
			return ns
		}
		ns := startNameServer()
		cfg := testConfig()
		g.attach(&cfg, "10.0.0.1")
		m := startWith(t, cfg)
		s := g.start("10.0.0.2", asSlave(1))
		time.Sleep(time.Second)
		require.True(t, s.Replication().Master.Connected)

		m.Kill()
		require.NoError(t, ns.Close(t.Context()))
		require.NoError(t, s.SetRole(t.Context(), AsyncMaster, 0))
		ns = startNameServer()
		defer func() { require.NoError(t, ns.Close(t.Context())) }()
		g.attach(&cfg, "10.0.0.1")
		startWith(t, cfg)
		time.Sleep(time.Minute)
		require.NotNil(t, s.roleState.Conflict())
		require.NoError(t, s.SetRole(t.Context(), Slave, 1))
		time.Sleep(time.Minute)
		require.True(t, s.Replication().Master.Connected)
	})
}

// The only slave leaves before it has everything. The master keeps its role, because nobody else
// has its messages.
func TestSlaveLeavesDuringSwitchover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		m := g.start("10.0.0.1")
		p := g.dial(m)
		p.send(m, "T", 0, "x")
		slave := g.silentSlave("10.0.0.1:10912", 1)
		time.AfterFunc(time.Second, func() { _ = slave.Close() })
		require.ErrorIs(t, m.SetRole(t.Context(), Slave, 1), errNoSlave)
		p.send(m, "T", 0, "y")
	})
}

func TestLastRecordIsDamaged(t *testing.T) {
	b := startBroker(t)
	dial(t, b).send(b, "T", 0, "x")
	_, rec, err := b.store.LastRecord()
	require.NoError(t, err)
	require.NotEmpty(t, rec)
	c, err := b.store.ReadLog(0, math.MaxInt)
	require.NoError(t, err)
	clear(c.Data[:4]) // its size
	c.Release()
	_, _, err = b.store.LastRecord()
	require.ErrorContains(t, err, "the log is damaged at position 0")
}

// A slave that takes over closes its connection to the old master, which then looks for its
// successor long before the next registration is due.
func TestMasterNoticesItsSuccessor(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		m := g.start("10.0.0.1")
		g.dial(m).send(m, "T", 0, "x")
		require.NoError(t, g.silentSlave("10.0.0.1:10912", 1).Close())
		time.Sleep(2 * time.Second)
		successor := g.apacheBroker("10.0.0.2:10911")
		defer func() { require.NoError(t, successor.Close(t.Context())) }()
		g.register("10.0.0.2:10911", 0)
		time.Sleep(time.Second)
		require.ErrorContains(t, m.Replication().Conflict, "10.0.0.2:10911 is the master")
	})
}

func TestSecondSlaveWithOneID(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		g.start("10.0.0.1")
		first := g.start("10.0.0.2", asSlave(1))
		cfg := testConfig(asSlave(1))
		g.attach(&cfg, "10.0.0.3")
		_, err := Start(t.Context(), cfg)
		require.ErrorContains(t, err, "10.0.0.2:10911 has brokerId 1 already")
		first.Kill()
		g.start("10.0.0.3", asSlave(1))
	})
}

// A master that has lost its store would begin a log that its slave cannot follow.
func TestMasterWithAnEmptiedStore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		m, s := g.start("10.0.0.1"), g.start("10.0.0.2", asSlave(1))
		g.dial(m).send(m, "T", 0, "x")
		time.Sleep(time.Second)
		m.Kill()
		cfg := testConfig()
		g.attach(&cfg, "10.0.0.1")
		_, err := Start(t.Context(), cfg)
		require.ErrorContains(t, err, "10.0.0.2:10911 has messages that this broker does not have")
		s.Kill()
		g.start("10.0.0.1")
	})
}

// The log does not show that a topic was deleted and created again. The slave drops the old
// messages all the same, also those of queues that have no new ones.
func TestSlaveRepeatsDeletions(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		m := g.start("10.0.0.1")
		p := g.dial(m)
		for _, id := range []int32{0, 0, 1} {
			p.send(m, "T", id, "old")
		}
		require.NoError(t, m.DeleteTopic(t.Context(), "T"))
		p.send(m, "T", 0, "new")
		cfg := testConfig(asSlave(1))
		for range 2 { // recovery does not bring them back
			g.attach(&cfg, "10.0.0.2")
			s := startWith(t, cfg)
			time.Sleep(5 * time.Second)
			require.EqualValues(t, 1, s.store.MaxOffset("T", 0))
			require.Zero(t, s.store.MaxOffset("T", 1))
			s.Kill()
		}
	})
}

func TestSlaveWithoutAMasterHasAProblem(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		s := g.start("10.0.0.2", asSlave(1))
		time.Sleep(time.Second)
		info := s.runtimeInfo()
		require.Contains(t, info["masterProblem"], "no broker with brokerName=broker-a, brokerClusterName=DefaultCluster")
		require.NotEqual(t, "0", info["masterFailures"])
	})
}

// The other slave is still connected to the old master. It follows the new one before producers
// have to do without it.
func TestSlavesFollowTheNewMasterAtOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *virtualGroup) {
		old, next := g.start("10.0.0.1"), g.start("10.0.0.2", asSlave(1))
		g.start("10.0.0.3", asSlave(2))
		time.Sleep(time.Second)
		old.registrar.Close()
		synctest.Wait()
		require.NoError(t, next.SetRole(t.Context(), SyncMaster, 0))
		g.dial(next).send(next, "T", 0, "x")
	})
}
