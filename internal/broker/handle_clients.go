package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Clients: HEART_BEAT (34), UNREGISTER_CLIENT (35), GET_CONSUMER_LIST_BY_GROUP
// (38), CHECK_CLIENT_CONFIG (46); sends NOTIFY_CONSUMER_IDS_CHANGED (40).
//
// Read: the bodies of 34 and 46, the fields of 35 and 38.
//
// Answers: 0, to 34 with IS_SUPPORT_HEART_BEAT_V2 and IS_SUB_CHANGE, to 38 with the list;
// 1 malformed, 38: no members, 46: SQL filters are disabled; 23 46: invalid expression.
//
// These are handled on the connection's reader, so that a heartbeat takes effect before the
// client's next request and before the end of its connection. Unlike Apache's, the list of
// 38 is sorted and has each client id once.
//
// 46 also checks tag expressions. The first heartbeat of a new group is answered when the name servers list its retry
// topic.

func (b *Broker) handleHeartbeat(r *remoting.Request) {
	f := r.Frame()
	hb, err := wire.DecodeHeartbeat(f.Body)
	if malformed(r, err) || malformed(r, checkNames(&hb)) {
		return
	}
	c := clients.Client{ID: hb.ClientID, Conn: r.Conn(), Language: f.Language, Version: f.Version}
	if b.cfg.Access != nil {
		caller, ok := b.gate().Authenticate(r)
		if !ok {
			return
		}
		c.Caller = caller
	}
	changed, unlisted := false, false
	for i := range hb.Consumers {
		ch, un := b.consumerHeartbeat(&hb.Consumers[i], c, hb.WithoutSub)
		changed, unlisted = changed || ch, unlisted || un
	}
	for _, group := range hb.Producers {
		if malformed(r, b.clients.Producer(group, c)) {
			return
		}
		b.trans.Joined(group)
	}
	resp := &wire.HeartbeatResponse{V2: true, SubChanged: changed || !hb.WithoutSub}
	if unlisted {
		later := r.Replier()
		if b.announcer.After(func() { later.Reply(wire.RespSuccess, "", resp, nil) }) {
			return
		}
	}
	r.Reply(wire.RespSuccess, "", resp, nil)
}

// checkNames checks the names that the broker keeps although they need no permission.
func checkNames(hb *wire.Heartbeat) error {
	const limit = 1024
	tooLong := func(name string) bool { return len(name) > limit }
	switch {
	case hb.ClientID == "":
		return errors.New("heartbeat has no clientID")
	case tooLong(hb.ClientID) || slices.ContainsFunc(hb.Producers, tooLong):
		return fmt.Errorf("a client id or producer group may have at most %d bytes", limit)
	}
	return nil
}

// consumerHeartbeat reports whether the group has changed, and whether the name servers may
// not know its retry topic yet.
func (b *Broker) consumerHeartbeat(d *wire.ConsumerData, c clients.Client, keepSubs bool) (changed, unlisted bool) {
	exists, unlisted := b.prepareGroup(d.Group, d.UnitMode)
	if !exists {
		return false, false // as in 5.x: its pulls are refused
	}
	ch, changed, problem := b.clients.Consumer(*d, c, keepSubs)
	b.logJoined(ch)
	b.warnConflict(problem)
	if changed && d.Model != wire.Broadcasting {
		b.notify(ch)
	}
	return changed, unlisted
}

// prepareGroup creates the group of a consumer, if that is allowed, and its retry topic.
func (b *Broker) prepareGroup(name string, unitMode bool) (exists, unlisted bool) {
	g, created := b.groups.Get([]byte(name))
	if created {
		b.groupCreated(name)
	}
	if g != nil && g.RetryQueues > 0 && !b.follows() {
		unlisted = b.createTopic(wire.RetryTopic(name), g.RetryQueues, wire.PermRead|wire.PermWrite, unitSub(unitMode)).Unlisted
	}
	return g != nil, unlisted
}

// notify tells the members of a group to rebalance. It never blocks. A member that cannot be
// notified rebalances some seconds later by itself.
func (b *core) notify(ch clients.Change) {
	if len(ch.Notify) == 0 || !b.cfg.NotifyChanges {
		return
	}
	if g := b.groups.Lookup(ch.Group); g != nil && !g.NotifyConsumerIDsChanged {
		return
	}
	cmd := &wire.Command{Code: wire.ReqNotifyConsumerIdsChanged, Ext: &wire.GroupRequest{Group: ch.Group}}
	for _, c := range ch.Notify {
		if err := c.(*remoting.Conn).Notify(cmd); err != nil {
			b.log.Debug("member not notified", "group", ch.Group, "addr", c.Remote(), "err", err)
		}
	}
}

func (b *Broker) handleUnregister(r *remoting.Request) {
	var req wire.UnregisterClientRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	if req.ProducerGroup != "" {
		b.clients.RemoveProducer(req.ProducerGroup, r.Conn())
	}
	if req.ConsumerGroup != "" {
		if ch, removed := b.clients.RemoveConsumer(req.ConsumerGroup, r.Conn()); removed {
			b.memberLeft(ch, nil)
		}
	}
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// memberLeft notifies the remaining members of a group.
func (b *core) memberLeft(ch clients.Change, cause error) {
	b.logLeft(ch, cause)
	if g, ok := b.clients.Group(ch.Group); ok && !g.Broadcasting() {
		b.notify(ch)
	}
}

// disconnected is called when the connection of a client has ended.
func (b *Broker) disconnected(c *remoting.Conn, cause error) {
	b.logDropped(c, cause)
	b.polls.Disconnected(c)
	b.pop.Disconnected(c)
	for _, ch := range b.clients.RemoveConn(c) {
		b.memberLeft(ch, cause)
	}
	b.trans.Gone(c)
}

// expireClients closes the connections of clients that have sent no heartbeat for too long.
func (b *core) expireClients() {
	dead, changes := b.clients.Expire(b.cfg.ClientExpiry)
	for _, c := range dead {
		c.(*remoting.Conn).Close(errExpired)
	}
	for _, ch := range changes {
		b.memberLeft(ch, errExpired)
	}
}

func (b *Broker) handleConsumerList(r *remoting.Request) {
	var req wire.GroupRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	ids := b.clients.ConsumerIDs(req.Group)
	if len(ids) == 0 {
		r.Reply(wire.RespSystemError, "no consumer for this group, "+req.Group, nil, nil)
		return
	}
	list := wire.ConsumerList{IDs: ids}
	r.Reply(wire.RespSuccess, "", nil, list.AppendJSON(nil))
}

func (b *Broker) handleCheckClient(r *remoting.Request) {
	body, err := wire.DecodeCheckClientConfigBody(r.Frame().Body)
	if malformed(r, err) {
		return
	}
	s := body.Subscription
	if isTag(s.ExprType) {
		_, err = filter.Parse(s.Expr)
	} else if !b.current().PropertyFilter {
		r.Reply(wire.RespSystemError, noSQL(s.ExprType), nil, nil)
		return
	} else if e, remark := b.compile([]byte(s.Expr), []byte(s.ExprType)); e == nil {
		err = errors.New(remark)
	}
	if err != nil {
		r.Reply(wire.RespSubscriptionParseFailed, err.Error(), nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, nil)
}
