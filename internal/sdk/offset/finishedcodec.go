package offset

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Members of different releases read each other's [Finished] lists, so this encoding must not change.
//
// A list is a sequence of numbers: its mark, the hash of its filter, its first unfinished offset, and the distance of each bound from the one
// before. Each number plus one is written in Elias gamma code, which takes about one bit for each message where
// ranges are short. The bits fill words of 63 bits from the top, because offsets are not negative. Zeros pad the last word.
// The lowest 16 bits of the header count the words, and the next 32 bits are their CRC-32. A header of 0 means no list.
// The words follow the header, or begin in the upper half if the next bit is set.

const (
	wordBits  = 63
	countBits = 16
	maxWords  = wire.FinishedWords - 1
	halfWords = maxWords / 2
	upperBit  = 1 << (countBits + 32)
)

func firstWord(header int64) int {
	if header&upperBit != 0 {
		return 1 + halfWords
	}
	return 1
}

func wordCount(header int64) int {
	return min(int(header&(1<<countBits-1)), wire.FinishedWords-firstWord(header))
}

func headerOf(words []int64) int64 {
	var data []byte
	for _, word := range words {
		data = binary.BigEndian.AppendUint64(data, uint64(word))
	}
	return int64(crc32.ChecksumIEEE(data))<<countBits | int64(len(words))
}

// encode returns the list as words. whole is false if its last ranges have not fitted.
func (f Finished) encode() (header int64, words []int64, whole bool) {
	if f.IsEmpty() {
		return 0, nil, true
	}
	words, bounds := f.encodeUpTo(maxWords)
	if header = headerOf(words); f.upper {
		header |= upperBit
	}
	return header, words, bounds == len(f.bounds)
}

// Halved returns the ranges that fit into half of the words, and whether these are all.
func (f Finished) Halved() (_ Finished, whole bool) {
	_, bounds := f.encodeUpTo(halfWords)
	whole = bounds == len(f.bounds)
	f.bounds = f.bounds[:bounds]
	return f, whole
}

// encodeUpTo returns at most limit words, and how many bounds they have.
func (f Finished) encodeUpTo(limit int) (words []int64, bounds int) {
	var out bitString
	out.appendNumber(int64(f.mark))
	out.appendNumber(int64(f.filter))
	out.appendNumber(f.from)
	previous := f.from
	for ; bounds < len(f.bounds); bounds += 2 {
		gap, length := f.bounds[bounds]-previous, f.bounds[bounds+1]-f.bounds[bounds]
		if out.length+codeLength(gap)+codeLength(length) > limit*wordBits {
			break
		}
		out.appendNumber(gap)
		out.appendNumber(length)
		previous = f.bounds[bounds+1]
	}
	return out.words, bounds
}

// decodeFinished returns false unless the words are a list, and belong to the header.
func decodeFinished(header int64, words []int64) (f Finished, ok bool) {
	if header&^upperBit != headerOf(words) {
		return Finished{}, false
	}
	in := bitString{words: words, length: len(words) * wordBits}
	mark, hasMark := in.readNumber()
	filter, hasFilter := in.readNumber()
	from, hasFrom := in.readNumber()
	f = Finished{from: from, mark: Mark(mark), filter: uint32(filter), upper: header&upperBit != 0}
	for previous := from; ; {
		gap, more := in.readNumber()
		if !more {
			return f, hasMark && hasFilter && hasFrom && !f.IsEmpty()
		}
		length, complete := in.readNumber()
		if !complete || length == 0 || gap > math.MaxInt64-previous || length > math.MaxInt64-previous-gap {
			return Finished{}, false
		}
		f.add(previous+gap, previous+gap+length)
		previous += gap + length
	}
}

type bitString struct {
	words  []int64
	length int // in bits
	read   int // bits
}

func codeLength(n int64) int { return 2*bits.Len64(uint64(n)+1) - 1 }

// appendNumber writes n+1 in Elias gamma code: its k bits follow k-1 zeros.
func (s *bitString) appendNumber(n int64) {
	for i := codeLength(n) - 1; i >= 0; i-- {
		if s.length%wordBits == 0 {
			s.words = append(s.words, 0)
		}
		bit := (uint64(n) + 1) >> i & 1
		s.words[len(s.words)-1] |= int64(bit) << (wordBits - 1 - s.length%wordBits)
		s.length++
	}
}

func (s *bitString) readBit() (bit int64, ok bool) {
	if s.read == s.length {
		return 0, false
	}
	bit = s.words[s.read/wordBits] >> (wordBits - 1 - s.read%wordBits) & 1
	s.read++
	return bit, true
}

// readNumber returns false at the end of the bits, and for a number that is too large.
func (s *bitString) readNumber() (n int64, ok bool) {
	zeros := -1
	for ; n == 0; zeros++ {
		if n, ok = s.readBit(); !ok {
			return 0, false
		}
	}
	if zeros >= wordBits {
		return 0, false
	}
	for range zeros {
		bit, ok := s.readBit()
		if !ok {
			return 0, false
		}
		n = n<<1 | bit
	}
	return n - 1, true
}
