package broker

import (
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Locks of queues for order and handovers: LOCK_BATCH_MQ (41), UNLOCK_BATCH_MQ (42). Body read:
// wire.LockBody. onlyThisBroker is ignored, as in Apache unless lockInStrictMode is true.
//
// Answers: 0, to 41 with the queues whose locks the client holds now; 1 malformed body.

func (b *Broker) handleLock(r *remoting.Request) {
	body, err := wire.DecodeLockBody(r.Frame().Body)
	if malformed(r, err) {
		return
	}
	if len(body.Queues) == 0 { // our consumers ask this to see whether the broker is still the master
		r.Reply(wire.RespSuccess, "", nil, (&wire.LockedQueues{}).AppendJSON(nil))
		return
	}
	held := wire.LockedQueues{Queues: b.locks.Lock(body.Group, body.ClientID, body.Queues)}
	b.confirm(r, nil, held.AppendJSON(nil))
}

func (b *Broker) handleUnlock(r *remoting.Request) {
	body, err := wire.DecodeLockBody(r.Frame().Body)
	if malformed(r, err) {
		return
	}
	b.locks.Unlock(body.Group, body.ClientID, body.Queues)
	b.confirm(r, nil, nil)
}
