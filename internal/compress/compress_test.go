package compress

import (
	"bytes"
	"encoding/base64"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Random bodies never reach the codec.
func TestRandomBodiesAreNotCompressed(t *testing.T) {
	var c Compressor
	c.Init(Config{Type: wire.SysCompressionZLIB, Level: 5})
	c.writers.New = func() any {
		t.Error("the codec was used")
		return nil
	}
	for _, size := range []int{2 * sampleSize, 4097, 17_000, 64 << 10, 1 << 20} {
		out, ok := c.Compress(nil, randomBytes(size))
		require.False(t, ok, size)
		require.Empty(t, out, size)
	}
}

// The samples must not hide what compression gains on bodies that are random in part.
func TestPartlyRandomBodiesAreCompressed(t *testing.T) {
	random, text := randomBytes(60_000), bytes.Repeat([]byte(`{"cents":4200},`), 600)
	var c Compressor
	c.Init(Config{Type: wire.SysCompressionZLIB, Level: 5})
	require.False(t, c.looksRandom(base64.StdEncoding.AppendEncode(nil, random)), "the codec decides about base64")
	for name, body := range map[string][]byte{
		"short":              text[:200],
		"text first":         slices.Concat(text, random),
		"text in the middle": slices.Concat(random[:20_000], text, random[20_000:]),
		"text last":          slices.Concat(random, text),
		"a block twice":      bytes.Repeat(random[:3000], 2),
		"a block many times": bytes.Repeat(random[:10_007], 9),
	} {
		out, ok := c.Compress(nil, body)
		require.True(t, ok, name)
		content, err := new(Inflater).Inflate(out, c.SysFlag())
		require.NoError(t, err, name)
		require.Equal(t, body, content, name)
	}
}

func TestZstdFindsDistantRepetitions(t *testing.T) {
	var c Compressor
	c.Init(Config{Type: wire.SysCompressionZSTD, Level: 3})
	_, ok := c.Compress(nil, bytes.Repeat(randomBytes(2*shortWindow), 2))
	require.True(t, ok)
}
