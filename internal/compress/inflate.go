package compress

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// maxInflated limits the size of decompressed bodies in bytes, so that a small message
// cannot use up the memory. It is sixteen times the default limit of clients.
const maxInflated = 64 << 20

// ErrTooLarge is returned for content beyond the limit of an [Inflater].
var ErrTooLarge = errors.New("the content is too large")

// Inflater decompresses bodies. The zero value is ready to use, and safe for concurrent
// use. The readers are kept for reuse, since making one costs far
// more than a small body.
type Inflater struct {
	Limit           int // bytes of the content; 0 means 64 MiB
	zlib, lz4, zstd sync.Pool
}

// Inflate returns the content of a body by the compression bits of its message:
// the body itself if it is not compressed. No bits for the type is zlib, as older
// clients have it. Content beyond the limit is [ErrTooLarge]. A decompressor that
// panics is an error, too.
func (f *Inflater) Inflate(body []byte, sysFlag int32) (content []byte, err error) {
	if sysFlag&wire.SysCompressed == 0 {
		return body, nil
	}
	defer func() {
		if v := recover(); v != nil {
			content, err = nil, fmt.Errorf("compressed body of %d bytes: the decompressor panicked: %v", len(body), v)
		}
	}()
	limit := f.Limit
	if limit == 0 {
		limit = maxInflated
	}
	src := bytes.NewReader(body)
	var r io.Reader
	switch kind := sysFlag & wire.SysCompressionMask; kind {
	case 0, wire.SysCompressionZLIB:
		if bytes.HasPrefix(body, gzipMagic) { // Apache's proxy stores what gRPC clients have compressed as it is
			if r, err = gzip.NewReader(src); err != nil {
				return nil, fmt.Errorf("gzip body of %d bytes: %w", len(body), err)
			}
			break
		}
		z, _ := f.zlib.Get().(io.ReadCloser)
		if z == nil {
			z, err = zlib.NewReader(src)
		} else {
			err = z.(zlib.Resetter).Reset(src, nil)
		}
		if err != nil {
			return nil, fmt.Errorf("zlib body of %d bytes: %w", len(body), err)
		}
		defer f.zlib.Put(z)
		r = z
	case wire.SysCompressionLZ4:
		z, _ := f.lz4.Get().(*lz4.Reader)
		if z == nil {
			z = lz4.NewReader(src)
		} else {
			z.Reset(src)
		}
		defer f.lz4.Put(z)
		r = z
	case wire.SysCompressionZSTD:
		z, _ := f.zstd.Get().(*zstd.Decoder)
		if z == nil {
			// One at a time and no goroutines of its own; the window is bounded
			// like the output.
			z, err = zstd.NewReader(src, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(maxInflated))
		} else {
			err = z.Reset(src)
		}
		if err != nil {
			return nil, fmt.Errorf("zstd body of %d bytes: %w", len(body), err)
		}
		defer f.zstd.Put(z)
		r = z
	default:
		return nil, fmt.Errorf("body has the unknown compression type %#x", kind)
	}
	return readBounded(r, len(body), limit)
}

var gzipMagic = []byte{0x1f, 0x8b}

// Flags returns the compression bits for a body that is only known to be compressed.
func Flags(body []byte) int32 {
	switch {
	case bytes.HasPrefix(body, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		return wire.SysCompressed | wire.SysCompressionZSTD
	case bytes.HasPrefix(body, []byte{0x04, 0x22, 0x4d, 0x18}):
		return wire.SysCompressed | wire.SysCompressionLZ4
	}
	return wire.SysCompressed
}

// readBounded reads all of r, or fails beyond limit.
func readBounded(r io.Reader, compressed, limit int) ([]byte, error) {
	var out bytes.Buffer
	out.Grow(min(4*compressed, limit) + bytes.MinRead)
	n, err := out.ReadFrom(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, fmt.Errorf("compressed body of %d bytes: %w", compressed, err)
	}
	if n > int64(limit) {
		return nil, fmt.Errorf("compressed body of %d bytes: %w: more than %d bytes", compressed, ErrTooLarge, limit)
	}
	return out.Bytes(), nil
}
