package broker

import (
	"errors"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Keeping one group from reading one topic: UPDATE_AND_GET_GROUP_FORBIDDEN (353). Fields read:
// those of wire.GroupForbiddenRequest.
//
// Answers: 0 with the state, after a change is saved; 1 malformed, invalid name.
//
// Unlike Apache: the ban also holds for POP and for pulls that bring their own subscription, and
// lifting it leaves the group's other bans alone.

func (b *Broker) handleForbid(r *remoting.Request) {
	var req wire.GroupForbiddenRequest
	if malformed(r, req.DecodeExt(r.Frame())) || malformed(r, errors.Join(wire.ValidateGroup(req.Group), wire.ValidateTopic(req.Topic))) {
		return
	}
	if req.Change {
		b.groups.SetReadable(req.Group, req.Topic, req.Readable)
		b.log.With("group", req.Group, "topic", req.Topic).Info("permission of a consumer group set", "readable", req.Readable)
		if unconfirmed(r, b.saveNow(b.ctx, b.groups)) {
			return
		}
	}
	body := wire.GroupForbidden{Group: req.Group, Topic: req.Topic, Readable: b.groups.Readable(req.Group, req.Topic)}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}
