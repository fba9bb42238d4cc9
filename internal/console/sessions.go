package console

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
)

// Limits of sessions. A login over a limit ends the oldest session.
const (
	sessionLifetime = 8 * time.Hour
	maxSessions     = 256
	maxUserSessions = 8
)

// session is a visitor's own client of the cluster. Sessions share only the names of brokers.
type session struct {
	user   string // "" for the session of all visitors of a cluster without access control
	token  string
	client *rocketmq.Client
	admin  *admin.Client
	ctx    context.Context // ends with the session
	end    context.CancelFunc

	tasks      *run.Group
	stuckAfter time.Duration
	checkups   checkups
}

// sessions creates sessions and keeps those of users who have logged in.
type sessions struct {
	options []rocketmq.Option
	roster  *roster.Roster
	tasks   *run.Group
	log     *slog.Logger

	stuckAfter time.Duration // for the checks of doctor

	mu     sync.Mutex
	active []*session // the oldest first
}

// connect returns a session that signs requests as user, or as a stranger if that is "".
func (ss *sessions) connect(user, password string) (*session, error) {
	// Brokers without access control ignore these. Unsigned requests would get all permissions if
	// the console runs at one of the globalWhiteRemoteAddresses.
	credentials := rocketmq.StaticCredentials("console-visitor", rand.Text())
	var expired <-chan time.Time
	if user != "" {
		credentials, expired = rocketmq.StaticCredentials(user, password), time.After(sessionLifetime)
	}
	c, err := rocketmq.NewClient(append(slices.Clone(ss.options), rocketmq.WithCredentials(credentials), rocketmq.WithLogger(ss.log))...)
	if err != nil {
		return nil, err
	}
	bridge.Of(c).Runtime.UseRoster(ss.roster)
	s := &session{user: user, token: rand.Text(), client: c, admin: admin.New(c), tasks: ss.tasks, stuckAfter: ss.stuckAfter}
	s.checkups.last, s.checkups.running = map[string]*checkup{}, map[string]chan struct{}{}
	s.ctx, s.end = context.WithCancel(ss.tasks.Context())
	closeAtEnd := func(context.Context) {
		select {
		case <-s.ctx.Done():
		case <-expired:
			s.end()
		}
		ss.forget(s)
		_ = c.Close(s.ctx) // it has no producer or consumer whose work could be lost
	}
	if !ss.tasks.Go(closeAtEnd) {
		closeAtEnd(s.ctx)
		return nil, rocketmq.ErrClosed
	}
	return s, nil
}

// admit makes the token of s valid.
func (ss *sessions) admit(s *session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.active = keep(ss.active, func(o *session) bool { return o.ctx.Err() == nil })
	if own := keep(ss.active, func(o *session) bool { return o.user == s.user }); len(own) >= maxUserSessions {
		own[0].end()
	} else if len(ss.active) >= maxSessions {
		ss.active[0].end()
	}
	ss.active = append(ss.active, s)
}

func (ss *sessions) forget(s *session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.active = keep(ss.active, func(o *session) bool { return o != s })
}

// find returns the session with a token, or nil.
func (ss *sessions) find(token string) *session {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, s := range ss.active {
		if subtle.ConstantTimeCompare([]byte(s.token), []byte(token)) == 1 && s.ctx.Err() == nil {
			return s
		}
	}
	return nil
}
