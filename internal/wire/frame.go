package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
)

// A frame is
//
//	total length  int32  bytes after this field
//	mark          int32  encoding << 24 | header length
//	header        header length bytes, JSON or binary
//	body          the rest

// DefaultMaxFrame is the largest frame that Apache's programs accept by default, including
// the length field.
const DefaultMaxFrame = 16 << 20

// FrameHead is the number of bytes that [FrameSize] needs.
const FrameHead = 8

// Encoding is the form of a frame's header.
type Encoding uint8

// The encodings of the protocol, as SerializeType numbers them.
const (
	JSON   Encoding = 0
	Binary Encoding = 1
)

// Flag bits of a header.
const (
	FlagResponse int32 = 1
	FlagOneway   int32 = 2
)

// Language is the sender's programming language, as LanguageCode numbers it.
type Language uint8

// The languages that matter here.
const (
	LanguageJava  Language = 0
	LanguageCPP   Language = 1
	LanguageOther Language = 7
	LanguageGo    Language = 9
)

// Version479 is the version that this module sends: MQVersion V5_3_3.
const Version479 int32 = 479

// ErrFrame is wrapped by every error about a malformed frame.
var ErrFrame = errors.New("malformed frame")

// FrameSize returns the size of the frame that begins with head, including the length field.
// It returns an error if the frame exceeds limit or its lengths are inconsistent. head must
// have [FrameHead] bytes. If limit is not positive, it is [DefaultMaxFrame].
func FrameSize(head []byte, limit int) (int, error) {
	if limit <= 0 {
		limit = DefaultMaxFrame
	}
	n := int64(int32(binary.BigEndian.Uint32(head)))
	h := int64(binary.BigEndian.Uint32(head[4:]) & 0xFFFFFF)
	switch {
	case n < 4:
		return 0, fmt.Errorf("%w: length %d is less than the 4 bytes every frame has (is the peer speaking another protocol?)", ErrFrame, n)
	case n+4 > int64(limit):
		return 0, fmt.Errorf("%w: %d bytes exceed the limit of %d (a wrong protocol or a larger limit on the peer?)", ErrFrame, n+4, limit)
	case h > n-4:
		return 0, fmt.Errorf("%w: header of %d bytes in a frame of %d", ErrFrame, h, n+4)
	case head[4] > byte(Binary):
		return 0, fmt.Errorf("%w: unknown header encoding %d", ErrFrame, head[4])
	}
	return int(n) + 4, nil
}

// maxFields limits the extension fields of a header, because a decoded field can be eight times as
// large as an encoded one. Real headers have a few dozen at most.
const maxFields = 256

// usualFields is how many extension fields a reused Frame decodes without allocating.
const usualFields = 24

// Field is one extension field of a header.
type Field struct{ Key, Value []byte }

// Frame is a decoded frame. Its slices point into the bytes given to [Frame.Decode]. The zero
// value is ready to use, and a Frame can be reused. It must not be copied; use [Frame.Clone].
type Frame struct {
	Code     int32
	Version  int32
	Opaque   int32 // matches a response to its request
	Flag     int32
	Language Language
	Encoding Encoding
	Remark   []byte // error text of a response
	Body     []byte

	fields []Field // Decode reuses its memory
	owned  bool    // see DecodeOwned
}

// IsResponse reports whether the frame is a response. Check this before using Opaque: both
// sides of a connection number their requests independently.
func (f *Frame) IsResponse() bool { return f.Flag&FlagResponse != 0 }

// IsOneway reports whether a request must not get a response, not even an error.
func (f *Frame) IsOneway() bool { return f.Flag&FlagOneway != 0 }

// NumFields returns the number of extension fields.
func (f *Frame) NumFields() int { return len(f.fields) }

// Field returns the i-th extension field in order of arrival.
func (f *Frame) Field(i int) Field { return f.fields[i] }

// Lookup returns the value of an extension field and whether it exists. If a name occurs
// several times, the last one counts. The bytes are only valid as long as the frame.
func (f *Frame) Lookup(key string) ([]byte, bool) {
	for _, v := range slices.Backward(f.fields) {
		if string(v.Key) == key {
			return v.Value, true
		}
	}
	return nil, false
}

// Text returns the field as a string, "" if absent.
func (f *Frame) Text(key string) string {
	v, _ := f.Lookup(key)
	return string(v)
}

// Int64 returns the field as a number. Absent and empty fields are 0 without an
// error: Java omits nulls, and its binary form cannot tell empty from null.
func (f *Frame) Int64(key string) (int64, error) {
	v, ok := f.Lookup(key)
	if !ok || len(v) == 0 {
		return 0, nil
	}
	n, ok := ParseInt(v)
	if !ok {
		return 0, badNumber(key, v)
	}
	return n, nil
}

// Bool reports whether the field is "true" in any case, like Java's parseBoolean.
func (f *Frame) Bool(key string) bool {
	v, _ := f.Lookup(key)
	return ParseBool(v)
}

// Clone returns a copy that shares no memory with f.
func (f *Frame) Clone() *Frame { return f.cloneWith(f.Body) }

// Keep is like [Frame.Clone] for the only receiver of a frame. It copies the body only if [Frame.KeepBody] would.
func (f *Frame) Keep() *Frame {
	if !f.owned {
		return f.Clone()
	}
	c := f.cloneWith(nil)
	c.Body = f.Body
	return c
}

// KeepBody returns a body that stays valid, for the only receiver of a frame. It is a copy unless the frame
// is from [Frame.DecodeOwned].
func (f *Frame) KeepBody() []byte {
	if f.owned {
		return f.Body
	}
	return bytes.Clone(f.Body)
}

