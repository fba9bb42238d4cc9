package primitive

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// Bits of MessageExt.SysFlag, and the bytes of an offset id with an IPv4 address.
const (
	FlagCompressed  = 1 << 0
	FlagBornHostV6  = 1 << 4
	FlagStoreHostV6 = 1 << 5
	MsgIdLength     = 16
)

var be = binary.BigEndian

// MessageID is the content of an offset id.
type MessageID struct {
	Addr   string
	Port   int
	Offset int64 // in the commit log
}

// CreateMessageId returns the offset id for a broker's address and an offset in its commit log.
func CreateMessageId(addr []byte, port int32, offset int64) string {
	return fmt.Sprintf("%X%08X%016X", addr, uint32(port), uint64(offset))
}

// UnmarshalMsgID reads an offset id.
func UnmarshalMsgID(id []byte) (*MessageID, error) {
	b, err := hex.AppendDecode(nil, id)
	n := max(len(b)-12, 0)
	addr, ok := netip.AddrFromSlice(b[:n])
	if err != nil || !ok {
		return nil, fmt.Errorf("%q is no offset id", id)
	}
	return &MessageID{addr.String(), int(be.Uint32(b[n:])), int64(be.Uint64(b[n+4:]))}, nil
}

var (
	idCount  atomic.Uint32
	idPrefix = sync.OnceValue(func() (prefix [16]byte) {
		_, _ = rand.Read(prefix[:])
		return prefix
	})
)

// CreateUniqID returns a new message id. As in Java's, its end has the time within the month, by which tools find the message.
func CreateUniqID() string {
	now, id := time.Now(), idPrefix()
	year, month, _ := now.Date()
	be.PutUint32(id[10:], uint32(now.Sub(time.Date(year, month, 1, 0, 0, 0, 0, time.Local)).Milliseconds()))
	be.PutUint16(id[14:], uint16(idCount.Add(1)))
	var text [2 * len(id)]byte
	for i, b := range id {
		text[2*i], text[2*i+1] = "0123456789ABCDEF"[b>>4], "0123456789ABCDEF"[b&15]
	}
	return string(text[:])
}

// Pid returns the low bits of the process id.
func Pid() int16 { return int16(os.Getpid()) }

// Marshal returns the message as a batch contains it.
func (m *Message) Marshal() []byte {
	properties := m.MarshallProperties()
	return pack(int32(22+len(m.Body)+len(properties)), int64(0), m.Flag, int32(len(m.Body)), m.Body, int16(len(properties)), []byte(properties))
}

func pack(fields ...any) (b []byte) {
	for _, f := range fields {
		b, _ = binary.Append(b, be, f) // all have a fixed size
	}
	return b
}

// record returns the message as a broker stores it, but not compressed.
func (m *MessageExt) record() []byte {
	flag := m.SysFlag &^ (FlagCompressed | FlagBornHostV6 | FlagStoreHostV6)
	host := func(text string, v6 int32) []byte {
		a, _ := netip.ParseAddrPort(text)
		ip := cmp.Or(a.Addr(), netip.IPv4Unspecified())
		if ip.Is6() {
			flag |= v6
		}
		return be.AppendUint32(ip.AsSlice(), uint32(a.Port()))
	}
	born, store, properties := host(m.BornHost, FlagBornHostV6), host(m.StoreHost, FlagStoreHostV6), m.MarshallProperties()
	b := pack(int32(0), uint32(0xdaa320a7), m.BodyCRC, int32(cmp.Or(m.Queue, new(MessageQueue)).QueueId), m.Flag, m.QueueOffset, m.CommitLogOffset, flag,
		m.BornTimestamp, born, m.StoreTimestamp, store, m.ReconsumeTimes, m.PreparedTransactionOffset,
		int32(len(m.Body)), m.Body, uint8(len(m.Topic)), []byte(m.Topic), uint16(len(properties)), []byte(properties))
	be.PutUint32(b, uint32(len(b)))
	return b
}

// DecodeMessage reads stored records, such as those of [PullResult.GetBody]. At a damaged one it logs an
// error, and returns those before it.
func DecodeMessage(data []byte) []*MessageExt {
	msgs := []*MessageExt{}
	for r := (&reader{rest: data}); len(r.rest) > 0; {
		m := r.message()
		if r.err != nil {
			rlog.Error("a stored message is damaged", map[string]any{"decoded": len(msgs), rlog.LogKeyUnderlayError: r.err})
			break
		}
		msgs = append(msgs, m)
	}
	return msgs
}

// reader returns zeros after an error.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) bytes(n int64) (b []byte) {
	if n < 0 || n > int64(len(r.rest)) {
		r.rest, r.err = nil, io.ErrUnexpectedEOF
		return nil
	}
	b, r.rest = r.rest[:n:n], r.rest[n:]
	return b
}

func (r *reader) number(size int64) (n int64) {
	for _, b := range r.bytes(size) {
		n = n<<8 | int64(b)
	}
	return n
}

func (r *reader) int32() int32 { return int32(r.number(4)) }

func (r *reader) host(v6 bool) netip.AddrPort {
	size := int64(4)
	if v6 {
		size = 16
	}
	ip, _ := netip.AddrFromSlice(r.bytes(size))
	return netip.AddrPortFrom(ip, uint16(r.int32()))
}

// maxInflated is more than any broker takes from a producer of this module.
const maxInflated = 64 << 20

func (r *reader) message() *MessageExt {
	m := &MessageExt{StoreSize: r.int32()}
	r.int32() // the magic number
	m.BodyCRC, m.Queue, m.Flag = r.int32(), &MessageQueue{QueueId: int(r.int32())}, r.int32()
	m.QueueOffset, m.CommitLogOffset, m.SysFlag, m.BornTimestamp = r.number(8), r.number(8), r.int32(), r.number(8)
	m.BornHost, m.StoreTimestamp = r.host(m.SysFlag&FlagBornHostV6 != 0).String(), r.number(8)
	store := r.host(m.SysFlag&FlagStoreHostV6 != 0)
	m.StoreHost, m.ReconsumeTimes, m.PreparedTransactionOffset = store.String(), r.int32(), r.number(8)
	m.Body, m.Topic = r.bytes(r.number(4)), string(r.bytes(r.number(1)))
	m.UnmarshalProperties(r.bytes(r.number(2)))
	m.OffsetMsgId = CreateMessageId(store.Addr().AsSlice(), int32(store.Port()), m.CommitLogOffset)
	m.MsgId = cmp.Or(m.GetProperty(PropertyUniqueClientMessageIdKeyIndex), m.OffsetMsgId)
	if m.SysFlag&FlagCompressed != 0 && r.err == nil {
		var z io.Reader
		if z, r.err = zlib.NewReader(bytes.NewReader(m.Body)); r.err == nil {
			m.Body, r.err = io.ReadAll(io.LimitReader(z, maxInflated+1))
		}
		if len(m.Body) > maxInflated {
			r.err = fmt.Errorf("the body has more than %d bytes", maxInflated)
		}
	}
	return m
}
