package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/elect"
)

// Election configures a member of a group that elects its master. Members ignore Config.Role and
// Config.ID, and serve consumers even without Config.SlaveRead. Set Config.Store.SyncFlush too, or
// the group does not survive a power failure of a majority.
type Election struct {
	Enabled bool         // enableDLegerCommitLog
	Group   string       // dLegerGroup; default: the broker's name
	Peers   []elect.Peer // dLegerPeers
	Self    string       // dLegerSelfId
	// Timeout is the shortest time without a message from the leader after which an election begins
	// (electionTimeoutMillis). Default: 300 ms.
	Timeout time.Duration
	// Listener, if not nil, accepts the other members instead of the port in Peers. The broker closes it.
	Listener net.Listener
	// BootID changes when the machine restarts. The default is that of the system.
	BootID string
	// Pending, if not nil, returns what the program has yet to do after the start, or "". The status
	// of the group shows that as a problem of this member. It must not block.
	Pending func() string
}

// minElectionTimeout leaves time to save a vote.
const minElectionTimeout = 50 * time.Millisecond

// self returns this member's entry in Peers.
func (e *Election) self() (elect.Peer, bool) {
	if i := slices.IndexFunc(e.Peers, func(p elect.Peer) bool { return p.Name == e.Self }); i >= 0 {
		return e.Peers[i], true
	}
	return elect.Peer{}, false
}

// settleRole sets the defaults of a member, and returns an error if the role is invalid.
func (c *Config) settleRole() error {
	e := &c.Election
	def(&e.Timeout, elect.DefaultTimeout)
	if !e.Enabled {
		return member{c.Role, c.ID}.check()
	}
	def(&e.Group, c.Name)
	c.Role, c.ID, c.HAMaster, c.OffsetCheckInSlave = Slave, 0, "", false
	switch _, listed := e.self(); {
	case len(e.Peers) < 3:
		return errors.New("dLegerPeers needs at least three members, such as n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911; fewer cannot survive a failure")
	case !listed:
		return fmt.Errorf("dLegerSelfId=%s: it must be one of the names in dLegerPeers=%s", e.Self, elect.FormatPeers(e.Peers))
	case e.Timeout < minElectionTimeout:
		return fmt.Errorf("election timeout %s: it must be at least %s", e.Timeout, minElectionTimeout)
	}
	return nil
}

// ErrPeerPort is wrapped by the error of [Start] if a member cannot listen for the others.
var ErrPeerPort = errors.New("its entry in dLegerPeers needs a port of its own on this machine")

// listenPeers listens for the other members. It returns nil if the broker is not a member.
func listenPeers(ctx context.Context, cfg *Config) (net.Listener, error) {
	if e := &cfg.Election; !e.Enabled || e.Listener != nil {
		return e.Listener, nil
	}
	self, _ := cfg.Election.self()
	host, port, _ := net.SplitHostPort(self.Addr)
	if bind, _, _ := net.SplitHostPort(cfg.Listen); net.ParseIP(cmp.Or(bind, "::")).IsUnspecified() {
		host = bind // the address for the others may be that of a gateway
	}
	ln, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return nil, fmt.Errorf("member %s: %w: %w", self, ErrPeerPort, err)
	}
	return ln, nil
}

// checkStoreKind returns an error if the store directory is not for a broker with these settings.
func checkStoreKind(cfg *Config) error {
	entries, _ := cfg.Store.FS.ReadDir(cfg.Store.Dir) // opening the store reports errors
	for _, e := range entries {
		switch path := filepath.Join(cfg.Store.Dir, e.Name); {
		case strings.HasPrefix(e.Name, "dledger-") || e.Name == "dledger_store":
			return fmt.Errorf("%s has files of Apache's DLedger, which this broker cannot read; use another store directory", path)
		case e.Name == elect.Dir && !cfg.Election.Enabled:
			return fmt.Errorf("the store belongs to a member of an elected group; set enableDLegerCommitLog=true, or remove %s to leave the group for good", path)
		}
	}
	return nil
}

func (b *core) openNode() (*elect.Node, error) {
	cfg, e := &b.cfg, &b.cfg.Election
	return elect.Open(elect.Config{
		Group: fmt.Sprintf("brokerClusterName=%s brokerName=%s dLegerGroup=%s", cfg.Cluster, cfg.Name, e.Group),
		Self:  e.Self, Peers: e.Peers, ClientAddr: b.addr, Unlisted: b.registrar.unlisted, Timeout: e.Timeout, Pending: e.Pending,
		Store: b.store, FS: cfg.Store.FS, Dir: cfg.Store.Dir, Sync: cfg.Store.SyncFlush, BootID: cmp.Or(e.BootID, elect.BootID()),
		Dial: cfg.Dial, TLS: cfg.TLS, Clock: cfg.Clock, Liveness: cfg.Liveness, Logger: b.log,
	})
}
