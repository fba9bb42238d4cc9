package client

import (
	"context"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// SessionID returns the client id of the [Session] with a name. A member that follows lite topics has it on both
// protocols, because brokers allow an id one group.
func (r *Runtime) SessionID(name string) string { return r.id + "@" + name }

// SessionOwner returns the id of the client that has a session, if id belongs to a session with that name.
func SessionOwner(id, name string) (clientID string, ok bool) { return strings.CutSuffix(id, "@"+name) }

// A LiteLoss says that a broker has given a lite topic to another client.
type LiteLoss struct {
	wire.LiteLoss
	Addr string // of the broker
}

// OnLiteLoss registers f, which must not block.
func (r *Runtime) OnLiteLoss(f func(LiteLoss)) (remove func()) { return r.onLiteLoss.add(f) }

// Counts reports whether a loss comes from the name's home, or from a broker that may be it again before the route says so.
// If all counted, two clients that take a name at once could both lose it.
func (l LiteLoss) Counts(route *Route) bool {
	home := route.LiteHome(l.Name)
	return !slices.ContainsFunc(route.Publish, func(q Queue) bool { return q.Broker != home && route.MasterOf(q.Broker) == l.Addr })
}

// LiteHome returns the broker to which producers send a lite topic, "" if there is none.
func (r *Route) LiteHome(name string) string {
	if r == nil || len(r.Keyed) == 0 {
		return ""
	}
	return r.Keyed[wire.JumpIndex(name, len(r.Keyed))].Broker
}

func (r *Runtime) serveLiteLoss(q *remoting.Request) error {
	var h wire.LiteLoss
	if err := h.DecodeExt(q.Frame()); err != nil {
		return err
	}
	for _, f := range r.onLiteLoss.all() {
		(*f)(LiteLoss{h, q.Conn().Dialed()})
	}
	q.Reply(wire.RespSuccess, "", nil, nil)
	return nil
}

// LiteInfo asks the broker at addr about a lite topic. parent has the namespace.
func (r *Runtime) LiteInfo(ctx context.Context, addr, parent, name string) (wire.LiteInfo, error) {
	f, err := r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetLiteTopicInfo, Ext: wire.ExtFields{"parentTopic": parent, "liteTopic": name}})
	if err != nil {
		return wire.LiteInfo{}, err
	}
	return wire.DecodeLiteInfo(f.Body)
}
