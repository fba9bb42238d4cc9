package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/elect"
)

// Election configures a member of a group that elects its master. Members ignore Config.Role and
// Config.ID, and serve consumers even without Config.SlaveRead. Keep Config.Store.SyncFlush, or
// the group does not survive a power failure of a majority.
type Election struct {
	Enabled bool          // enableDLegerCommitLog
	Group   string        // dLegerGroup; default: the broker's name
	Peers   []elect.Peer  // dLegerPeers
	Self    string        // dLegerSelfId
	Timeout time.Duration // electionTimeoutMillis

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

// Peer returns this member's entry in Peers.
func (e *Election) Peer() (elect.Peer, bool) {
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
		return RoleID{c.Role, c.ID}.Check()
	}
	def(&e.Group, c.Name)
	c.Role, c.ID, c.HAMaster, c.OffsetCheckInSlave = Slave, 0, "", false
	switch _, listed := e.Peer(); {
	case len(e.Peers) < 3:
		return errors.New("dLegerPeers needs at least three members, such as n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911; fewer cannot survive a failure")
	case !listed:
		return fmt.Errorf("dLegerSelfId=%s: it must be one of the names in dLegerPeers=%s", e.Self, elect.FormatPeers(e.Peers))
	case e.Timeout < minElectionTimeout:
		return fmt.Errorf("election timeout %s: it must be at least %s", e.Timeout, minElectionTimeout)
	}
	return nil
}
