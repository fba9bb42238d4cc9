package chaos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store/inspect"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	brokerName = "broker-a"
	// patience is how long anything may take once the faults are over. It is longer than a lock lasts.
	patience = 100 * time.Second
)

// machine runs the broker of one member.
type machine interface {
	start()
	kill() // also thaws the member
	terminate() error
	freeze() (thaw func())
	// These need a broker that is not running.
	wipe()
	checkedStore() fs.FS
}

// member is a member of the group. Only the goroutine of the test may start and stop it.
type member struct {
	name, host     string
	addr, peerAddr string // for clients and for the other members
	conf           string // broker.conf
	machine        machine
	running        bool
	retired        bool   // it was replaced
	thaw           func() // does nothing unless it is frozen
}

func (m *member) peer() string { return m.name + "-" + m.peerAddr }

func (m *member) virtual() *virtualMachine { return m.machine.(*virtualMachine) }

func (m *member) start() {
	if !m.running && !m.retired {
		m.machine.start()
		m.running = true
	}
}

func (m *member) kill() {
	if m.running {
		m.running = false
		m.machine.kill()
	}
}

func (m *member) terminate() error {
	if !m.running {
		return nil
	}
	m.thaw()
	m.running = false
	return m.machine.terminate()
}

func (m *member) freeze() {
	if m.running {
		m.thaw()
		m.thaw = sync.OnceFunc(m.machine.freeze())
	}
}

// setup describes a cluster.
type setup struct {
	size     int
	settings string        // lines of broker.conf
	program  string        // path of rmqbroker; empty in virtual time
	latency  time.Duration // in virtual time
}

// cluster is an elected group and its name server.
type cluster struct {
	setup
	t          *testing.T
	output     *output
	log        *slog.Logger
	net        *network // nil for processes
	dial       dialFunc // for clients
	pool       *remoting.Pool
	subnet     string
	nameServer string
	created    int // members so far
	current    atomic.Pointer[[]*member]
	background sync.WaitGroup // ends with the context of t

	clockJumped atomic.Bool
}

// startCluster returns a healthy cluster, which is stopped at the end of the test.
func startCluster(t *testing.T, s setup) *cluster {
	c := &cluster{setup: s, t: t, output: newOutput(t), subnet: "10.0.0."}
	c.log = slog.New(slog.NewTextHandler(c.output.prefixed(""), nil))
	var ln net.Listener
	var err error
	if s.program == "" {
		ctx, cancel := context.WithCancel(context.Background())
		t.Cleanup(cancel)
		c.net = newNetwork(ctx, s.latency)
		c.dial = c.net.dialer("client")
		ln, err = c.net.Listen("10.0.1.1:9876")
	} else {
		// With addresses of its own, a member finds its ports free when it restarts.
		c.subnet, c.dial = fmt.Sprintf("127.%d.%d.", 1+rand.N(254), rand.N(256)), new(net.Dialer).DialContext
		ln, err = net.Listen("tcp", "127.0.0.1:0")
	}
	require.NoError(t, err)
	names, err := namesrv.Start(context.Background(), namesrv.Config{Listener: ln, Logger: c.log.With("self", "namesrv")})
	require.NoError(t, err)
	c.nameServer, c.pool = names.Addr(), remoting.NewPool(remoting.PoolConfig{Dial: c.dial})
	t.Cleanup(func() {
		c.background.Wait()
		c.pool.Close()
		_ = names.Close(t.Context()) // has ended, so nothing is waited for
	})
	c.setMembers(make([]*member, s.size))
	c.awaitHealthy()
	return c
}

func (c *cluster) members() []*member { return *c.current.Load() }

// setMembers makes list the intended members, and starts new ones for its nil elements.
func (c *cluster) setMembers(list []*member) {
	var peers []string
	var added []*member
	for i := range list {
		if list[i] == nil {
			list[i] = c.newMember()
			added = append(added, list[i])
		}
		peers = append(peers, list[i].peer())
	}
	c.current.Store(&list)
	for _, m := range added {
		m.conf = fmt.Sprintf("brokerName=%s\nnamesrvAddr=%s\nenableDLegerCommitLog=true\ndLegerSelfId=%s\ndLegerPeers=%s\n%s",
			brokerName, c.nameServer, m.name, strings.Join(peers, ";"), c.settings)
		m.start()
	}
}

