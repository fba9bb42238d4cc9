package alloc

import (
	"cmp"
	"crypto/md5" // fixed by the peers' algorithm; nothing is protected with it
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"
	"strconv"
)

// VirtualNodes is the default number of points that a member has on the ring.
const VirtualNodes = 10

type point struct {
	hash   uint32
	member int
}

// Ring says where members and queues are on a hash ring.
type Ring struct {
	appendPoint func(dst []byte, member string, k int64) []byte // the text of a member's point k
	hash        func(text []byte) uint32
	inclusive   bool // a queue belongs to a point with the same hash, not to the next one
}

// JavaRing is that of AllocateMessageQueueConsistentHash.
var JavaRing = Ring{
	func(dst []byte, member string, k int64) []byte {
		return strconv.AppendInt(append(append(dst, member...), '-'), k, 10)
	},
	ringHash, true,
}

// GoClientRing is that of the official Go client.
var GoClientRing = Ring{
	func(dst []byte, member string, k int64) []byte {
		return append(strconv.AppendInt(dst, k, 10), member...)
	},
	crc32.ChecksumIEEE, false,
}

// OnRing places virtual points for each member on a ring, and assigns each queue to the member of the
// next point. A topic that is not empty is hashed instead of that of the queues. If virtual is not
// positive, it is [VirtualNodes]. The queues keep their order.
func OnRing[Q AnyQueue](r Ring, self string, members []string, queues []Q, topic string, virtual int) []Q {
	me := slices.Index(members, self)
	if me < 0 {
		return nil
	}
	if virtual <= 0 {
		virtual = VirtualNodes
	}
	ring := make([]point, 0, len(members)*virtual)
	var key []byte
	for i, m := range members {
		for k := range virtual {
			key = r.appendPoint(key[:0], m, int64(k))
			ring = append(ring, point{r.hash(key), i})
		}
	}
	// Two points on one spot: the one put later replaces the earlier, as in a
	// map; a stable sort keeps them in order of putting, so the last is ours.
	slices.SortStableFunc(ring, func(a, b point) int {
		switch {
		case a.hash < b.hash:
			return -1
		case a.hash > b.hash:
			return 1
		}
		return 0
	})
	var out []Q
	for _, q := range queues {
		named := Queue(q)
		named.Topic = cmp.Or(topic, named.Topic)
		key = AppendText(key[:0], named)
		h := r.hash(key)
		at := sort.Search(len(ring), func(i int) bool { return ring[i].hash > h || r.inclusive && ring[i].hash == h })
		if at == len(ring) {
			at = 0
		}
		for at+1 < len(ring) && ring[at+1].hash == ring[at].hash {
			at++
		}
		if ring[at].member == me {
			out = append(out, q)
		}
	}
	return out
}

// AppendText appends the text of a queue in Java, which is what gets hashed.
func AppendText(dst []byte, q Queue) []byte {
	dst = append(dst, "MessageQueue [topic="...)
	dst = append(dst, q.Topic...)
	dst = append(dst, ", brokerName="...)
	dst = append(dst, q.Broker...)
	dst = append(dst, ", queueId="...)
	dst = strconv.AppendInt(dst, int64(q.ID), 10)
	return append(dst, ']')
}

func ringHash(key []byte) uint32 {
	sum := md5.Sum(key)
	return binary.BigEndian.Uint32(sum[:])
}
