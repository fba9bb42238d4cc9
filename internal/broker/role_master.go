package broker

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/journal"
	"github.com/gorocketmq/rocketmq/internal/broker/pop"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/trans"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// master has the services that a broker runs only as the master of its group. They can be
// stopped and started again whenever the role changes. What they have not finished is in
// the store and in the tables, and they continue from there, as after a restart.
type master struct {
	*core
	delays        *delay.Levels
	timers        *delay.Timers
	timerProgress *persist.Job // saves how far the timers have come
	pop           *pop.Service
	trans         *trans.Service
	requests      *run.Gate // those that need the services; closed while they are stopped
}

// newMaster returns services that are stopped.
func newMaster(c *core) (*master, error) {
	timers, err := delay.OpenTimers(c.delayConfig(c.putTimed), c.timerConfig(), c.timed)
	if err != nil {
		return nil, err
	}
	delays := delay.NewLevels(c.delayConfig(c.putDelayed), c.cfg.Store.DelayLevels, c.levels)
	m := &master{
		core: c, delays: delays, timers: timers,
		pop: newPop(c), trans: newTrans(c, delays, timers), requests: run.NewGate(),
	}
	m.requests.Shut()
	m.timerProgress = c.saver.Add(c.cfg.TimerFlushEvery, func() error { return m.timers.Save() }) // tests replace the timers
	return m, nil
}

// start starts the services, and then accepts requests that need them. It does nothing if
// they are running. ctx limits how long it may take to read the undecided transactions.
func (m *master) start(ctx context.Context) error {
	if m.requests.IsOpen() {
		return nil
	}
	if m.node == nil {
		if err := journal.Discard(m.store); err != nil {
			return err
		}
	}
	m.offsets.SetSlave(false)
	m.limitProgress()
	if err := m.trans.Start(ctx); err != nil {
		return err
	}
	m.pop.Start()
	m.delays.Start()
	m.timers.Start()
	m.requests.Open()
	return nil
}

// stop refuses requests that need the services, waits for those under way, and stops the
// services. It does nothing if they are stopped. With settle, POPs that wait are answered,
// and transactions that are being decided are finished. Otherwise everything is left as if
// the process had died.
func (m *master) stop(settle bool) {
	if !m.requests.IsOpen() {
		return
	}
	if settle {
		m.pop.Drain()
	}
	m.requests.Shut()
	_ = m.requests.Wait(context.Background())
	m.delays.Stop()
	m.timers.Stop()
	m.pop.Stop()
	m.trans.Stop(settle)
}

// arrived is called for records of one queue that can now be read.
func (m *master) arrived(as []store.Arrival) {
	m.polls.Arrived(as...)
	m.pop.Arrived(as...)
	switch a := &as[0]; string(a.Topic) {
	case wire.TopicSchedule:
		m.delays.Arrived(a.QueueID)
	case wire.TopicHalf:
		m.trans.Arrived()
	case wire.TopicTimer:
		m.timers.Arrived()
		if m.requests.IsOpen() {
			for i := range as {
				m.countTimer(as[i].Properties)
			}
		}
	}
}

// asMaster wraps a handler that needs the services, or that changes what slaves copy from
// the master. Unless the broker is the master, it refuses requests.
func (m *master) asMaster(h remoting.Handler) remoting.Handler {
	return func(r *remoting.Request) {
		if !m.requests.Enter() {
			r.Reply(wire.RespServiceNotAvailable, m.notMaster(), nil, nil)
			return
		}
		defer m.requests.Leave()
		if second := m.roleState.Conflict(); second != nil {
			r.Reply(wire.RespServiceNotAvailable, second.Error(), nil, nil)
			return
		}
		h(r)
	}
}

// notMaster says why requests are refused, and where to send them.
func (m *master) notMaster() string {
	text := "broker " + m.cfg.Name + "[" + m.addr + "] is not the master at present"
	if m.node != nil {
		if v, _ := m.node.View(); v.Problem != "" {
			return text + "; " + v.Problem
		}
	}
	if m.roleState.Role() == config.Slave {
		if addr, _, _ := m.roleState.MasterAddrs(); addr != "" && addr != m.addr {
			text += "; the master is " + addr
		}
	}
	return text
}
