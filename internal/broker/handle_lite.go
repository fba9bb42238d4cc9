package broker

import (
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// checkLite notes the lite topic of a message for a parent. It refuses what Apache's broker would store, and then
// deliver early, to other followers, or not at all.
//
// Names are checked as by Apache's proxy.
func (op *sendOp) checkLite(name []byte, held bool) bool {
	if op.lite = ""; len(name) == 0 || !op.topic.Lite || !op.b.cfg.IndexesLiteTopics() {
		return true
	}
	if held || op.batch {
		return op.fail(wire.RespMessageIllegal, "a message of a lite topic cannot be transactional, delayed or in a batch")
	}
	op.lite = string(name)
	if err := wire.ValidateLiteTopic(op.lite); err != nil {
		return op.fail(wire.RespMessageIllegal, err.Error())
	}
	return true
}

// pullLite answers a pull with the field liteTopic. It neither waits nor filters, and moves no group.
//
// The request names the parent; a light queue cannot be pulled by its own name.
func (b *Broker) pullLite(r *remoting.Request, req *wire.PullRequest) {
	parent, name := string(req.Topic), string(req.LiteTopic)
	if t := b.topics.Get(req.Topic); t == nil || !t.Lite {
		r.Reply(wire.RespInvalidParameter, "message type not match: topic "+parent+" has no lite topics", nil, nil)
		return
	}
	has := b.pop.Lites().Range(parent, name)
	body, offsets := b.pop.Lites().Read(nil, parent, name, req.Offset, int(min(req.MaxMsgs, store.PageCount)), store.PageBytes)
	h := &wire.PullResponse{NextOffset: min(req.Offset, has.End), MinOffset: has.First, MaxOffset: has.End}
	if len(offsets) == 0 {
		r.Reply(wire.RespPullNotFound, "", h, nil)
		return
	}
	h.NextOffset = offsets[len(offsets)-1] + 1
	r.Reply(wire.RespSuccess, store.Found.String(), h, body)
}
