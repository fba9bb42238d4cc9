package acl

import (
	"cmp"
	"fmt"
	"log/slog"
	"strconv"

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
}

// Guard returns a handler that rejects requests or passes them to next. It must run on the
// connection's reader. Without an engine it is next itself.
func (g Gate) Guard(next remoting.Handler) remoting.Handler {
	if g.Engine == nil {
		return next
	}
	return func(r *remoting.Request) {
		if isPublic(r.Frame().Code) || g.admit(r) {
			next(r)
		}
	}
}

func (g Gate) admit(r *remoting.Request) bool {
	caller, err := g.Engine.authenticate(r.Frame(), r.Conn().RemoteAddr().Addr())
	if err != nil {
		g.rejectCredentials(r, err)
		return false
	}
	return !g.Denied(r, g.Engine.authorize(caller, r.Frame()))
}

// The remarks below are parsed by rocketmq.AccessError.

func (g Gate) rejectCredentials(r *remoting.Request, why error) {
	name := UserOf(r.Frame())
	g.Log.With("reason", why.Error()).Warn("audit: authentication failed", "user", name, "request", requestName(r), "addr", r.Conn().Remote())
	remark := wire.SubjectPrefix + name + " is not authorized: the name or password is wrong, or the user is disabled."
	if why == errUnsigned || why == errFields {
		remark = "The request is not authorized: it has " + why.Error() + "."
	}
	r.Conn().Penalize()
	r.Reply(wire.RespNoPermission, remark, nil, nil)
}

// Denied rejects a request if there is a denial, and reports whether there is.
func (g Gate) Denied(r *remoting.Request, d *Denial) bool {
	if d == nil {
		return false
	}
	name := UserOf(r.Frame())
	g.Log.With("user", name, "action", d.Action.String()).
		Warn("audit: permission denied", "resource", d.Resource, "request", requestName(r), "addr", r.Conn().Remote())
	r.Reply(wire.RespNoPermission, fmt.Sprintf("%s%s has no permission to access %s from %s, it needs the permission %s.",
		wire.SubjectPrefix, name, d.Resource, r.Conn().RemoteAddr().Addr(), d.Action), nil, nil)
	return true
}

// Changed logs that a request has changed users or permissions. Only lines that are equal count
// as repeated.
func (g Gate) Changed(r *remoting.Request, what string) {
	g.Log.With("user", UserOf(r.Frame()), "request", requestName(r), "change", what, "addr", r.Conn().Remote()).Warn("audit: access changed")
}

func requestName(r *remoting.Request) string {
	code := r.Frame().Code
	return cmp.Or(wire.RequestName(code), strconv.Itoa(int(code)))
}
