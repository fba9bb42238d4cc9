package consume

import (
	"crypto/sha256"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A member that dies during a move leaves copies whose originals are not finished, and the next owner moves these again. Both
// copies go to the same queue, some thousand offsets apart, so its reader can leave out the second one.
//
// An operator's reset also makes second copies, and wants them handled. So one is only left out if it was stored before the
// call for the first began. That call then serves the reset, too.

// rememberedCopies is about what members move in a second. They take some megabytes, until the queue has caught up.
const rememberedCopies = 1 << 16

// recentCopies are the last messages that a puller has taken from a queue of an overflow topic.
type recentCopies struct {
	first map[copyID]firstCopy
	order fifo.Queue[copyID]
	end   int64 // the latest queueEnd
}

// A copyID is the same for all copies of one stored message, at one attempt of one group.
type copyID [16]byte

type firstCopy struct {
	offset   int64
	queueEnd int64 // when it was pulled
}

// withoutSecondCopies returns the messages of a new page that need a call.
func (p *puller) withoutSecondCopies(page *cache.Page) *cache.Page {
	if p.Count() == 0 && p.Next() >= p.copies.end { // No later message can be left out for the ones so far.
		p.copies = recentCopies{}
	}
	second := make(map[int64]bool)
	for _, v := range page.Views {
		if p.isSecondCopy(v) {
			second[v.Offset] = true
		}
	}
	if len(second) == 0 {
		return page
	}
	return page.Without(func(offset int64) bool { return second[offset] })
}

// isSecondCopy remembers the message if it is not.
func (p *puller) isSecondCopy(v *rocketmq.MessageView) bool {
	origin := v.Properties.Get(wire.PropOriginMessageID)
	if origin == "" {
		return false
	}
	r := &p.copies
	sum := sha256.Sum256([]byte(strings.Join([]string{v.Properties.Get(wire.PropMovedBy), origin, strconv.Itoa(v.Attempt), v.ID}, " ")))
	id := copyID(sum[:])
	first, known := r.first[id]
	if known && first.offset < v.Offset && (v.Offset < first.queueEnd || p.Waits(first.offset)) {
		return true
	}
	if r.first == nil {
		r.first = make(map[copyID]firstCopy)
	}
	r.first[id] = firstCopy{v.Offset, v.Record.MaxOffset}
	r.end = max(r.end, v.Record.MaxOffset)
	r.order.Push(id)
	if r.order.Len() > rememberedCopies {
		delete(r.first, r.order.Pop())
	}
	return false
}
