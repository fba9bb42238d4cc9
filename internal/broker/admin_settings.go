package broker

import (
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/registrar"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Changing settings of a running broker: UPDATE_BROKER_CONFIG (25).
//
// Body read: lines of key=value, as in broker.conf, with the keys that [config.ParseChanges] accepts.
//
// Answers: 0 when all settings have changed; 1 if none has: malformed, another key, or the role
// cannot change. It is also 1 if all have changed, but a longer retention cannot be saved. The remark says why.
//
// Unlike Apache: broker.conf is not written, so changes end with the process, except for a longer
// [retention]. Keys that would have no effect are refused.
// brokerRole=SLAVE without brokerId is enough, because mqadmin sends one key
// at a time: the id is then that of the last time when this broker was a slave, or 1.

// current returns the configuration with the changes so far. It is immutable.
func (b *core) current() *config.Config { return b.live.Load() }

func (b *Broker) handleUpdateConfig(r *remoting.Request) {
	if err := b.updateConfig(string(r.Frame().Body)); malformed(r, err) {
		b.log.Warn("configuration not changed", "addr", r.Conn().Remote(), "err", err)
		return
	}
	b.registrar.Wait(b.ctx, registrar.AnnounceTimeout)
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// updateConfig applies lines of broker.conf, or none of them.
func (b *Broker) updateConfig(conf string) error {
	role, live, err := config.ParseChanges(conf)
	if err != nil {
		return err
	}
	for key := range strings.SplitSeq(b.cfg.FixedKeys, ";") {
		key = strings.TrimSpace(key)
		_, isRole := role[key]
		if _, isLive := live[key]; isRole || isLive {
			return fmt.Errorf("%s is in configBlackList; change broker.conf and restart the broker", key)
		}
	}
	ctx, end, err := b.beginChange(b.ctx)
	if err != nil {
		return err
	}
	defer end()
	next, err := b.current().With(live)
	if err == nil && len(role) > 0 {
		err = b.applyRoleKeys(ctx, role) // the only step that can fail for valid values
	}
	if err == nil && len(live) > 0 {
		if _, set := live["brokerPermission"]; set {
			b.registrar.ResetPermission()
		}
		b.reconfigure(next)
		b.log.Warn("settings changed; except for a longer retention, broker.conf must say the same before the next restart", "settings", live)
		if err := b.retention.save(next); err != nil {
			return fmt.Errorf("the settings have changed, but a restart would undo that and may delete messages; put them into broker.conf: %w", err)
		}
	}
	return err
}

// reconfigure makes next the current configuration, and tells the parts that have copies.
func (b *core) reconfigure(next *config.Config) {
	b.live.Store(next)
	b.store.SetRetention(next.Store)
	b.groups.SetAutoCreate(next.AutoCreateGroup)
	b.registrar.SetPermission(next.Permission)
	if !b.follows() { // a follower does this when it is elected
		b.topics.AddBuiltin(builtinTopics(next))
		b.saver.SaveSoon(b.topics)
	}
	b.registrar.RenewSoon()
}
