package acl

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Gate checks the requests of a server, and writes its audit log.
//
// A logger that limits repeated lines tells them apart by the attributes of Logger.With. So these are
// never values that a stranger can choose.
type Gate struct {
	Engine *Engine // nil: access control is off
	Log    *slog.Logger
	// ApacheProxy checks requests like Apache's proxy: by Apache's rules alone, including those for
	// routes, and with code 1 for rejections.
	ApacheProxy bool
}

// Guard returns a handler that rejects requests or passes them to next. It must run on the
// connection's reader. Without an engine it is next itself.
func (g Gate) Guard(next remoting.Handler) remoting.Handler {
	if g.Engine == nil {
		return next
	}
	return func(r *remoting.Request) {
		if (isPublic(r.Frame().Code) || listsForgotten(r.Frame())) && !g.ApacheProxy || g.admit(r) {
			next(r)
		}
	}
}

func (g Gate) admit(r *remoting.Request) bool {
	caller, ok := g.Authenticate(r)
	if !ok {
		return false
	}
	if g.likeApache() && g.Denied(r, g.Engine.authorizeAsApache(caller, r.Frame())) {
		return false
	}
	return g.ApacheProxy || !g.Denied(r, g.Engine.authorize(caller, r.Frame()))
}

// Authenticate returns who has sent a request, or rejects it. A caller that is kept for [Engine.Renew]
// must come from here: looking up its name could find a password that was set meanwhile.
func (g Gate) Authenticate(r *remoting.Request) (caller Caller, ok bool) {
	caller, err := g.Engine.authenticate(r.Frame(), r.Conn().RemoteAddr().Addr())
	if err != nil {
		g.rejectCredentials(r, err)
	}
	return caller, err == nil
}

func (g Gate) likeApache() bool { return g.ApacheProxy || g.Engine.settings.LikeApache }

func (g Gate) reject(r *remoting.Request, remark string) {
	if g.ApacheProxy {
		r.Reply(wire.RespSystemError, remark, wire.ProxyFields(nil), nil)
		return
	}
	r.Reply(wire.RespNoPermission, remark, nil, nil)
}

// The remarks below are parsed by rocketmq.AccessError.

func (g Gate) rejectCredentials(r *remoting.Request, why error) {
	remark := g.AuthenticationFailed(why, UserOf(r.Frame()), requestName(r), g.origin(r))
	if g.likeApache() {
		remark = apacheRejection(why, UserOf(r.Frame()))
	}
	r.Conn().Penalize()
	g.reject(r, remark)
}

// AuthenticationFailed logs why the credentials of a request were rejected, and returns what the
// client may know.
func (g Gate) AuthenticationFailed(why error, user, request, addr string) (remark string) {
	user, request = clip([]byte(user)), clip([]byte(request))
	g.Log.With("reason", why.Error()).Warn("audit: authentication failed", "user", user, "request", request, "addr", addr)
	if why == errUnknown || why == errPassword || why == errDisabled {
		return wire.SubjectPrefix + user + " is not authorized: the name or password is wrong, or the user is disabled."
	}
	return "The request is not authorized: it has " + why.Error() + "."
}

// Source returns the address of the client that has made a request, which may be behind a proxy.
func (g Gate) Source(r *remoting.Request) netip.Addr {
	from := r.Conn().RemoteAddr().Addr()
	if g.Engine != nil {
		from, _ = g.Engine.source(r.Frame(), from)
	}
	return from
}

// origin is the address in the audit log.
func (g Gate) origin(r *remoting.Request) string {
	if from := g.Source(r); from.IsValid() && from != r.Conn().RemoteAddr().Addr() {
		return from.String() + " via " + r.Conn().Remote()
	}
	return r.Conn().Remote()
}

// Denied rejects a request if there is a denial, and reports whether there is.
func (g Gate) Denied(r *remoting.Request, d *Denial) bool {
	if d == nil {
		return false
	}
	name := UserOf(r.Frame())
	g.Log.With("user", name, "action", d.Action.String()).
		Warn("audit: permission denied", "resource", d.Resource, "request", requestName(r), "addr", g.origin(r))
	g.reject(r, fmt.Sprintf("%s%s has no permission to access %s from %s, %s.",
		wire.SubjectPrefix, name, d.Resource, g.Source(r), cmp.Or(d.reason, "it needs the permission "+d.Action.String())))
	return true
}

// Changed logs that a request has changed users or permissions. No such line is suppressed.
func (g Gate) Changed(r *remoting.Request, what string) {
	g.Log.WarnContext(lograte.Exempt(context.Background()), "audit: access changed",
		"user", UserOf(r.Frame()), "request", requestName(r), "change", what, "addr", r.Conn().Remote())
}

func requestName(r *remoting.Request) string {
	code := r.Frame().Code
	return cmp.Or(wire.RequestName(code), strconv.Itoa(int(code)))
}