// cloneWith copies the header of f, and body.
func (f *Frame) cloneWith(body []byte) *Frame {
	c := &Frame{
		Code: f.Code, Version: f.Version, Opaque: f.Opaque, Flag: f.Flag,
		Language: f.Language, Encoding: f.Encoding,
	}
	n := len(f.Remark) + len(body)
	for _, x := range f.fields {
		n += len(x.Key) + len(x.Value)
	}
	mem := make([]byte, 0, n)
	keep := func(b []byte) []byte {
		mem = append(mem, b...)
		return mem[len(mem)-len(b) : len(mem) : len(mem)]
	}
	c.Remark, c.Body = keep(f.Remark), keep(body)
	c.fields = make([]Field, len(f.fields))
	for i, x := range f.fields {
		c.fields[i] = Field{keep(x.Key), keep(x.Value)}
	}
	return c
}

// Decode decodes a whole frame, including the length field. It may reject frames that
// [FrameSize] accepts, because it checks every length. The frame keeps slices of b. Decode
// modifies b if JSON strings contain escapes.
func (f *Frame) Decode(b []byte) error {
	if len(b) < FrameHead {
		return fmt.Errorf("%w: %d bytes are too few", ErrFrame, len(b))
	}
	n, err := FrameSize(b, len(b))
	if err != nil {
		return err
	}
	if n != len(b) {
		return fmt.Errorf("%w: length says %d, there are %d bytes", ErrFrame, n, len(b))
	}
	h := int(binary.BigEndian.Uint32(b[4:]) & 0xFFFFFF)
	f.Code, f.Version, f.Opaque, f.Flag, f.Language = 0, 0, 0, 0, LanguageOther
	f.Encoding = Encoding(b[4])
	if cap(f.fields) != usualFields { // the first frame, or one after an unusually large header
		f.fields = make([]Field, usualFields)
	}
	f.Remark, f.fields = nil, f.fields[:0]
	f.Body, f.owned = b[FrameHead+h:], false
	if f.Encoding == Binary {
		return f.decodeBinary(b[FrameHead : FrameHead+h])
	}
	return f.decodeJSON(b[FrameHead : FrameHead+h])
}

// DecodeOwned is like [Frame.Decode], and takes ownership of b: the caller must not reuse it.
func (f *Frame) DecodeOwned(b []byte) error {
	err := f.Decode(b)
	f.owned = err == nil
	return err
}

// binaryHead is the fixed part of a binary header: code 2, language 1,
// version 2, opaque 4, flag 4, remark length 4, ext length 4.
const binaryHead = 21

func (f *Frame) decodeBinary(h []byte) error {
	if len(h) < binaryHead {
		return fmt.Errorf("%w: binary header of %d bytes, the fixed part alone has %d", ErrFrame, len(h), binaryHead)
	}
	f.Code = int32(int16(binary.BigEndian.Uint16(h)))
	f.Language = Language(h[2])
	f.Version = int32(int16(binary.BigEndian.Uint16(h[3:])))
	f.Opaque = int32(binary.BigEndian.Uint32(h[5:]))
	f.Flag = int32(binary.BigEndian.Uint32(h[9:]))
	rest := h[13:]
	var ok bool
	if f.Remark, rest, ok = cut32(rest); !ok {
		return fmt.Errorf("%w: remark is longer than the header", ErrFrame)
	}
	ext, rest, ok := cut32(rest)
	if !ok || len(rest) > 0 {
		return fmt.Errorf("%w: extension fields do not end with the header", ErrFrame)
	}
	for len(ext) > 0 {
		var x Field
		if x.Key, ext, ok = cut16(ext); !ok {
			return fmt.Errorf("%w: name of an extension field is cut off", ErrFrame)
		}
		if x.Value, ext, ok = cut32(ext); !ok {
			return fmt.Errorf("%w: value of extension field %q is cut off", ErrFrame, clip(x.Key))
		}
		if len(f.fields) == maxFields {
			return fmt.Errorf("%w: more than %d extension fields", ErrFrame, maxFields)
		}
		f.fields = append(f.fields, x)
	}
	return nil
}

// cut32 splits off a run of bytes with a 32-bit length in front.
func cut32(b []byte) (v, rest []byte, ok bool) {
	if len(b) < 4 {
		return nil, nil, false
	}
	n := int(int32(binary.BigEndian.Uint32(b)))
	if n < 0 || n > len(b)-4 {
		return nil, nil, false
	}
	return b[4 : 4+n : 4+n], b[4+n:], true
}

// cut16 splits off a run of bytes with a 16-bit length in front.
func cut16(b []byte) (v, rest []byte, ok bool) {
	if len(b) < 2 {
		return nil, nil, false
	}
	n := int(int16(binary.BigEndian.Uint16(b)))
	if n < 0 || n > len(b)-2 {
		return nil, nil, false
	}
	return b[2 : 2+n : 2+n], b[2+n:], true
}

// ParseInt parses a decimal number without allocating. It returns false if the number is empty,
// malformed or larger than 64 bits.
func ParseInt(b []byte) (int64, bool) {
	neg := len(b) > 0 && b[0] == '-'
	d := b
	if neg {
		d = b[1:]
	}
	if len(d) == 0 || len(d) > 18 {
		n, err := strconv.ParseInt(string(b), 10, 64)
		return n, err == nil
	}
	var n int64
	for _, c := range d {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	if neg {
		n = -n
	}
	return n, true
}

// ParseBool reports whether b is "true" in any case.
func ParseBool(b []byte) bool {
	return len(b) == 4 && b[0]|0x20 == 't' && b[1]|0x20 == 'r' && b[2]|0x20 == 'u' && b[3]|0x20 == 'e'
}

// clip shortens and escapes untrusted input for error messages.
func clip(b []byte) []byte {
	if len(b) > 64 {
		return b[:64]
	}
	return b
}
