package pop

import (
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/lite"
	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// LITE_SUBSCRIPTION_CTL (200071), POP_LITE_MESSAGE (200070), GET_LITE_TOPIC_INFO (200076), and acknowledgements
// and changes that have the field liteTopic. A lite topic is popped in order, as queue 0 of its light queue.
//
// Answers: those of POP; 29 the topic is no parent, or not that of the group; 2018 too many names are followed.

// lites is the part of the service that serves lite topics.
type lites struct {
	index     *lite.Index
	followers *lite.Followers
	orders    *Orders  // never saved, as at Apache's broker
	turn      run.Turn // held while a run is popped, or a group is moved
}

func (s *Service) newLites() lites {
	return lites{
		index: lite.NewIndex(s.store, s.cfg.Topics, s.clock, func(queue string) {
			for _, group := range s.cfg.Offsets.Groups(queue) {
				s.lites.orders.clear(queueKey{queue, group, 0})
			}
			s.cfg.Offsets.RemoveTopic(queue)
		}),
		followers: lite.NewFollowers(s.cfg.Liveness, func(c lite.Client) { s.polls.Wake(placeOf(c)) }),
		orders:    NewOrders(s.clock, nil, nil), turn: run.NewTurn(),
	}
}

// placeOf returns where the polls of a client wait.
func placeOf(c lite.Client) longpoll.Place {
	return longpoll.Place{Topic: wire.LightQueue("", c.ID), Group: c.Group}
}

func (s *Service) startLites() {
	l := &s.lites
	l.followers.Clear()
	l.orders.removeIf(func(queueKey, *orderInfo) bool { return true })
	l.orders.start(func(k queueKey) { l.followers.Announce(k.topic, k.group) })
	if l.index.Rebuild() == 0 {
		return
	}
	for key, offsets := range s.cfg.Offsets.Snapshot().Offsets { // new messages get the offsets of those that were lost
		queue, group, _ := strings.Cut(key, "@")
		if parent, name, ok := wire.SplitLightQueue(queue); ok {
			if end := l.index.Range(parent, name).End; offsets[0] > end {
				s.cfg.Offsets.Reset([]byte(group), []byte(queue), 0, end)
			}
		}
	}
}

// Lites returns the index of the lite topics.
func (s *Service) Lites() *lite.Index { return s.lites.index }

func (s *Service) liteArrived(as []store.Arrival) {
	if t := s.cfg.Topics.Get(as[0].Topic); t != nil && t.Lite {
		for i := range as {
			s.lites.followers.Announce(as[i].Properties.Text(wire.PropInnerMultiDispatch), "")
		}
	}
}

// checkLite is [Service.checkReadable] for a parent. Clients know the remarks from Apache's broker.
func (s *Service) checkLite(topic, group string, known *wire.SubscriptionGroup) (t *topics.Topic, g *wire.SubscriptionGroup, code int32, remark string) {
	if why := s.cfg.Host.MayRead(); why != "" {
		return nil, nil, wire.RespNoPermission, why
	}
	switch t, g, code, remark = s.checkReadable([]byte(topic), []byte(group), wire.AnyQueue, known); {
	case code != 0:
	case !t.Lite:
		code, remark = wire.RespInvalidParameter, "message type not match: topic "+topic+" needs "+wire.AttrMessageType+"="+wire.TypeLite
	case g.Attributes[wire.AttrLiteParent] != topic:
		code, remark = wire.RespInvalidParameter, "bind topic not match: group "+group+" needs "+wire.AttrLiteParent+"="+topic
	}
	return t, g, code, remark
}

// HandleLiteChanges runs on a worker.
func (s *Service) HandleLiteChanges(r *remoting.Request) {
	changes, err := wire.DecodeLiteChanges(r.Frame().Body)
	code, remark := wire.RespSuccess, ""
	if err != nil {
		code, remark = wire.RespSystemError, err.Error()
	}
	for i := 0; i < len(changes) && code == 0; i++ {
		code, remark = s.changeLites(r.Conn(), &changes[i])
	}
	r.Reply(code, remark, nil, nil)
}

func (s *Service) changeLites(conn *remoting.Conn, req *wire.LiteChange) (code int32, remark string) {
	l, c := &s.lites, lite.Change{ID: req.ClientID, Group: req.Group, Conn: conn}
	queues := make([]string, len(req.Names))
	for i, name := range req.Names {
		if err := wire.ValidateLiteTopic(name); err != nil {
			return wire.RespInvalidParameter, err.Error()
		}
		queues[i] = wire.LightQueue(req.Topic, name)
	}
	switch req.Action {
	case wire.LiteRemove:
		c.Remove = queues
	case wire.LiteRemoveAll:
		c.Replace = true
	case wire.LiteAdd, wire.LiteReplace:
		_, g, code, remark := s.checkLite(req.Topic, req.Group, nil)
		if code != 0 {
			return code, remark
		}
		c.Add, c.Replace = queues, req.Action == wire.LiteReplace
		c.Exclusive = !c.Replace && g.Attributes[wire.AttrLiteModel] == wire.LiteExclusive
		if s.cfg.LikeApache {
			c.MaxNews = wire.IntAttribute(g.Attributes, wire.AttrLiteEvents, wire.DefaultLiteEvents)
		}
	default:
		return wire.RespInvalidParameter, "unknown action " + strconv.Quote(req.Action)
	}
	l.turn.Take()
	added, losses, ok := l.followers.Apply(c)
	if ok && req.Action == wire.LiteAdd && req.StartType != "" {
		for i, name := range req.Names {
			s.moveLite(queueKey{queues[i], req.Group, 0}, l.index.Range(req.Topic, name).End, req)
		}
	}
	l.turn.Release()
	for _, loss := range losses {
		_, name, _ := wire.SplitLightQueue(loss.Queue)
		_ = loss.Conn.Notify(&wire.Command{Code: wire.ReqNotifyUnsubscribeLite, Ext: &wire.LiteLoss{ClientID: loss.ID, Group: loss.Group, Name: name}}) // it may be gone
	}
	for _, queue := range added {
		if parent, name, _ := wire.SplitLightQueue(queue); l.index.Range(parent, name).End > 0 {
			l.followers.Announce(queue, req.Group)
		}
	}
	if !ok {
		return wire.RespLiteQuotaExceeded, "too many lite topics are followed at this broker"
	}
	return 0, ""
}

// moveLite moves a group. As at Apache's broker, a time is ignored, and so is the offset that the group has.
func (s *Service) moveLite(k queueKey, end int64, req *wire.LiteChange) {
	current, has := s.cfg.Offsets.Offset([]byte(k.group), []byte(k.topic), 0)
	to := int64(-1)
	switch {
	case req.StartType == wire.LiteByOffset:
		to = req.StartValue
	case req.StartType == wire.LiteByTail && has:
		to = max(current-req.StartValue, 0)
	case req.StartType == wire.LiteByPolicy && req.StartValue == wire.LiteFromMin:
		to = 0
	case req.StartType == wire.LiteByPolicy && req.StartValue == wire.LiteFromMax:
		to = end
	}
	if to >= 0 && (!has || to != current) {
		s.cfg.Offsets.Reset([]byte(k.group), []byte(k.topic), 0, to)
		s.lites.orders.clear(k)
	}
}

// litePoll is one POP_LITE_MESSAGE.
type litePoll struct {
	s       *Service
	req     wire.PopLiteRequest
	group   *wire.SubscriptionGroup // nil before the first check
	replier remoting.Replier
	wait    longpoll.Wait
}

// HandlePopLite runs on the connection's reader.
func (s *Service) HandlePopLite(r *remoting.Request) {
	p := &litePoll{s: s, replier: r.Replier()}
	switch err := p.req.DecodeExt(r.Frame()); {
	case err != nil:
		p.replier.Reply(wire.RespSystemError, err.Error(), nil, nil)
	case p.req.MaxMsgs > maxMsgs || p.req.InvisibleMillis < 0 || p.req.InvisibleMillis > maxInvisible:
		p.replier.Reply(wire.RespInvalidParameter, "at most 32 messages can be popped at once, for up to 3 days", nil, nil)
	default:
		p.wait = longpoll.Wait{Conn: r.Conn(), Until: s.deadline(p.req.BornTime, p.req.PollMillis)}
		p.Retry()
	}
}

// Wants implements longpoll.Request.
func (*litePoll) Wants(store.Arrival) bool { return false }

// Discard implements longpoll.Request.
func (*litePoll) Discard() {}

// Retry implements longpoll.Request.
func (p *litePoll) Retry() {
	s, req := p.s, &p.req
	t, g, code, remark := s.checkLite(req.Topic, req.Group, p.group)
	if code != 0 || p.wait.Conn.Err() != nil {
		p.replier.Reply(code, remark, nil, nil)
		return
	}
	p.group = g
	c := lite.Client{ID: req.ClientID, Group: req.Group}
	resp := &wire.PopResponse{PopTime: s.now(), InvisibleMillis: req.InvisibleMillis, ReviveQueue: wire.PopOrderQueue}
	var body []byte
	count := 0
	for taken := map[string]bool{}; count < int(req.MaxMsgs) && len(body) < maxAnswer; {
		queue := s.lites.followers.Next(c)
		if queue == "" {
			break
		}
		if parent, name, _ := wire.SplitLightQueue(queue); parent == req.Topic && !taken[queue] {
			var n int
			body, n = p.appendRun(body, queueKey{queue, req.Group, 0}, name, int(req.MaxMsgs)-count, resp)
			count, taken[queue] = count+n, n > 0
		}
	}
	if count > 0 {
		s.cfg.Host.CountGot(t, req.Group, int64(count), int64(len(body)))
		p.replier.Reply(wire.RespSuccess, "FOUND", resp, body)
	} else if p.wait.Place = placeOf(c); req.MaxMsgs <= 0 || s.polls.Park(p, &p.wait) != longpoll.Parked {
		p.replier.Reply(wire.RespPollingTimeout, "NO_MESSAGE_IN_QUEUE", resp, nil)
	}
	if s.lites.followers.HasNews(c) {
		s.polls.Wake(placeOf(c))
	}
}

// appendRun pops the next messages of a lite topic, unless earlier ones are invisible.
func (p *litePoll) appendRun(body []byte, k queueKey, name string, limit int, resp *wire.PopResponse) ([]byte, int) {
	s, l, group, queue := p.s, &p.s.lites, []byte(k.group), []byte(k.topic)
	l.turn.Take()
	defer l.turn.Release()
	has := l.index.Range(p.req.Topic, name)
	if has.End == 0 || l.orders.blocked(k, []byte(p.req.AttemptID), p.req.InvisibleMillis) {
		return body, 0
	}
	offset, known, _ := s.cfg.Offsets.BeginPop(group, queue, 0)
	if !known && !has.Warm {
		offset = has.End - 1
	} else if !known {
		offset = 0
	}
	offset = min(offset, has.End)
	s.cfg.Offsets.Commit(group, queue, 0, offset)
	body, offsets := l.index.Read(body, p.req.Topic, name, offset, limit, maxAnswer)
	if len(offsets) > 0 {
		l.orders.popped(k, wire.PopNormal, p.req.AttemptID, resp.PopTime, p.req.InvisibleMillis, offsets, nil)
	}
	for _, offset := range offsets {
		if len(resp.OrderCounts) > 0 {
			resp.OrderCounts = append(resp.OrderCounts, ';')
		}
		resp.OrderCounts = strconv.AppendInt(resp.OrderCounts, int64(l.orders.deliveries(k, offset)), 10)
	}
	return body, len(offsets)
}

// settleLite serves an acknowledgement, or a change of the invisible time. With suspend, that is for the whole run.
func (s *Service) settleLite(r *remoting.Request, req *wire.AckRequest) {
	l, k := &s.lites, queueKey{wire.LightQueue(req.Topic, req.LiteTopic), req.Group, 0}
	h, err := wire.ParsePopHandle(req.Handle)
	if err != nil || req.InvisibleMillis < 0 || req.InvisibleMillis > maxInvisible {
		r.Reply(wire.RespInvalidParameter, "the handle is malformed, or the invisible time is not from 0 to 3 days", nil, nil)
		return
	}
	changes := r.Frame().Code == wire.ReqChangeMessageInvisibletime
	if changes && req.Offset > l.index.Range(req.Topic, req.LiteTopic).End {
		r.Reply(wire.RespNoMessage, "the offset is beyond the end of the lite topic", nil, nil)
		return
	}
	var resp wire.ExtEncoder
	group, queue := []byte(k.group), []byte(k.topic)
	l.turn.Take()
	committed, known := s.cfg.Offsets.Offset(group, queue, 0)
	if until := s.now() + req.InvisibleMillis; changes {
		resp = &wire.ChangeInvisibleResponse{PopTime: h.PopTime, InvisibleMillis: until - h.PopTime, ReviveQueue: h.ReviveQueue}
		for _, offset := range l.orders.run(k) {
			if offset == req.Offset || req.Suspend {
				l.orders.hide(k, offset, h.PopTime, until, req.Suspend)
			}
		}
	} else if known && req.Offset >= committed {
		l.orders.ack(k, req.Offset, committed, h.PopTime, func(next int64) { s.cfg.Offsets.Commit(group, queue, 0, next) })
	} else if !known && req.Offset == -1 { // As at Apache's broker, this starts a new group at the beginning.
		s.cfg.Offsets.Commit(group, queue, 0, 0)
	}
	l.turn.Release()
	if !l.orders.blocked(k, nil, 0) {
		l.followers.Announce(k.topic, k.group)
	}
	s.cfg.Host.Confirm(r, resp)
}

// HandleLiteInfo runs on a worker.
func (s *Service) HandleLiteInfo(r *remoting.Request) {
	parent, name := r.Frame().Text("parentTopic"), r.Frame().Text("liteTopic")
	switch t := s.cfg.Topics.Lookup(parent); {
	case t == nil:
		r.Reply(wire.RespTopicNotExist, "topic "+parent+" does not exist; create it first", nil, nil)
	case !t.Lite:
		r.Reply(wire.RespInvalidParameter, "message type not match: topic "+parent+" has no lite topics", nil, nil)
	default:
		has := s.lites.index.Range(parent, name)
		info := wire.LiteInfo{Parent: parent, Name: name, First: has.First, End: has.End, LastStored: has.Stored}
		for _, c := range s.lites.followers.Of(wire.LightQueue(parent, name)) {
			info.Followers = append(info.Followers, wire.LiteFollower{ClientID: c.ID, Group: c.Group})
		}
		r.Reply(wire.RespSuccess, "", nil, info.AppendJSON(nil))
	}
}
