package send

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Over gRPC a request goes to a proxy, which chooses the queue. So a table has one [queue] for each proxy, without
// a broker or an id. In cluster mode that is a single one. In local mode each broker has its own.

// CheckGRPC returns an error if sends with this configuration cannot go over gRPC.
func (c *Config) CheckGRPC() error {
	if c.Selector != nil {
		return errChosenQueue
	}
	return nil
}

var errChosenQueue = client.NotOverGRPC("choosing a queue", "give the message a ShardingKey instead of a selector or queue")

// addLinks sets tb.links, if the route is that of a proxy at which the client may speak gRPC.
func (p *Pipeline) addLinks(tb *table, name string) {
	if !tb.route.Proxied || !p.rt.MayUseGRPC() {
		return
	}
	byAddr := make(map[string]*queue)
	linksOf := func(queues []*queue) (links []*queue) {
		for _, of := range queues {
			addr := p.rt.LinkAddr(cmp.Or(of.addr, tb.route.Down[of.Broker].Addr))
			if byAddr[addr] == nil {
				byAddr[addr] = p.newQueue(tb, rocketmq.Queue{Topic: name, ID: int(wire.AnyQueue)}, "", addr)
			}
			links = append(links, byAddr[addr])
		}
		return links
	}
	tb.links = linksOf(tb.refs)
	if tb.keyed != nil {
		tb.keyed.links = linksOf(tb.keyed.refs)
	}
}

// isLink reports whether q stands for all queues behind a link.
func (q *queue) isLink() bool { return q.ID == int(wire.AnyQueue) }

// chooseLink is [Pipeline.choose] for a record that goes over gRPC.
func (p *Pipeline) chooseLink(tb *table, r *record, failed history, now time.Time) error {
	switch r.to = nil; {
	case r.opts.Fixed || r.opts.Selector != nil:
		return &selectorError{errChosenQueue}
	case !p.anyQueue(r) && p.cfg.CheckGRPC() != nil:
		return &selectorError{p.cfg.CheckGRPC()}
	case hasKey(r.m):
		r.to = p.linkOfKey(tb, r.m)
	default:
		r.to = tb.links[p.roundRobin(tb, r, tb.links, failed, now)]
	}
	if w := &tb.topic.warnings; wire.IsDLQTopic(r.m.Topic) && !w.deadLetters.Swap(true) {
		p.cfg.Handle.Logger.Warn("sending to a topic of dead letters; over gRPC a dead letter does not name its original topic, so set Topic to forward it", "topic", r.m.Topic)
	}
	if w := &tb.topic.warnings; r.m.Delay.Kind() == rocketmq.DelayByLevel && !w.levels.Swap(true) {
		p.cfg.Handle.Logger.Warn("gRPC has no delay levels, so each has its default delay, whatever the broker's messageDelayLevel; use DelayFor", "topic", r.to.Topic)
	}
	return nil
}

// linkOfKey returns the link for a message with a key. If the proxy would move the key because a broker is down,
// it returns a queue of that broker instead. That has no address, so the send waits.
func (p *Pipeline) linkOfKey(tb *table, m *rocketmq.Message) *queue {
	keyed := tb.forKeys()
	p.warnIfKeysMove(keyed, nil)
	n := len(keyed.links)
	link := keyed.links[(int64(sipHash(m.ShardingKey))%int64(n)+int64(n))%int64(n)]
	if isLite(m) {
		link = keyed.links[IndexOf(m, n)]
	}
	if keyed == tb {
		return link
	}
	home := func(t *table) rocketmq.Queue { return t.queues[wire.JumpIndex(KeyOf(m), len(t.queues))] }
	for i, q := range keyed.refs {
		// In local mode each broker has its own proxy, which knows no other queues.
		behindLink := keyed.links[i] == link || keyed.links[i].addr == ""
		if q.addr == "" && behindLink && (link.addr == "" || home(keyed) != home(tb)) {
			return q
		}
	}
	return link
}

// sipHash is SipHash-2-4 with the key 0, 1, ... 15. The official clients choose the proxy of a sharding key by it.
func sipHash(s string) uint64 {
	const k0, k1 = 0x0706050403020100, 0x0f0e0d0c0b0a0908
	var a, b, c, d uint64 = k0 ^ 0x736f6d6570736575, k1 ^ 0x646f72616e646f6d, k0 ^ 0x6c7967656e657261, k1 ^ 0x7465646279746573
	rounds := func(n int) {
		for range n {
			a, c = a+b, c+d
			b, d = bits.RotateLeft64(b, 13)^a, bits.RotateLeft64(d, 16)^c
			a, c = bits.RotateLeft64(a, 32)+d, c+b
			b, d = bits.RotateLeft64(b, 17)^c, bits.RotateLeft64(d, 21)^a
			c = bits.RotateLeft64(c, 32)
		}
	}
	for rest, last := s, false; !last; rest = rest[min(8, len(rest)):] {
		var block [8]byte
		if last = copy(block[:], rest) < 8; last {
			block[7] = byte(len(s))
		}
		m := binary.LittleEndian.Uint64(block[:])
		d ^= m
		rounds(2)
		a ^= m
	}
	c ^= 0xff
	rounds(4)
	return a ^ b ^ c ^ d
}

