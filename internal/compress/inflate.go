package compress

import (
	"bytes"
	"cmp"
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

// UsualSize is the size up to which a body is inflated without asking: the default limit of clients. A larger one is
// measured first, so it takes twice as long, but no memory until the caller has room for it.
const UsualSize = 4 << 20

// firstScratch is the size of a new scratch buffer. It grows by scratchGrowth, up to UsualSize.
const (
	firstScratch  = 64 << 10
	scratchGrowth = 8
)

// slack is the capacity beyond the content that a buffer needs, so that no decoder grows it or misses the end.
const slack = 64

// ErrTooLarge is returned for content beyond the limit of an [Inflater].
var ErrTooLarge = errors.New("the content is too large")

var errFull = errors.New("the buffer is full")

// Inflater decompresses bodies. The zero value is ready to use, and safe for concurrent
// use. The readers are kept for reuse, since making one costs far
// more than a small body.
type Inflater struct {
	Limit           int // bytes of the content; 0 means 64 MiB
	zlib, lz4, zstd sync.Pool
	scratch         sync.Pool  // *[]byte
	measuring       sync.Mutex // one body at a time, because the window of zstd can be as large as the limit
}

// Inflate returns the content of a body by the compression bits of its message:
// the body itself if it is not compressed. No bits for the type is zlib, as older
// clients have it. Content beyond the limit is [ErrTooLarge]. A decompressor that
// panics is an error, too.
func (f *Inflater) Inflate(body []byte, sysFlag int32) ([]byte, error) {
	content, large, err := f.InflateUsual(body, sysFlag)
	if large > 0 {
		return f.InflateLarge(body, sysFlag, large)
	}
	return content, err
}

// InflateUsual is like Inflate, but of content beyond [UsualSize] it returns only the size.
func (f *Inflater) InflateUsual(body []byte, sysFlag int32) (content []byte, large int, err error) {
	if sysFlag&wire.SysCompressed == 0 {
		return body, 0, nil
	}
	defer explain(body, &err)
	limit := cmp.Or(f.Limit, maxInflated)
	content, err = f.inflateUpTo(body, sysFlag, min(limit, UsualSize))
	if err != errFull {
		return content, 0, err
	}
	if limit > UsualSize {
		large, err = f.measure(body, sysFlag, limit)
		if err != errFull {
			return nil, large, err
		}
	}
	return nil, 0, fmt.Errorf("%w: more than %d bytes", ErrTooLarge, limit)
}

// InflateLarge returns the content whose size InflateUsual has returned.
func (f *Inflater) InflateLarge(body []byte, sysFlag int32, size int) (content []byte, err error) {
	defer explain(body, &err)
	return f.inflateInto(make([]byte, size+slack), body, sysFlag)
}

// explain is deferred. It turns a panic into an error, and says what an error is about.
func explain(body []byte, err *error) {
	//revive:disable-next-line:defer this is the deferred function
	if v := recover(); v != nil {
		*err = fmt.Errorf("the decompressor panicked: %v", v)
	}
	if *err != nil {
		*err = fmt.Errorf("compressed body of %d bytes: %w", len(body), *err)
	}
}

// inflateUpTo returns errFull for content beyond limit. It only allocates the content, once its scratch buffer has grown.
func (f *Inflater) inflateUpTo(body []byte, sysFlag int32, limit int) ([]byte, error) {
	scratch, _ := f.scratch.Get().(*[]byte)
	if scratch == nil {
		scratch = new(make([]byte, min(max(firstScratch, scratchGrowth*len(body)), limit)+slack))
	}
	defer f.scratch.Put(scratch)
	for {
		content, err := f.inflateInto(*scratch, body, sysFlag)
		switch {
		case err == errFull && len(*scratch) < limit+slack:
			*scratch = make([]byte, min(scratchGrowth*len(*scratch), limit)+slack)
		case err != nil:
			return nil, err
		case len(content) > limit:
			return nil, errFull
		default:
			return bytes.Clone(content), nil
		}
	}
}

// inflateInto returns the content as a part of buf, or errFull.
func (f *Inflater) inflateInto(buf, body []byte, sysFlag int32) ([]byte, error) {
	if sysFlag&wire.SysCompressionMask == wire.SysCompressionZSTD {
		return f.zstdInto(buf, body)
	}
	r, pool, err := f.reader(body, sysFlag)
	if err != nil {
		return nil, err
	}
	if pool != nil {
		defer pool.Put(r)
	}
	for size := 0; size < len(buf); {
		n, err := r.Read(buf[size:])
		size += n
		if err == io.EOF {
			return buf[:size], nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, errFull
}

// zstdInto uses buf as the window. A reader would allocate one of its own, of the size that the sender has chosen.
func (f *Inflater) zstdInto(buf, body []byte) (content []byte, err error) {
	z, _ := f.zstd.Get().(*zstd.Decoder)
	if z == nil {
		z, err = newZstd(nil)
		if err != nil {
			return nil, err
		}
	}
	defer f.zstd.Put(z)
	content, err = z.DecodeAll(body, buf[:0:len(buf)])
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return nil, errFull
	}
	return content, err
}

// newZstd returns a decoder without goroutines of its own. Its window is bounded like the content.
func newZstd(src io.Reader) (*zstd.Decoder, error) {
	return zstd.NewReader(src, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(maxInflated), zstd.WithDecodeAllCapLimit(true))
}

// measure returns the size of the content, or errFull beyond limit.
func (f *Inflater) measure(body []byte, sysFlag int32, limit int) (int, error) {
	f.measuring.Lock()
	defer f.measuring.Unlock()
	r, pool, err := f.reader(body, sysFlag)
	if err != nil {
		return 0, err
	}
	if pool != nil {
		defer pool.Put(r)
	}
	size, err := io.Copy(io.Discard, io.LimitReader(r, int64(limit)+1))
	switch {
	case size > int64(limit), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return 0, errFull
	case err != nil:
		return 0, err
	}
	return int(size), nil
}

// reader returns a reader of the content, and the pool to which it is returned, if any.
func (f *Inflater) reader(body []byte, sysFlag int32) (r io.Reader, pool *sync.Pool, err error) {
	src := bytes.NewReader(body)
	switch kind := sysFlag & wire.SysCompressionMask; kind {
	case 0, wire.SysCompressionZLIB:
		if bytes.HasPrefix(body, gzipMagic) { // Apache's proxy stores what gRPC clients have compressed as it is
			r, err = gzip.NewReader(src)
			return r, nil, err
		}
		if z, ok := f.zlib.Get().(io.Reader); ok {
			return z, &f.zlib, z.(zlib.Resetter).Reset(src, nil)
		}
		r, err = zlib.NewReader(src)
		return r, &f.zlib, err
	case wire.SysCompressionLZ4:
		if z, ok := f.lz4.Get().(*lz4.Reader); ok {
			z.Reset(src)
			return z, &f.lz4, nil
		}
		return lz4.NewReader(src), &f.lz4, nil
	case wire.SysCompressionZSTD:
		r, err = newZstd(src)
		return r, nil, err
	default:
		return nil, nil, fmt.Errorf("unknown compression type %#x", kind)
	}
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
