// Package frames finds the headers of HTTP/2 frames in the bytes of a connection. net/http speaks the protocol, but
// does not tell when settings arrive, when a connection goes away, or which streams are open.
package frames

import (
	"encoding/binary"
	"iter"
)

// Types of frames, from RFC 9113.
const (
	Data     = 0
	Headers  = 1
	Reset    = 3
	Settings = 4
	GoAway   = 7
)

const (
	headerLen     = 9
	flagEndStream = 1
)

// Header is the start of a frame.
type Header struct {
	Type   byte
	Flags  byte
	Stream uint32
}

// EndsStream reports whether the frame is the last that its sender has for the stream.
func (h Header) EndsStream() bool {
	hasEndFlag := h.Type == Data || h.Type == Headers
	return h.Type == Reset || hasEndFlag && h.Flags&flagEndStream != 0
}

// Append appends a frame to dst.
func Append(dst []byte, h Header, payload []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(payload))<<8|uint32(h.Type))
	dst = binary.BigEndian.AppendUint32(append(dst, h.Flags), h.Stream)
	return append(dst, payload...)
}

// A Scanner follows one direction of a connection. The zero value expects the start of a frame.
type Scanner struct {
	header   [headerLen]byte
	filled   int // bytes of header
	payload  int // bytes until the next header
	complete int64
}

// Complete returns the number of frames that have been scanned to their last byte.
func (s *Scanner) Complete() int64 { return s.complete }

// AtEnd reports whether the scanned bytes end with a whole frame.
func (s *Scanner) AtEnd() bool { return s.filled == 0 }

// Scan takes the next bytes, and yields the headers that end in them. A caller that stops early must not scan again.
func (s *Scanner) Scan(b []byte) iter.Seq[Header] {
	return func(yield func(Header) bool) {
		for len(b) > 0 {
			if s.filled < headerLen {
				n := copy(s.header[s.filled:], b)
				b = b[n:]
				s.filled += n
				if s.filled < headerLen {
					return
				}
				s.payload = int(binary.BigEndian.Uint32(s.header[:]) >> 8)
				stream := binary.BigEndian.Uint32(s.header[5:]) &^ (1 << 31) // The top bit is reserved.
				if !yield(Header{Type: s.header[3], Flags: s.header[4], Stream: stream}) {
					return
				}
			}
			n := min(s.payload, len(b))
			b = b[n:]
			s.payload -= n
			if s.payload == 0 {
				s.filled = 0
				s.complete++
			}
		}
	}
}
