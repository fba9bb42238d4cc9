package testbroker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker"
	brokerconfig "github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// anyServer is a broker, a name server or the proxy, up or down. Only the holder of the
// cluster's turn calls its methods.
type anyServer interface {
	base() *serverBase
	start(ctx context.Context) error
	stop(ctx context.Context) error // does nothing if the server is down
	kill(ctx context.Context) error // fails if the server is down
}

// serverBase is what all servers have in common. It outlives restarts.
type serverBase struct {
	name string
	net  network
	tap  *tap
	addr string // "": any free port; set by the first start

	started   time.Time
	returning map[string]topicSet // groups that were online when the server went down and have not reconnected
}

func (p *serverBase) noteStart() { p.started = time.Now() }

func (p *serverBase) base() *serverBase { return p }

type nameServer struct {
	serverBase
	kvPath string
	access *acl.Engine
	log    *slog.Logger
	srv    *namesrv.Server // nil: down
}

func newNameServer(i int, cfg config, net network, f *faults) *nameServer {
	name := fmt.Sprintf("namesrv-%d", i)
	log := cfg.logger.With("server", name)
	ns := &nameServer{name: name, net: net, tap: newTap(f, name, cfg.servers.Accept, log), access: cfg.firstAccess, log: log}
	if cfg.dir != "" {
		ns.kvPath = filepath.Join(cfg.dir, name, "kvConfig.json")
	}
	return ns
}

func (ns *nameServer) start(ctx context.Context) error {
	if ns.srv != nil {
		return errors.New("the name server is up already")
	}
	l, err := ns.net.listen(ctx, ns.addr)
	if err != nil {
		return err
	}
	srv, err := namesrv.Start(ctx, namesrv.Config{Listener: ns.tap.listener(l), ConfigPath: ns.kvPath, Access: ns.access, Logger: ns.log})
	if err != nil {
		return err
	}
	ns.srv, ns.addr = srv, srv.Addr()
	ns.tap.faults.cuts.addServer(ns.addr, ns.name)
	return nil
}

func (ns *nameServer) stop(ctx context.Context) error {
	if ns.srv == nil {
		return nil
	}
	ns.tap.unfreeze() // a frozen server could not shut down
	err := ns.srv.Close(ctx)
	ns.srv = nil
	return err
}

func (ns *nameServer) kill(ctx context.Context) error {
	if ns.srv == nil {
		return errDown
	}
	return ns.stop(ctx) // a name server has no unflushed data
}

var errDown = errors.New("the server is down already")

// node is one of the servers of a broker, up or down. Any goroutine may call broker and
// diskUsed.
type node struct {
	serverBase
	cfg        brokerconfig.Config
	accessFor  func(server string) (*acl.Engine, error)
	slave      bool              // its role, or the last one if it is down
	slaveID    int64             // its broker id as a slave
	masterRole brokerconfig.Role // its role as a master
	haAddr     string            // where its slaves connect; "": any free port
	replicated bool              // there are slaves

	mu         sync.Mutex // guards the fields below, for callers without the turn
	b          *broker.Broker
	disk       float64 // disk usage reported to the broker, from 0 to 1
	memberAddr string  // where it listens for the other members of an elected group; "" if it is down
}