// unawaited is a one-way send over gRPC, which has no such thing. Flush and Close wait for its answer, or the
// end of the link would cancel it.
type unawaited struct {
	remoting.Appender // only used until Start returns
	p                 *Pipeline
	topic             string
	epoch             *epoch
	size              int64 // in p.unawaited
	onWritten         []func()
}

// One-way sends over gRPC block while this many bytes are in flight, as they do at the full buffer of a
// remoting connection. Each counts with at least the memory that its call takes.
const (
	maxUnawaitedBytes = 8 << 20
	minUnawaitedBytes = 32 << 10
)

// startUnawaited is [attempt.oneway] for a link.
func (s *operation) startUnawaited(ctx context.Context, c *remoting.Conn) {
	p := s.p
	size := int64(min(max(s.records[0].size, minUnawaitedBytes), maxUnawaitedBytes))
	if !p.unawaited.TryAcquire(size) {
		waiting, cancel := context.WithDeadline(ctx, s.until())
		defer cancel()
		if p.unawaited.Acquire(waiting, size) != nil {
			s.a.err = contextError(waiting)
			return
		}
	}
	p.gate.Reenter() // its caller is inside
	x := &unawaited{Appender: s.a, p: p, topic: s.to.Topic, epoch: p.inProgress.enter(), size: size, onWritten: s.a.onWritten}
	_, s.a.err = c.StartContext(ctx, x, time.Now().Add(p.cfg.Total), remoting.Later)
	if s.a.err != nil {
		x.end()
		if ctx.Err() != nil {
			s.a.err = contextError(ctx)
		}
	}
}

// Done implements [remoting.Exchange].
func (x *unawaited) Done(f *wire.Frame, err error) {
	defer x.end()
	if err == nil {
		callEach(x.onWritten)
	}
	if err == nil && statusOf(rocketmq.Code(f.Code)) == rocketmq.SendUnknown {
		err = x.p.rt.BrokerError(wire.ReqSendMessageV2, "", f.Code, string(f.Remark))
	}
	if err != nil {
		x.p.cfg.Handle.Logger.Warn("a one-way message may be lost", "topic", x.topic, "err", err)
	}
}

func (x *unawaited) end() {
	x.p.unawaited.Release(x.size)
	x.p.inProgress.leave(x.epoch)
	x.p.gate.Leave()
}

// checkSession is the pipeline as a producer that gets checks over gRPC.
type checkSession struct {
	client.Session
	topics sync.Map // by the name on the wire: until when it is taken to get no checks, zero if it does
}

// noChecksFor is how long the transactions of a topic use remoting after gRPC has failed for it.
const noChecksFor = 10 * time.Second

func (c *checkSession) init(group []byte) {
	c.Session = client.Session{Name: "checks-" + rand.Text(), Kind: client.ProducerSession, Group: string(group)}
}

// requestChecksByLink asks all proxies of a route for its checks.
func (p *Pipeline) requestChecksByLink(ctx context.Context, route *client.Route) error {
	addrs := make(map[string]bool)
	for _, q := range route.Publish {
		addrs[route.MasterOf(q.Broker)] = true
	}
	delete(addrs, "")
	p.checks.topics.LoadOrStore(route.Topic, time.Time{}) // for endChecks
	err := cmp.Or(run.Each(ctx, slices.Collect(maps.Keys(addrs)), func(ctx context.Context, addr string) error {
		link, err := p.rt.Link(ctx, addr)
		if err != nil {
			return err
		}
		return link.RequestChecks(ctx, p.checks.Session, route.Topic)
	})...)
	switch {
	case err == nil:
		p.checks.topics.Store(route.Topic, time.Time{})
	case ctx.Err() == nil:
		p.checks.topics.Store(route.Topic, time.Now().Add(noChecksFor))
	}
	return err
}

// halfByLink reports whether a half message is to go over gRPC at a port with both protocols, and prepares for that.
// It does so where it can, because only gRPC passes commits on.
func (p *Pipeline) halfByLink(ctx context.Context, route *client.Route, m *rocketmq.Message) bool {
	if !route.Proxied || !p.rt.MayUseGRPC() || m.ShardingKey != "" || p.cfg.Selector != nil {
		return false
	}
	if until, ok := p.checks.topics.Load(route.Topic); ok && time.Now().Before(until.(time.Time)) {
		return false
	}
	err := p.requestChecksByLink(ctx, route)
	if err != nil && !errors.Is(err, rocketmq.ErrUnsupported) {
		p.cfg.Handle.Logger.Warn("gRPC does not answer, so a transaction uses remoting and waits for a check", "topic", route.Topic, "err", err)
	}
	return err == nil
}

// endChecks ends the session.
func (p *Pipeline) endChecks(ctx context.Context) (err error) {
	for topic := range p.checks.topics.Range {
		err = errors.Join(err, p.rt.Leave(ctx, p.checks.Session, topic.(string)))
	}
	return err
}
