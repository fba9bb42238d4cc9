package offset

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func markAt(offset int64) Mark { return MarkOf(offset, time.UnixMilli(1_800_000_000_000+offset)) }

func listed(f Finished) (offsets []int64) {
	for offset := range f.End() + 3 {
		if f.Has(offset) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func TestFinishedLists(t *testing.T) {
	earlier := NewFinished([]int64{0, 2, 5, 6}, 9, markAt(8), Finished{})
	for name, c := range map[string]struct {
		list Finished
		want []int64
	}{
		"gaps":                        {earlier, []int64{1, 3, 4, 7, 8}},
		"nothing unfinished":          {NewFinished(nil, 9, markAt(8), Finished{}), nil},
		"only later ones unfinished":  {NewFinished([]int64{9, 10}, 9, markAt(10), Finished{}), nil},
		"no mark":                     {NewFinished([]int64{0}, 9, 0, Finished{}), nil},
		"up to the mark":              {NewFinished([]int64{0}, 9, markAt(2), Finished{}), []int64{1, 2}},
		"the rest of an earlier list": {NewFinished([]int64{2}, 4, markAt(2), earlier), []int64{3, 4, 7, 8}},
		"before the first pull":       {NewFinished(nil, 0, 0, earlier), []int64{1, 3, 4, 7, 8}},
		"one more, in a gap":          {earlier.With(2, 5, markAt(5)), []int64{3, 4, 5, 7, 8}},
		"one more, listed already":    {earlier.With(0, 3, markAt(3)), []int64{1, 3, 4, 7, 8}},
		"one more, later":             {earlier.With(5, 11, markAt(11)), []int64{7, 8, 11}},
		"the first":                   {Finished{}.With(3, 5, markAt(5)), []int64{5}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, listed(c.list))
			if header, words, _ := c.list.encode(); c.want != nil {
				decoded, ok := decodeFinished(header, words)
				require.True(t, ok)
				require.Equal(t, c.list, decoded)
				require.GreaterOrEqual(t, decoded.mark.next(0), decoded.End())
			}
		})
	}
}

func TestFinishedEncodingIsFixed(t *testing.T) {
	header, words, _ := NewFinished([]int64{100, 102}, 110, markAt(109), Finished{}).Filtered("TAG a").encode()
	require.Equal(t, []int64{134367624232964, 3, 2528872691264390008, 32613497664, 912296683402952704}, append([]int64{header}, words...))
}

func TestFinishedWithDamagedWordIsRefused(t *testing.T) {
	header, words, _ := NewFinished([]int64{100, 102}, 110, markAt(109), Finished{}).encode()
	for i := range words {
		for _, other := range []int64{0, None, words[i] ^ 1} {
			damaged := slices.Clone(words)
			damaged[i] = other
			_, ok := decodeFinished(header, damaged)
			require.Equal(t, other == words[i], ok)
		}
	}
}

func TestLongFinishedListKeepsItsBeginning(t *testing.T) {
	for span, fits := range map[int64]bool{5000: true, 100_000: false} {
		random := rand.New(rand.NewPCG(1, 2))
		unfinished := []int64{0}
		for offset := int64(1); offset < span; offset++ {
			if random.IntN(2) == 0 {
				unfinished = append(unfinished, offset)
			}
		}
		list := NewFinished(unfinished, span, markAt(span-1), Finished{})
		header, words, whole := list.encode()
		require.Equal(t, fits, whole)
		require.Equal(t, len(words), wordCount(header))
		decoded, ok := decodeFinished(header, words)
		require.True(t, ok)
		require.Greater(t, decoded.End(), int64(4900))
		require.Equal(t, list.bounds[:len(decoded.bounds)], decoded.bounds)
	}
}

func FuzzDecodeFinished(f *testing.F) {
	_, words, _ := NewFinished([]int64{100, 102}, 110, markAt(109), Finished{}).encode()
	data, err := binary.Append(nil, binary.BigEndian, words)
	require.NoError(f, err)
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		words := make([]int64, min(len(data)/8, maxWords))
		_, err := binary.Decode(data, binary.BigEndian, words)
		require.NoError(t, err)
		list, ok := decodeFinished(headerOf(words), words)
		if !ok {
			return
		}
		require.True(t, slices.IsSorted(list.bounds))
		header, words, _ := list.encode()
		again, ok := decodeFinished(header, words)
		require.True(t, ok)
		require.Equal(t, list, again)
	})
}