// newNode returns a server of a broker. The first one, with index 0, begins as the master
// unless that is elected.
func newNode(brokerName string, index int, cfg config, nameServers []string, net network, f *faults) *node {
	n := &node{name: brokerName, net: net, cfg: brokerconfig.Default(), slaveID: int64(index), replicated: cfg.replicas > 0}
	if index > 0 {
		n.name += "-" + strconv.Itoa(index)
		n.slave = true
	} else {
		n.slaveID = int64(cfg.replicas) + 1
	}
	if cfg.elected {
		n.slave, n.slaveID = index >= cfg.members, int64(index)+1 // the members have the ids from 1 on
	}
	if cfg.syncReplication {
		n.masterRole = brokerconfig.SyncMaster
	}
	n.cfg.SlaveRead = true // unlike Apache's default
	n.cfg.HAHeartbeat, n.cfg.HATimeout = time.Second, 5*time.Second
	n.cfg.Logger = cfg.logger.With("server", n.name)
	n.tap = newTap(f, n.name, cfg.servers.Accept, n.cfg.Logger)
	n.tap.buffered = cfg.virtual && cfg.elected
	n.tap.reorder = cfg.reorder
	n.tap.imitates = cfg.release
	n.cfg.Dial = n.tap.dialer(net.dial)
	n.accessFor, n.cfg.Signer = cfg.accessFor, cfg.access.Signer(cfg.firstAccess)
	n.cfg.Name, n.cfg.Cluster = brokerName, cfg.clusterName()
	n.cfg.NameServers = nameServers
	n.cfg.AutoCreateTopic, n.cfg.ApachePOP = cfg.autoCreate, cfg.apachePOP
	n.cfg.Imitation.KVStore = cfg.apachePOP
	n.cfg.PropertyFilter = true       // unlike Apache's default
	n.cfg.TraceTopic = true           // likewise
	n.cfg.Recall = true               // likewise
	n.cfg.ReadAfterWrite = true       // so that tests do not depend on the scheduler
	n.cfg.RegisterEvery = time.Second // also the longest delay after a failure
	n.cfg.TLS.Dial = cfg.servers.Dial
	n.cfg.TransactionTimeout, n.cfg.TransactionCheckEvery = cfg.checkAfter, cfg.checkEvery
	if cfg.clock != nil {
		n.cfg.Clock, n.cfg.Liveness = cfg.clock, clock.Real()
	}
	n.cfg.ImitateCompaction = true
	n.cfg.OmitBatchProperties = cfg.omitBatchProperties
	n.cfg.Store.MaxMessageSize = rocketmq.MaxBody
	_, _ = cfg.applyApache(&n.cfg) // the start has checked the settings
	if n.cfg.ApachePOP {
		n.cfg.MaxFrame = 256 << 20 // Apache's limit does not apply to answers
	}
	n.cfg.Store.SyncFlush = cfg.syncFlush
	n.cfg.Store.CommitLogFileSize = int64(cfg.segment)
	n.cfg.Store.Dir = filepath.Join(cfg.dir, n.name)
	// Tests must not depend on the usage of the real disk or the age of the data.
	n.cfg.Store.DiskUsage = func(string) (float64, error) { return n.diskUsed(), nil }
	n.cfg.Store.CleanInterval = time.Second
	n.cfg.Store.FileReserved = 100 * 365 * 24 * time.Hour
	switch {
	case cfg.crashDisk:
		n.cfg.TimerLogFileSize, n.cfg.TimerSlots = 1<<20, 3600 // the files are in memory
		n.useDisk(mfile.NewCrash())
	case cfg.dir == "":
		n.cfg.Store.FS = mfile.NewMemory() // outlives the broker like a disk
	default:
		n.cfg.Store.FS = mfile.OS()
	}
	// The default size differs between releases, and all servers of a broker need the same one.
	if size := mfile.SequenceFileSize(n.cfg.Store.FS, filepath.Join(cfg.dir, brokerName, "commitlog")); size > 0 {
		n.cfg.Store.CommitLogFileSize = size
	}
	n.cfg.Store.NoForcedClean = false // FillDisk shows what Apache's broker deletes
	return n
}

func (n *node) start(ctx context.Context) error {
	if n.broker() != nil {
		return fmt.Errorf("%s is up already", n.name)
	}
	access, err := n.accessFor(n.name)
	if err != nil {
		return err
	}
	l, err := n.net.listen(ctx, n.addr)
	if err != nil {
		return err
	}
	cfg := n.cfg
	cfg.Access, cfg.Listener = access, n.tap.listener(l)
	cfg.Role = n.masterRole
	if n.slave {
		cfg.Role, cfg.ID = brokerconfig.Slave, n.slaveID
	}
	cuts := n.tap.faults.cuts
	cuts.addServer(l.Addr().String(), n.name)
	if n.replicated {
		if n.haAddr == "" {
			n.haAddr = n.net.otherPort(l.Addr().String(), "10912")
		}
		ha, err := n.net.listen(ctx, n.haAddr)
		if err != nil {
			return errors.Join(err, l.Close())
		}
		n.haAddr = ha.Addr().String()
		cuts.addServer(n.haAddr, n.name)
		cfg.HAListener = n.tap.replicationListener(ha)
	}
	if n.isMember() {
		if cfg.Election.Listener, err = n.listenForMembers(ctx, l.Addr().String()); err != nil {
			if n.replicated {
				_ = cfg.HAListener.Close()
			}
			return errors.Join(err, l.Close())
		}
	}
	b, err := broker.Start(ctx, cfg)
	if err != nil {
		return fmt.Errorf("start of %s: %w", n.name, err)
	}
	n.addr = l.Addr().String()
	n.noteStart()
	n.set(b)
	return nil
}

