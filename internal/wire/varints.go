package wire

import "encoding/binary"

// Varints reads unsigned varints, and byte strings that follow their length as one. Only the formats
// of elected groups use them. After a failure, all results are zero.
type Varints struct {
	rest   []byte
	failed bool
}

// NewVarints returns a reader of b.
func NewVarints(b []byte) Varints { return Varints{rest: b} }

// AppendVarBytes appends a byte string for [Varints.Bytes].
func AppendVarBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// Number reads a number.
func (d *Varints) Number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if d.Require(n > 0) {
		d.rest = d.rest[n:]
	}
	return v
}

// Bytes reads a byte string. It aliases the input, and is nil if it is empty.
func (d *Varints) Bytes() (b []byte) {
	if n := d.Number(); n > 0 && d.Require(n <= uint64(len(d.rest))) {
		b, d.rest = d.rest[:n], d.rest[n:]
	}
	return b
}

// Require makes the reader fail unless ok is true. It returns ok.
func (d *Varints) Require(ok bool) bool {
	if !ok {
		d.rest, d.failed = nil, true
	}
	return ok
}

// Rest returns what has not been read.
func (d *Varints) Rest() []byte { return d.rest }

// Failed reports whether the input is malformed.
func (d *Varints) Failed() bool { return d.failed }
