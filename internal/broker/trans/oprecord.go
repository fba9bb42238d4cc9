package trans

import (
	"bytes"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// opTag is the only tag of op records: their half messages are decided.
const opTag = "d"

// opBody appends the body of an op record: a single half offset in the form of 4.9,
// which all versions read, several in that of 5.x.
//
// A broker of 4.9 cannot read several, and checks their transactions once more. transactionOpBatchInterval is 0 by
// default, not 3 s as in 5.x, so each is written singly.
func opBody(dst []byte, halves []int64) []byte {
	for _, n := range halves {
		dst = strconv.AppendInt(dst, n, 10)
		if len(halves) > 1 {
			dst = append(dst, ',')
		}
	}
	return dst
}

// eachOp calls f for each half offset of an op record, of either form. It skips
// anything that is not a number.
func eachOp(body []byte, f func(half int64)) {
	for len(body) > 0 {
		var one []byte
		one, body, _ = bytes.Cut(body, []byte{','})
		if n, ok := wire.ParseInt(bytes.TrimSpace(one)); ok && n >= 0 {
			f(n)
		}
	}
}

// opMessage returns an op record, with the two properties of Apache's.
func (s *Service) opMessage(body []byte) store.Message {
	p := wire.AppendProperty(nil, wire.PropWait, "true")
	p = wire.AppendProperty(p, wire.PropTags, opTag)
	return store.Message{
		Topic: []byte(wire.TopicOpHalf), BornTime: s.cfg.Clock.Now().UnixMilli(), BornHost: s.cfg.Host, Body: body, Properties: p,
	}
}