func (n *node) stop(ctx context.Context) error {
	b := n.broker()
	if b == nil {
		return nil
	}
	n.markDown()
	n.tap.unfreeze()
	return b.Close(ctx)
}

// markDown marks the server as down.
func (n *node) markDown() {
	n.slave = n.broker().Role() == brokerconfig.Slave
	n.returning = n.subscriptionsAt(n.broker(), false)
	n.set(nil)
}

func (n *node) kill(context.Context) error {
	b := n.broker()
	if b == nil {
		return errDown
	}
	n.markDown()
	b.Kill()
	n.tap.unfreeze() // only now, or it would serve what has arrived
	return nil
}

// crash simulates a power failure: the broker dies, and data that it had not flushed
// may be lost.
func (n *node) crash(ctx context.Context, seed uint64) error {
	disk, ok := n.cfg.Store.FS.(*mfile.Crash)
	if !ok {
		return errors.New("the cluster needs the option CrashDisk")
	}
	if err := n.kill(ctx); err != nil {
		return err
	}
	n.useDisk(disk.PowerLoss(seed))
	n.cfg.Election.BootID = rand.Text()
	return nil
}

// useDisk gives the store a simulated disk, and sets the small file sizes that the store
// only chooses by itself for files in memory.
func (n *node) useDisk(disk *mfile.Crash) {
	s := &n.cfg.Store
	s.FS = disk
	s.ConsumeQueueFileSize, s.IndexSlots, s.IndexEntries = 40_000, 10_000, 40_000 // as in memory
}

// broker returns the running broker, nil if it is down.
func (n *node) broker() *broker.Broker {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.b
}

func (n *node) set(b *broker.Broker) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.b = b
	if b == nil {
		n.memberAddr = ""
	}
}

func (n *node) diskUsed() float64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.disk
}

// fillDisk sets the usage of the disk and makes a running broker check it.
func (n *node) fillDisk(ctx context.Context, ratio float64) error {
	n.mu.Lock()
	n.disk = ratio
	n.mu.Unlock()
	if b := n.broker(); b != nil {
		return b.Store().CheckDisk(ctx)
	}
	return nil
}

// createTopics creates topics on a master that is up. Slaves copy them.
func (n *node) createTopics(ctx context.Context, topics []topic) error {
	b := n.broker()
	if b == nil || b.Role() == brokerconfig.Slave || len(topics) == 0 {
		return nil
	}
	var cfgs []wire.TopicConfig
	for _, t := range topics {
		c := wire.NewTopicConfig(t.name)
		c.ReadQueues, c.WriteQueues = int32(t.queues), int32(t.queues)
		if t.typ != nil && (!t.typeOptional || n.cfg.Has(release.TopicAttributes)) {
			if err := n.cfg.CheckAttribute(wire.AttrMessageType, string(*t.typ)); err != nil {
				return fmt.Errorf("%w: %s: %w", rocketmq.ErrUnsupported, t, err)
			}
			c.Attributes = map[string]string{wire.AttrMessageType: string(*t.typ)}
		}
		cfgs = append(cfgs, c)
	}
	return b.PutTopics(ctx, cfgs...)
}

// createGroups is like createTopics for consumer groups.
func (n *node) createGroups(groups []wire.SubscriptionGroup) error {
	b := n.broker()
	if b == nil || b.Role() == brokerconfig.Slave || len(groups) == 0 {
		return nil
	}
	return b.PutGroup(groups...)
}

// each calls f for all items at the same time and joins the errors.
func each[T any](items []T, f func(T) error) error {
	return errors.Join(run.Each(context.Background(), items, func(_ context.Context, x T) error { return f(x) })...)
}
