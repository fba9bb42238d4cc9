// Package acl decides who may do what on brokers and name servers.
//
// An [Engine] has the users and their permissions. They come from the settings, from the
// file of ACL 1.0 ([PlainFile]), and from the table of ACL 2.0 ([Table]). [Caller.Check] makes
// all decisions, and does not depend on a protocol. A [Gate] applies them to the requests of
// the remoting protocol.
//
// Accounts of ACL 1.0 are translated into policies of ACL 2.0 when their file is loaded. Users from
// the settings stay out of the table, so copying a master's table cannot lock a server out. The
// state is immutable and nothing is cached for a connection, so a change applies at once. Checking
// a send, a pull, a POP or a single acknowledgement takes no lock and allocates nothing.
//
// # Adding a request
//
// Add its rule to rules.go. Without one it needs a super user, and a test of its server fails.
//
//   - The rule must read the same fields as the handler.
//   - If the request names a message by its position, the broker's handler must call deniedMessage.
//     That also checks that a queue points to the record, because a body can look like a record.
//   - Take the client's address from [Gate.Source], because the peer may be a proxy.
//   - rocketmq.AccessError is recognized by the words of a remark. Other remarks with code 1 or 16
//     must avoid them.
//
// apache.go has a second table, with what Apache 5.3.3 demands. In testbroker a request must pass
// both, so that a permission that works in a test works with either broker.
package acl

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Account is a user with its permissions.
type Account struct {
	wire.UserInfo
	Policies []wire.Policy `json:"policies,omitempty"`
}

// user is a parsed account. It is immutable.
type user struct {
	Account
	super, disabled bool
	entries         entries
	trusted         []netip.Prefix // from where it needs no password
	verifiers       sync.Pool      // *verifier
	vouchers        sync.Pool      // *verifier, for the addresses that it vouches for
}

type users map[string]*user

func newUser(a Account) (_ *user, err error) {
	if a.Name == "" || a.Password == "" {
		return nil, fmt.Errorf("user %q needs a name and a password", a.Name)
	}
	if len(a.Name) > maxName {
		return nil, fmt.Errorf("the name of a user may have %d bytes", maxName)
	}
	if a.Type, err = oneOf(cmp.Or(a.Type, wire.UserNormal), wire.UserNormal, wire.UserSuper); err != nil {
		return nil, fmt.Errorf("type of user %s: %w", a.Name, err)
	}
	if a.Status, err = oneOf(cmp.Or(a.Status, wire.UserEnabled), wire.UserEnabled, wire.UserDisabled); err != nil {
		return nil, fmt.Errorf("status of user %s: %w", a.Name, err)
	}
	u := &user{Account: a, super: a.Type == wire.UserSuper, disabled: a.Status == wire.UserDisabled}
	if u.entries, err = parsePolicies(a.Policies); err != nil {
		return nil, fmt.Errorf("user %s: %w", a.Name, err)
	}
	return u, nil
}

func superUser(c Credentials) *user {
	info := wire.UserInfo{Name: c.Name, Password: c.Password, Type: wire.UserSuper, Status: wire.UserEnabled}
	return &user{UserInfo: info, super: true}
}

// accounts returns the accounts sorted by name.
func (m users) accounts() (list []Account) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[name].Account)
	}
	return list
}

// unnamedBroker is the user of a broker without inner credentials. Its password is random, so
// only a name server with the same engine accepts it. Other servers log this name.
const unnamedBroker = "broker-without-" + innerKey

// Engine has the users of a server. All methods are safe for concurrent use.
type Engine struct {
	settings Settings
	cluster  Resource
	inner    *user // the brokers themselves
	initial  users // of the settings; the table overrides them
	nobody   *user // takes the place of unknown users, so that rejecting them takes as long
	file     *PlainFile

	mu    sync.Mutex // held while state is replaced
	state atomic.Pointer[state]
}

// state is immutable, so requests are checked without a lock.
type state struct {
	table    users
	revision int64 // of table
	plain    plainUsers
}

// New returns the engine for a server of a cluster, or nil if access control is off.
func New(s Settings, cluster string) (*Engine, error) {
	if err := s.Validate(); err != nil || !s.Enabled() {
		return nil, err
	}
	e := &Engine{
		settings: s, cluster: Resource{Cluster, []byte(cluster)}, initial: users{},
		inner:  superUser(cmp.Or(s.Inner, Credentials{unnamedBroker, rand.Text()})),
		nobody: &user{Password: rand.Text()},
	}
	if s.Initial.Name != "" {
		e.initial[s.Initial.Name] = superUser(s.Initial)
	}
	e.state.Store(&state{})
	if s.Plain {
		var err error
		if e.file, err = openPlainFile(e, s.PlainPath); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// Table returns the users of ACL 2.0.
func (e *Engine) Table() Table { return Table{e} }

// PlainFile returns the file of ACL 1.0, or nil if that is off.
func (e *Engine) PlainFile() *PlainFile { return e.file }

// update publishes a changed copy of the state, unless change fails.
func (e *Engine) update(change func(next *state) error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	next := *e.state.Load()
	if err := change(&next); err != nil {
		return err
	}
	e.state.Store(&next)
	return nil
}

// lookup returns a user, or nil. What the operator has written into files comes first.
func (e *Engine) lookup(name []byte) *user {
	if string(name) == e.inner.Name {
		return e.inner
	}
	s := e.state.Load()
	return cmp.Or(s.plain.users[string(name)], s.table[string(name)], e.initial[string(name)])
}

// Accounts returns the users of all sources, sorted and without their passwords.
func (e *Engine) Accounts() []Account {
	s, merged := e.state.Load(), maps.Clone(e.initial)
	maps.Copy(merged, s.table)
	maps.Copy(merged, s.plain.users)
	if e.inner.Name != unnamedBroker {
		merged[e.inner.Name] = e.inner
	}
	list := merged.accounts()
	for i := range list {
		list[i].Password = ""
	}
	return list
}

// Account returns a user without its password.
func (e *Engine) Account(name string) (a Account, found bool) {
	u := e.lookup([]byte(name))
	if u == nil {
		return a, false
	}
	a = u.Account
	a.Password = ""
	return a, true
}

// Caller returns the caller for a user name that was authenticated earlier. The name is empty for
// a client without credentials. If it has lost its access since, the caller may do nothing.
func (e *Engine) Caller(name string, from netip.Addr) Caller {
	if name == "" && e.trusts(from) {
		return Caller{user: e.inner, from: from, anonymous: true}
	}
	if u := e.lookup([]byte(name)); u != nil && !u.disabled {
		return Caller{user: u, from: from}
	}
	return Caller{user: e.nobody, from: from}
}

// Renew returns a caller with its current permissions. If its password has changed, it may do nothing.
func (e *Engine) Renew(old Caller) Caller {
	name := old.user.Name
	if old.anonymous {
		name = ""
	}
	if now := e.Caller(name, old.from); now.user.Password == old.user.Password {
		return now
	}
	return Caller{user: e.nobody, from: old.from}
}

// trusts reports whether clients at an address need no credentials.
func (e *Engine) trusts(from netip.Addr) bool { return contains(e.state.Load().plain.trusted, from) }
