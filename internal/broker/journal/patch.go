package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/maphash"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A patch turns one version of a document into the next. It has the length and the CRC-32 of the
// result, and then steps: new bytes, and the position and length of old bytes that follow them.
// Numbers are unsigned varints, and bytes follow their length.

// maxDocument limits what a damaged patch can allocate.
const maxDocument = 1 << 30

var errDamaged = errors.New("damaged")

// diff returns the patch from old to doc. It compares pieces that end with a closing brace, which
// in the JSON of the tables are topics, groups, and the offsets of a group in a topic.
func diff(old, doc []byte) []byte {
	patch := binary.AppendUvarint(nil, uint64(len(doc)))
	patch = binary.AppendUvarint(patch, uint64(crc32.ChecksumIEEE(doc)))
	seed, positions, at := maphash.MakeSeed(), map[uint64]int{}, 0
	for piece := range bytes.SplitAfterSeq(old, []byte("}")) {
		positions[maphash.Bytes(seed, piece)] = at
		at += len(piece)
	}
	var added []byte
	from, to := 0, 0 // in old
	endStep := func() {
		patch = binary.AppendUvarint(binary.AppendUvarint(wire.AppendVarBytes(patch, added), uint64(from)), uint64(to-from))
		added, from = added[:0], to
	}
	for piece := range bytes.SplitAfterSeq(doc, []byte("}")) {
		if bytes.HasPrefix(old[to:], piece) {
			to += len(piece)
			continue
		}
		if to > from {
			endStep()
		}
		if at := positions[maphash.Bytes(seed, piece)]; bytes.HasPrefix(old[at:], piece) {
			from, to = at, at+len(piece)
		} else {
			added = append(added, piece...)
		}
	}
	endStep()
	return patch
}

// apply is the inverse of diff.
func apply(old, patch []byte) ([]byte, error) {
	d := wire.NewVarints(patch)
	size, sum := d.Number(), d.Number()
	doc := make([]byte, 0, min(size, uint64(len(old)+len(patch))))
	for len(d.Rest()) > 0 && d.Require(uint64(len(doc)) <= min(size, maxDocument)) {
		doc = append(doc, d.Bytes()...)
		if from, n := d.Number(), d.Number(); d.Require(from <= uint64(len(old)) && n <= uint64(len(old))-from) {
			doc = append(doc, old[from:from+n]...)
		}
	}
	if d.Failed() || uint64(len(doc)) != size || uint64(crc32.ChecksumIEEE(doc)) != sum {
		return nil, errDamaged
	}
	return doc, nil
}
