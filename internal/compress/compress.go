// Package compress compresses and decompresses message bodies. The sysFlag of a message says
// whether its body is zlib, lz4 or zstd.
package compress

import (
	"bytes"
	"io"
	"sync"

	klauspost "github.com/klauspost/compress"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Config says which bodies are compressed, and how.
type Config struct {
	Type      int32 // wire.SysCompressionZLIB, SysCompressionLZ4 or SysCompressionZSTD; 0: none
	Level     int   // of the codec; within [Levels]
	Threshold int   // smallest body to compress, in bytes
}

// Levels returns the range of levels for a [Config.Type], and the default.
func Levels(kind int32) (lowest, highest, std int) {
	switch kind {
	case wire.SysCompressionZLIB:
		return 1, 9, 5
	case wire.SysCompressionLZ4:
		return 0, 9, 0
	case wire.SysCompressionZSTD:
		return 1, 22, 3
	}
	return 0, 0, 0
}

// Compressor compresses bodies. It reuses its writers, because creating one takes
// longer than compressing most bodies.
type Compressor struct {
	threshold int
	sysFlag   int32
	writers   sync.Pool // writer
}

type writer interface {
	io.WriteCloser
	Reset(w io.Writer)
}

// Init must be called before any other method.
func (p *Compressor) Init(c Config) {
	p.threshold, p.sysFlag = max(1, c.Threshold), wire.SysCompressed|c.Type
	switch c.Type {
	case wire.SysCompressionZLIB:
		p.writers.New = func() any {
			w, err := zlib.NewWriterLevel(nil, c.Level)
			return orNone(w, err)
		}
	case wire.SysCompressionLZ4:
		level := lz4.Fast
		if c.Level > 0 {
			level = lz4.Level1 << (c.Level - 1)
		}
		p.writers.New = func() any {
			w := lz4.NewWriter(nil)
			return orNone(w, w.Apply(lz4.CompressionLevelOption(level)))
		}
	case wire.SysCompressionZSTD:
		p.writers.New = func() any {
			// One at a time and no goroutines of its own.
			w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.EncoderLevelFromZstd(c.Level)), zstd.WithEncoderConcurrency(1))
			return orNone(w, err)
		}
	default:
		p.threshold = int(^uint(0) >> 1)
	}
}

// Wants reports whether a body is large enough to be compressed.
func (p *Compressor) Wants(body []byte) bool { return len(body) >= p.threshold }

// SysFlag returns the bits that mark a body as compressed by p.
func (p *Compressor) SysFlag() int32 { return p.sysFlag }

// orNone returns nil for a writer that could not be created, so that bodies are sent
// uncompressed. This does not happen with a valid level.
func orNone(w writer, err error) any {
	if err != nil {
		return nil
	}
	return w
}

// Compress appends the compressed body to dst. ok is false if it is not smaller than
// the original, or if samples show that it would hardly be.
func (p *Compressor) Compress(dst, body []byte) (out []byte, ok bool) {
	if p.looksRandom(body) {
		return dst, false
	}
	w, _ := p.writers.Get().(writer)
	if w == nil {
		return dst, false
	}
	defer p.writers.Put(w)
	buf := bytes.NewBuffer(dst)
	w.Reset(buf)
	_, err := w.Write(body)
	if cerr := w.Close(); err == nil {
		err = cerr
	}
	out = buf.Bytes()
	return out, err == nil && len(out)-len(dst) < len(body)
}

const (
	sampleSize = 1 << 10
	maxSamples = 16
	// compressible is the estimate from which a sample is likely to shrink. Random bytes get about 0.03.
	compressible = 0.1
	// repeatSize is the length of a run of bytes that random data never has twice.
	repeatSize = 16
	// shortWindow is at least as far as zlib and lz4 look back for a repetition.
	shortWindow = 64 << 10
)

// looksRandom reports whether a body seems to be compressed or encrypted already. A codec takes
// many times as long to find that out.
func (p *Compressor) looksRandom(body []byte) bool {
	if len(body) < 2*sampleSize {
		return false
	}
	// The samples reach from the first byte to the last. One that shrinks is enough, because a body may have parts of both kinds.
	samples := min(len(body)/sampleSize, maxSamples)
	step := (len(body) - sampleSize) / (samples - 1)
	for i := range samples {
		if klauspost.Estimate(body[i*step:][:sampleSize]) >= compressible {
			return false
		}
	}
	// No sample shows that a longer random block is repeated.
	middle := len(body) / 2
	before := body[:middle]
	if p.sysFlag&wire.SysCompressionMask != wire.SysCompressionZSTD {
		before = before[max(0, middle-shortWindow):]
	}
	return !bytes.Contains(before, body[middle:][:repeatSize])
}

// emptyZlib is what zlib makes of no bytes.
const emptyZlib = "\x78\x9c\x03\x00\x00\x00\x00\x01"

// Sendable returns a body and its sysFlag in a form that Apache's brokers and proxy take. They refuse a body of
// zero bytes, so that one is compressed, and consumers inflate it to nothing. Any other body is returned as it is.
func Sendable(body []byte, sysFlag int32) ([]byte, int32) {
	if len(body) > 0 {
		return body, sysFlag
	}
	return []byte(emptyZlib), sysFlag&^wire.SysCompressionMask | wire.SysCompressed | wire.SysCompressionZLIB
}
