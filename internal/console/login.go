package console

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// rejectionLasts is how long the cluster gets no anonymous request after it has rejected one.
// Otherwise strangers could fill its audit log.
const rejectionLasts = time.Minute

// maxUserName keeps the log and requests small.
const maxUserName = 256

// unauthenticated reports whether err says that credentials are missing or wrong.
func unauthenticated(err error) bool {
	denied, ok := errors.AsType[*rocketmq.AccessError](err)
	return ok && !denied.Authenticated
}

func (s *Server) recentlyRejected() bool {
	return time.Since(time.Unix(s.rejectedAt.Load(), 0)) < rejectionLasts
}

// lacksLogins reports whether the cluster is known to have no server at which visitors could log in.
func (s *Server) lacksLogins(ctx context.Context) bool {
	servers, err := s.anonymous.admin.Cluster(ctx)
	if unauthenticated(err) {
		return false
	}
	behindProxy := errors.Is(err, rocketmq.ErrUnsupported)
	return behindProxy || slices.ContainsFunc(servers, func(s admin.Server) bool { return s.Err == nil })
}

// authenticated sends visitors to the login page if the cluster rejects their session, or they need one.
func (s *Server) authenticated(h handler) handler {
	return func(ctx context.Context, v *visit) error {
		anonymous := v.session == s.anonymous
		strangersPass := !s.needsLogin && !s.recentlyRejected()
		if !anonymous || strangersPass {
			if err := h(ctx, v); !unauthenticated(err) {
				return err
			}
			s.rejectedAt.Store(time.Now().Unix())
		}
		if !anonymous {
			v.end() // the password was changed, or the user removed
		}
		return v.redirect("/login?next=" + url.QueryEscape(v.r.URL.RequestURI()))
	}
}

func (s *Server) loginHandler() handler {
	view := newView("login")
	return func(ctx context.Context, v *visit) error {
		next := localPath(v.Param("next"))
		if !s.recentlyRejected() { // a cluster without access control would accept any name
			if _, err := s.anonymous.admin.Cluster(ctx); !unauthenticated(err) {
				if s.needsLogin {
					return errNoLogins
				}
				return v.redirect(next)
			}
			s.rejectedAt.Store(time.Now().Unix())
		}
		if v.r.Method == http.MethodPost {
			err := s.login(ctx, v)
			if err == nil {
				return v.redirect(next)
			}
			v.fail(err)
		}
		v.render(view, nil)
		return nil
	}
}

func (s *Server) login(ctx context.Context, v *visit) error {
	user, password := v.Param("user"), v.r.PostForm.Get("password")
	// Rejections quote the name and are told apart by their words, so a name must be one word.
	if len(strings.Fields(user)) != 1 || len(user) > maxUserName || password == "" {
		return errBadLogin
	}
	if !s.logins.allow(v.r.RemoteAddr) {
		return errThrottled
	}
	fresh, err := s.sessions.connect(user, password)
	if err != nil {
		return err
	}
	if err := checkCredentials(ctx, s.anonymous.admin, fresh.admin, user); err != nil {
		fresh.end()
		v.log.Warn("login to the console failed", "user", user, "from", v.r.RemoteAddr, "reason", explain(err).Title)
		return err
	}
	s.logins.refund(v.r.RemoteAddr)
	s.sessions.admit(fresh)
	s.replaceSession(v, fresh.token, sessionLifetime)
	v.log.InfoContext(lograte.Exempt(ctx), "login to the console", "user", user, "from", v.r.RemoteAddr)
	return nil
}

// checkCredentials returns nil if a server knows the user, even one without any permission. Servers that
// admit strangers do not count.
func checkCredentials(ctx context.Context, stranger, a *admin.Client, user string) error {
	guarded := map[string]bool{}
	servers, _ := stranger.Cluster(ctx) // each server has its own error
	for _, s := range servers {
		guarded[s.Addr] = unauthenticated(s.Err)
	}
	servers, err := a.Cluster(ctx)
	for _, s := range servers {
		if denied, ok := errors.AsType[*rocketmq.AccessError](s.Err); guarded[s.Addr] && (s.Err == nil || ok && denied.Authenticated) {
			if err = checkPassword(ctx, a, s.Addr, user); err == nil {
				return nil
			}
		}
	}
	if err == nil || unauthenticated(err) {
		return errBadLogin // the remark could tell whether the user exists
	}
	return err
}

// checkPassword makes the request for which our brokers need the password even if they trust our
// address. Apache's may refuse it for other reasons.
func checkPassword(ctx context.Context, a *admin.Client, addr, user string) error {
	_, err := a.Do(ctx, addr, admin.Request{Code: wire.ReqAuthGetUser, Fields: map[string]string{"username": user}})
	if _, answered := errors.AsType[*rocketmq.BrokerError](err); answered && !unauthenticated(err) {
		return nil
	}
	return err
}

func (s *Server) logout(_ context.Context, v *visit) error {
	s.replaceSession(v, "", -time.Second)
	return v.redirect("/login")
}

// replaceSession ends the visitor's session, and sets the cookie.
func (s *Server) replaceSession(v *visit, token string, lifetime time.Duration) {
	if v.session != s.anonymous {
		v.end()
	}
	http.SetCookie(v.w, &http.Cookie{
		Name: s.cookieName(), Value: token, Path: "/", MaxAge: int(lifetime.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: v.r.TLS != nil || v.r.Header.Get("X-Forwarded-Proto") == "https",
	})
}

// cookieName has the port, because all consoles on a host see the same cookies.
func (s *Server) cookieName() string { return "rmq-console-" + strconv.Itoa(s.addr.Port) }

func (s *Server) sessionOf(r *http.Request) *session {
	if c, err := r.Cookie(s.cookieName()); err == nil {
		if found := s.sessions.find(c.Value); found != nil {
			return found
		}
	}
	return s.anonymous
}

// localPath returns to if it is a page of the console, and otherwise "/".
func localPath(to string) string {
	if _, err := url.Parse(to); err != nil || !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.Contains(to, `\`) {
		return "/"
	}
	return to
}