func (c *cluster) newMember() *member {
	c.created++
	host := fmt.Sprint(c.subnet, c.created)
	m := &member{name: fmt.Sprint("n", c.created), host: host, addr: host + ":8711", peerAddr: host + ":8715", thaw: func() {}}
	if c.net != nil {
		m.machine = &virtualMachine{c: c, m: m, disk: mfile.NewCrash()}
	} else {
		m.machine = &process{c: c, m: m, dir: c.t.TempDir()}
	}
	c.t.Cleanup(m.kill)
	return m
}

// call returns the body of a successful response.
func (c *cluster) call(m *member, timeout time.Duration, code int32, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	c.pool.EndBackoff(m.addr)
	f, err := c.pool.Call(ctx, m.addr, &wire.Command{Code: code, Body: []byte(body)})
	if err != nil {
		return nil, err
	}
	if f.Code != wire.RespSuccess {
		return nil, fmt.Errorf("%s: code %d: %s", m.name, f.Code, f.Remark)
	}
	return f.Body, nil
}

func (c *cluster) status(m *member, timeout time.Duration) (wire.ElectionStatus, error) {
	body, err := c.call(m, timeout, wire.ReqGetElectionStatus, "")
	if err != nil {
		return wire.ElectionStatus{}, err
	}
	return wire.DecodeElectionStatus(body)
}

// leader returns the leader with the highest term among the members that answer at once, or nil.
func (c *cluster) leader() (leader *member, status wire.ElectionStatus) {
	for _, m := range c.members() {
		if s, err := c.status(m, 100*time.Millisecond); err == nil && s.Leader == m.name && s.Term > status.Term {
			leader, status = m, s
		}
	}
	return leader, status
}

// awaitHealthy waits until all members agree on a leader and on who votes, and have committed what
// the leader had. It returns the leader and that position.
func (c *cluster) awaitHealthy() (leader *member, committed int64) {
	require.NoError(c.t, persist(c.t.Context(), func() error {
		now, status := c.leader()
		if now == nil {
			s, err := c.status(c.members()[0], time.Second)
			return errors.Join(fmt.Errorf("no leader: %+v", s), err)
		}
		if now != leader {
			leader, committed = now, status.Committed
		}
		for _, m := range c.members() {
			s, err := c.status(m, time.Second)
			if err != nil {
				return err
			}
			unwell := slices.ContainsFunc(s.Members, func(x wire.ElectionMember) bool { return !x.Voter || x.Problem != "" })
			if unwell || s.Leader != leader.name || s.Committed < committed || len(s.Members) != c.size {
				return fmt.Errorf("%s leads and had committed %d, but %s says %+v", leader.name, committed, m.name, s)
			}
		}
		return nil
	}), "the group does not recover")
	return leader, committed
}

// shutDown stops the members and returns what they have.
func (c *cluster) shutDown() (replicas []replica) {
	_, committed := c.awaitHealthy()
	c.log.Info("CHAOS: shutting down")
	for _, m := range c.members() {
		assert.NoError(c.t, m.terminate(), "stopping %s", m.name)
	}
	for _, m := range c.members() {
		replicas = append(replicas, c.readStore(m, committed))
	}
	return replicas
}

func (c *cluster) readStore(m *member, committed int64) replica {
	r, files := replica{name: m.name, messages: map[position]string{}}, m.machine.checkedStore()
	for int64(len(r.log)) < committed {
		data, err := fs.ReadFile(files, "commitlog/"+mfile.FileName(int64(len(r.log))))
		require.NoError(c.t, err)
		require.NotEmpty(c.t, data)
		r.log = append(r.log, data...)
	}
	r.log = r.log[:committed]
	dir, err := inspect.OpenFS(files, m.name, inspect.Sizes{})
	require.NoError(c.t, err)
	_, err = dir.Dump(c.t.Context(), inspect.Selection{Topic: topic, Queue: -1}, func(rec *wire.Record) error {
		if rec.PhyOffset < committed {
			r.messages[position{int(rec.QueueID), rec.QueueOffset}] = string(rec.Body)
		}
		return nil
	}, c.reportDamage)
	require.NoError(c.t, err)
	return r
}

func (c *cluster) reportDamage(f inspect.Finding) {
	if f.Damage {
		c.t.Error(f)
	}
}

func sleep(ctx context.Context, d time.Duration) bool { return clock.Sleep(ctx, clock.Real(), d) }

// persist calls f until it succeeds, patience is over or ctx ends, and returns its last result.
func persist(ctx context.Context, f func() error) (err error) {
	began := time.Now()
	backOff := func(waited time.Duration) time.Duration { return 20*time.Millisecond + waited/10 }
	eventually.Before(ctx, backOff, func() bool {
		err = f()
		return err == nil || time.Since(began) > patience
	})
	return err
}
