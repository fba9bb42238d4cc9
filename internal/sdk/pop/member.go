package pop

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

var (
	_ client.Consumer   = (*Consumer)(nil)
	_ groupcheck.Popper = (*Consumer)(nil)
)

// stackLimit bounds the goroutine dump that a broker can ask for.
const stackLimit = 1 << 20

// Group implements [client.Consumer].
func (c *Consumer) Group() string { return c.group }

// HeartbeatData implements [client.Consumer].
func (c *Consumer) HeartbeatData() wire.ConsumerData {
	d := wire.ConsumerData{Group: c.group, ConsumeType: wire.ConsumePop, Model: wire.Clustering, From: wire.FromLastOffset}
	if c.cfg.FromEarliest {
		d.From = wire.FromFirstOffset
	}
	for _, t := range c.topics {
		d.Subscriptions = append(d.Subscriptions, t.subscription())
	}
	return d
}

// Topics implements [client.Consumer].
func (c *Consumer) Topics() []string {
	var names []string
	for _, t := range c.topics {
		names = append(names, t.wireName)
	}
	return names
}

// PopSettings implements [groupcheck.Popper].
func (c *Consumer) PopSettings() (ordered bool, attempts int) {
	attempts = c.cfg.MaxAttempts
	for _, at := range c.brokersOf(c.topics[0]) {
		attempts = cmp.Or(attempts, c.brokers.limits.Known(at.broker))
	}
	return false, cmp.Or(attempts, client.DefaultAttempts)
}

// IDsChanged implements [client.Consumer]. Nothing is shared out here.
func (c *Consumer) IDsChanged() {
	c.groupCheck.GroupChanged()
	if c.opened.Load() { // When the next message comes, the broker may have restarted and list nobody.
		c.watches.Go(func(ctx context.Context) { _, _ = c.uncovered(ctx) })
	}
}

// ResetOffsets implements [client.Consumer]. The offsets are the broker's alone.
func (c *Consumer) ResetOffsets(context.Context, string, map[wire.MessageQueue]int64) {}

// Offsets implements [client.Consumer].
func (c *Consumer) Offsets(string) map[wire.MessageQueue]int64 { return nil }

// RunningInfo implements [client.Consumer].
func (c *Consumer) RunningInfo(_ context.Context, jstack bool) ([]byte, error) {
	c.groupCheck.Asked()
	info := wire.RunningInfo{
		Properties: map[string]string{
			wire.InfoOrderly: "false", wire.InfoType: wire.ConsumePop, wire.InfoVersion: "V5_3_3",
			wire.InfoStart: strconv.FormatInt(c.topics[0].version, 10), // without it mqadmin's consumerStatus fails
		},
		Subscriptions: c.HeartbeatData().Subscriptions,
		Status:        make(map[string]wire.ConsumeStatus),
	}
	for _, t := range c.topics {
		info.Status[t.wireName] = wire.ConsumeStatus{}
	}
	if jstack {
		info.Stack = string(run.Stacks(stackLimit))
	}
	return info.AppendJSON(nil), nil
}

// ConsumeDirectly implements [client.Consumer]. There is no handler to call.
func (c *Consumer) ConsumeDirectly(context.Context, string, []byte) ([]byte, error) {
	return nil, errors.New("a consumer that receives by itself has no handler for a message")
}
