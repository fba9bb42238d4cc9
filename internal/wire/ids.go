package wire

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"
)

// ErrID is wrapped by every error about a message id that cannot be read.
var ErrID = errors.New("malformed message id")

// appendHex appends b as upper-case hex digits.
func appendHex(dst, b []byte) []byte {
	for ; len(b) >= 4; b = b[4:] {
		dst = binary.BigEndian.AppendUint64(dst, hexDigits(binary.BigEndian.Uint32(b)))
	}
	for _, c := range b {
		dst = append(dst, upperHex[c>>4], upperHex[c&15])
	}
	return dst
}

// hexDigits returns the eight digits of v, one in each byte.
func hexDigits(v uint32) uint64 {
	const each = 0x0101010101010101
	x := uint64(v)
	x = (x | x<<16) & 0x0000FFFF0000FFFF
	x = (x | x<<8) & 0x00FF00FF00FF00FF
	x = (x | x<<4) & 0x0F0F0F0F0F0F0F0F
	letters := (x + 6*each) >> 4 & each // 1 where a digit is above 9
	return x + '0'*each + ('A'-'9'-1)*letters
}

// AppendOffsetMsgID appends the id that a broker gives a message: store host and
// place in the commit log, 32 hex digits, 56 for an IPv6 host.
func AppendOffsetMsgID(dst []byte, host netip.AddrPort, phy int64) []byte {
	var mem [28]byte
	b := appendHost(mem[:0], host)
	b = binary.BigEndian.AppendUint64(b, uint64(phy))
	return appendHex(dst, b)
}

// ParseOffsetMsgID parses an id of a broker. It cannot detect ids of clients, which have the
// same format.
func ParseOffsetMsgID[T string | []byte](id T) (netip.AddrPort, int64, error) {
	var mem [28]byte
	b, err := parseHex(mem[:], id)
	if err != nil {
		return netip.AddrPort{}, 0, err
	}
	host, rest, ok := cutHost(b, len(b) == 28)
	if !ok {
		return netip.AddrPort{}, 0, fmt.Errorf("%w: %q has no port", ErrID, id)
	}
	return host, int64(binary.BigEndian.Uint64(rest)), nil
}

func parseHex[T string | []byte](mem []byte, id T) ([]byte, error) {
	if len(id) != 32 && len(id) != 56 {
		return nil, fmt.Errorf("%w: %q has %d characters, not 32 or 56", ErrID, clip([]byte(id)), len(id))
	}
	n, err := hex.Decode(mem, []byte(id))
	if err != nil {
		return nil, fmt.Errorf("%w: %q: %w", ErrID, id, err)
	}
	return mem[:n], nil
}

// IDSource makes the ids that a client gives its messages:
//
//	IP address 4|16, process id 2, loader 4, ms since the month began 4, counter 2
//
// as 32 hex digits (56 with IPv6). A source never repeats an id within a month: time and
// counter form one number that only grows, even if the clock is set back or there are more than
// 65,536 ids in a millisecond. The time in the id is then ahead of the clock. IDSource is safe
// for concurrent use and does not allocate.
type IDSource struct {
	head  [22]byte
	size  int           // of the head
	last  atomic.Uint64 // ms since 1970 << 16 | counter
	month atomic.Pointer[month]
}

type month struct {
	begin, end int64 // ms since 1970
	zone       *time.Location
}

// NewIDSource returns a source for a process. It uses the low 16 bits of pid. loader is any
// number that differs between the sources of a process, such as a random one. Java uses the hash
// of the class loader.
func NewIDSource(ip netip.Addr, pid int, loader int32) *IDSource {
	s := &IDSource{}
	b := appendHost(s.head[:0], netip.AddrPortFrom(ip, 0))
	b = b[:len(b)-4]
	b = binary.BigEndian.AppendUint16(b, uint16(pid))
	b = binary.BigEndian.AppendUint32(b, uint32(loader))
	s.size = len(b)
	return s
}

// Append appends the next id. The month is that of now's zone.
func (s *IDSource) Append(dst []byte, now time.Time) []byte {
	at := s.next(uint64(now.UnixMilli()) << 16)
	ms := int64(at >> 16)
	m := s.monthOf(ms, now)
	var mem [28]byte
	b := append(mem[:0], s.head[:s.size]...)
	b = binary.BigEndian.AppendUint32(b, uint32(ms-m.begin))
	b = binary.BigEndian.AppendUint16(b, uint16(at))
	return appendHex(dst, b)
}

// next returns a number that is larger than all previous ones, and at least from.
func (s *IDSource) next(from uint64) uint64 {
	for {
		last := s.last.Load()
		at := max(from, last+1)
		if s.last.CompareAndSwap(last, at) {
			return at
		}
	}
}

func (s *IDSource) monthOf(ms int64, now time.Time) *month {
	m := s.month.Load()
	if m != nil && ms >= m.begin && ms < m.end && m.zone == now.Location() {
		return m
	}
	t := time.UnixMilli(ms).In(now.Location())
	m = &month{begin: monthStart(t, 0).UnixMilli(), end: monthStart(t, 1).UnixMilli(), zone: now.Location()}
	s.month.Store(m)
	return m
}

func monthStart(t time.Time, more int) time.Time {
	return time.Date(t.Year(), t.Month()+time.Month(more), 1, 0, 0, 0, 0, t.Location())
}
