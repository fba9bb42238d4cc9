package elect

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

// Dir is the directory of a member's own files, below that of the store.
const Dir = "raft"

// DefaultTimeout is the usual [Config.Timeout].
const DefaultTimeout = 300 * time.Millisecond

// Config configures a [Node]. Only Unlisted, Pending, Dial, TLS, Sync and BootID are optional.
type Config struct {
	Group string // all members must have the same
	Self  string // the name of this member in Peers
	// Peers are the members with which the group is founded. After that, the log decides.
	Peers []Peer
	// ClientAddr is where clients reach this member.
	ClientAddr string
	// Unlisted reports whether the member reaches no name server, and whether that has lasted so long
	// that the others would have noticed the same. A leader then hands over.
	Unlisted func() (now, lasting bool)

	Store *store.Store // opened with Elected
	FS    mfile.FS
	Dir   string // of the store
	// Sync makes the member flush entries before it acknowledges them.
	Sync bool
	// BootID changes when the machine restarts. Without Sync, it tells a killed process, which
	// loses nothing, from a power failure. If it is empty, every crash counts as a power failure.
	BootID string
	// Timeout is the shortest time without a message from the leader after which an election
	// begins. The longest is twice as long.
	Timeout time.Duration
	// Pending returns what the member has yet to do after its start, or "". It only affects the
	// status, and must not block.
	Pending func() string

	Dial     func(ctx context.Context, network, addr string) (net.Conn, error)
	TLS      servertls.Config
	Clock    clock.Clock // compared with those of the other members
	Liveness clock.Clock // for heartbeats and elections
	Logger   *slog.Logger

	broken rule // only set by tests
}

// Peer is the name of a member and the address at which the others reach it.
type Peer struct {
	Name string `json:"name"`
	Addr string `json:"addr"`
}

// String returns name-host:port.
func (p Peer) String() string { return p.Name + "-" + p.Addr }

// ParsePeer is the inverse of [Peer.String].
func ParsePeer(text string) (Peer, error) {
	name, addr, _ := strings.Cut(strings.TrimSpace(text), "-")
	host, port, _ := net.SplitHostPort(addr)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || name == "" || host == "" {
		return Peer{}, fmt.Errorf("member %q: want name-host:port, such as n0-10.0.0.1:40911", text)
	}
	if _, last, ok := strings.CutLast(host, "-"); ok && net.ParseIP(last) != nil {
		return Peer{}, fmt.Errorf(`member %q: want name-host:port, such as n0-10.0.0.1:40911; a name cannot contain "-"`, text)
	}
	return Peer{name, addr}, nil
}

// ParsePeers parses the value of dLegerPeers: peers that are separated by semicolons.
func ParsePeers(text string) (peers []Peer, err error) {
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ';' }) {
		p, err := ParsePeer(part)
		if err != nil {
			return nil, err
		}
		for _, q := range peers {
			if p.Name == q.Name && strings.Contains(p.Addr, "-") {
				return nil, fmt.Errorf(`members %s and %s both have the name %s; a name cannot contain "-"`, q, p, p.Name)
			}
			if p.Name == q.Name || p.Addr == q.Addr {
				return nil, fmt.Errorf("members %s and %s need different names and addresses", q, p)
			}
		}
		peers = append(peers, p)
	}
	return peers, nil
}

// FormatPeers is the inverse of [ParsePeers].
func FormatPeers(peers []Peer) string {
	parts := make([]string, len(peers))
	for i, p := range peers {
		parts[i] = p.String()
	}
	return strings.Join(parts, ";")
}
