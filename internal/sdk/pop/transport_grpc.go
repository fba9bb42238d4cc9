package pop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// grpcTransport is the [transport] and [poller] at a proxy. It is a member of its group by a session at each proxy,
// which the sources of a consumer share.
type grpcTransport struct {
	c                   *receiver
	session             client.Session
	hasRemoting         bool // at the same port
	warnedOfParent      atomic.Bool
	watchingDeadLetters sync.Once
}

// join returns the link to a proxy that knows the target's subscription.
func (t *grpcTransport) join(ctx context.Context, x *target, addr string, sub wire.Subscription) (client.Link, client.GroupSettings, error) {
	link, err := t.c.cfg.Runtime.Link(ctx, addr)
	if err != nil {
		return nil, client.GroupSettings{}, err
	}
	group, err := link.Join(ctx, t.session, sub)
	if err == nil {
		t.c.brokers.limits.Set(x.broker, group.Attempts)
	}
	return link, group, err
}

func (t *grpcTransport) start(ctx context.Context, at broker) error {
	c := t.c
	_, group, err := t.join(ctx, at.target, at.addr, at.topic.subscription())
	switch {
	case err != nil:
		return err
	case t.session.Kind == client.LiteSession:
		return c.checkOrderedLimit(group) // The group gets its offsets when names are added.
	case c.ordered && !group.FIFO:
		return c.notFIFO()
	case c.ordered:
		if err := c.checkOrderedLimit(group); err != nil {
			return err
		}
	case group.FIFO && t.session.Kind == client.PushSession:
		c.log.Warn("the group is a FIFO group, but this member keeps no order; use consumer.Ordered or InOrder")
	case group.Attempts > 0 && c.cfg.MaxAttempts > group.Attempts:
		c.log.Warn("the proxy makes dead letters before WithMaxAttempts is reached; raise the group's retryMaxTimes", "attempts", group.Attempts)
	}
	if wire.IsDLQTopic(at.topic.wireName) && group.Attempts <= client.DefaultAttempts {
		t.watchingDeadLetters.Do(func() { c.watches.Go(t.watchMovedDeadLetters) })
	}
	if c.traits.ReportsOffsets {
		err = c.commitStart(ctx, at)
		if err == nil && !group.FIFO { // ordered POPs ignore pulls
			err = c.takeOverFromPulls(ctx, at, false)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	at.fifo = group.FIFO
	at.needsPolls = !c.traits.ReportsOffsets
	return err
}

// commitStart gives the group its offsets at a proxy that has both protocols, by the rules of start.go. A poll
// would begin at the end of all but young queues.
func (c *receiver) commitStart(ctx context.Context, at broker) error {
	var missing []int32
	var err error
	if c.cfg.FromEarliest {
		missing, err = c.startAtEarliest(ctx, at)
		if err == nil && len(missing) > 0 {
			_, err = at.topic.start.Age(ctx) // The commits would make the group look older.
		}
	} else {
		missing, err = c.startAtLatest(ctx, at, false)
	}
	if err != nil {
		return err
	}
	return eachQueue(ctx, missing, func(ctx context.Context, id int32) error {
		return c.commitFirst(ctx, at, id, 0) // a POP corrects an offset that is too low
	})
}

func (c *receiver) notFIFO() error {
	return fmt.Errorf("%w: over gRPC the group decides about order, and %[2]q is new or not a FIFO group; set its consumeMessageOrderly "+
		"(rmq group create %[2]s --ordered), which the proxy may take a minute and a second start to notice, or %s",
		rocketmq.ErrUnsupported, c.cfg.Group, client.UseRemoting)
}

// leastOrderedRetries is the lowest limit of a group that restarts of its members are not expected to reach.
const leastOrderedRetries = 1000

// checkOrderedLimit refuses a group whose limit would let the proxy give up on a message that its member means to retry for ever.
func (c *receiver) checkOrderedLimit(group client.GroupSettings) error {
	if c.cfg.MaxAttempts > 0 || group.Attempts == 0 || group.Attempts > leastOrderedRetries {
		return nil
	}
	return fmt.Errorf("%w: over gRPC each restart uses up an attempt, and after %[2]d the proxy would make a dead letter and let its key go on; "+
		"raise the limit of the group (rmq group update %[3]s --max-retries %[4]d), which the proxy may take a minute to notice, "+
		"or accept dead letters with consumer.WithMaxAttempts", rocketmq.ErrUnsupported, group.Attempts, c.cfg.Group, wire.UnlimitedRetries)
}

// movedDeadLettersEvery is how often a reader of dead letters checks whether the proxy has passed over some.
const movedDeadLettersEvery = 10 * time.Second

// watchMovedDeadLetters warns when a group that reads dead letters has some of its own. Its members make none of those
// that they read, so Apache's proxy has done that, unless they are from another topic of the group.
func (t *grpcTransport) watchMovedDeadLetters(ctx context.Context) {
	c := t.c
	for {
		if _, err := c.cfg.Runtime.Route(ctx, wire.DLQTopic(c.group)); err == nil {
			c.log.Warn("this reader of dead letters has some of its own; the proxy moves a letter there unseen if it has used up the attempts of this group, so "+
				"give this group more: rmq group update "+c.cfg.Group+" --max-retries 1000", "moved_to", wire.DLQTopic(c.cfg.Group))
			return
		}
		if !clock.Sleep(ctx, clock.Real(), movedDeadLettersEvery) {
			return
		}
	}
}

func (t *grpcTransport) groupAttempts(_ context.Context, x *target) int {
	return t.c.brokers.limits.Known(x.broker)
}

func (t *grpcTransport) poll(ctx context.Context, x *target, addr string, p client.Poll) ([]*Delivery, error) {
	c := t.c
	link, _, err := t.join(ctx, x, addr, p.Subscription)
	if err != nil {
		return nil, err
	}
	if err := c.checkFilter(ctx, x.topic); err != nil {
		return nil, err
	}
	sent := time.Now()
	all, err := link.Receive(ctx, t.session, p)
	willRepeat := err != nil && p.Attempt != "" && c.pollsAllowed.Err() == nil // the repetition brings the whole page
	if len(all) == 0 || willRepeat {
		return nil, err
	}
	got := c.decodeReceived(x, all, sent, p.Invisible)
	got[0].response.proxy = addr
	if c.ordered && got[0].handle.ReviveQueue != wire.PopOrderQueue { // the group has changed, or the proxy did not know it before
		c.giveBackAll(ctx, got)
		return nil, c.notFIFO()
	}
	if !c.cfg.Lite && slices.ContainsFunc(got, (*Delivery).mayOpenLiteTopic) && !t.warnedOfParent.Swap(true) {
		c.log.Warn("an ordinary group reads lite topics over gRPC; if a message uses up its attempts, the proxy of 5.5.0 makes it a dead letter "+
			"again and again, and its lite topic can lose messages; read the parent over remoting", "topic", x.topic.name)
	}
	return got, err
}

// decodeReceived is [receiver.decode] for the answer to a poll, which has messages.
func (c *receiver) decodeReceived(x *target, all []client.Received, sent time.Time, invisible time.Duration) []*Delivery {
	d, size := c.newDecoder(x, len(all)), 0
	if d.arrived = all[0].Arrived; d.arrived.Sub(sent) > underWay { // the poll has waited
		sent = d.arrived.Add(-underWay)
	}
	d.sent, d.invisible = sent, invisible
	for i := range all {
		r := &all[i].Record
		d.receipt, size = &all[i].Receipt, size+int(r.Size)
		if !view.Unpacked(r.SysFlag) || d.addAll(wire.AppendRecord(nil, r)) != nil { // a damaged batch stays as it is
			d.addRecord(r)
		}
	}
	return d.finish(size)
}

func (t *grpcTransport) ack(ctx context.Context, all []*Delivery) []error {
	receipts := make([]client.Receipt, len(all))
	for i, d := range all {
		receipts[i] = d.receipt()
	}
	first := firstToExpire(all)
	var errs []error
	err := first.atMaster(ctx, func() error {
		errs = nil
		link, err := first.link(ctx)
		if err != nil {
			return err
		}
		errs = link.Ack(ctx, t.session, first.topic.wireName, receipts)
		return errs[0] // a second acknowledgement does no harm
	})
	if errs == nil {
		errs = slices.Repeat([]error{err}, len(all))
	}
	for i, d := range all {
		errs[i] = d.explain(errs[i])
	}
	return errs
}

func (t *grpcTransport) changeInvisible(ctx context.Context, d *Delivery, req wire.AckRequest) (client.Receipt, error) {
	link, err := d.link(ctx)
	if err != nil {
		return client.Receipt{}, err
	}
	r, err := link.Hide(ctx, t.session, d.topic.wireName, d.receipt(), millis(req.InvisibleMillis), req.Suspend)
	if !r.Transparent { // no collision can be seen
		r.Pop = d.handle
		r.Pop.ReviveQueue = wire.PopOrderQueue
	}
	return r, d.explain(err)
}

var errPackedDead = client.NotOverGRPC("a dead letter of a message in a packed batch", "")

func (t *grpcTransport) deadLetter(ctx context.Context, d *Delivery) error {
	if d.item != nil {
		return errPackedDead
	}
	if t.hasRemoting && d.dropsSendBack(ctx) { // The proxy would ask the broker, and acknowledge the message.
		return d.sendDeadLetter(ctx)
	}
	if opensLiteTopic := d.mayOpenLiteTopic(); opensLiteTopic || len(d.Body) == 0 { // see view.BrokerCanCopy
		err := d.copyToDeadLetters(ctx)
		if d.c.cfg.Lite || !errors.Is(err, rocketmq.ErrTopicNotFound) && !errors.Is(err, rocketmq.ErrNoPermission) {
			return err
		}
		// Even if the broker refuses the proxy's request, it creates the topic for the next copy.
		if opensLiteTopic {
			d.c.log.Warn("the proxy makes a dead letter; if it is the first message of its lite topic, Apache 5.5.0 loses the next one there", "message", d.MessageView, "err", err)
		}
	}
	done, err := d.acquire(ctx)
	if done || err != nil {
		return err
	}
	defer func() { d.release(err == nil) }()
	if err = d.checkDeadline(); err != nil {
		return err
	}
	link, err := d.link(ctx)
	if err == nil {
		err = d.explain(link.DeadLetter(ctx, t.session, d.topic.wireName, d.receipt(), d.Attempt))
	}
	return err
}

// mayOpenLiteTopic reports whether the message may be the first of a lite topic. Over gRPC, ordinary groups are not told its offset there.
func (d *Delivery) mayOpenLiteTopic() bool {
	if d.c.cfg.Lite {
		return d.Offset == 0
	}
	return d.LiteTopic != "" && d.Properties.Get(wire.PropInnerMultiDispatch) != ""
}

// copyToDeadLetters is [Delivery.DeadLetter] without the broker's help.
func (d *Delivery) copyToDeadLetters(ctx context.Context) error {
	if err := d.checkDeadline(); err != nil {
		return err
	}
	addr, err := d.c.master(d.topic, d.Queue.Broker)
	if err == nil {
		_, err = d.c.cfg.Runtime.Call(ctx, d.c.cfg.Runtime.LinkAddr(addr), d.copy(d.Attempt).DirectDeadLetter())
	}
	if err != nil {
		return fmt.Errorf("over gRPC this dead letter needs the topic %s, and the right to send to it: %w", wire.DLQTopic(d.c.group), err)
	}
	return d.Ack(ctx)
}

// close removes the topics from the session.
func (t *grpcTransport) close(ctx context.Context) (err error) {
	for _, topic := range t.c.topics {
		err = errors.Join(err, t.c.cfg.Runtime.Leave(ctx, t.session, topic.wireName))
	}
	pollsTookTheTime := len(t.c.targetsWhere(func(x *target) bool { return x.abandoned })) > 0
	if pollsTookTheTime && errors.Is(err, rocketmq.ErrTimeout) {
		return nil // the proxy forgets a silent session
	}
	return err
}

// link returns the link to the proxy of a message.
func (d *Delivery) link(ctx context.Context) (client.Link, error) {
	addr, err := d.c.master(d.topic, d.Queue.Broker)
	if err != nil { // the proxy may know more
		addr = d.response.proxy
	}
	return d.c.cfg.Runtime.Link(ctx, addr)
}

func (d *Delivery) receipt() client.Receipt {
	return client.Receipt{MessageID: d.ID, Handle: d.proxyHandle, LiteTopic: d.liteTopic()}
}
