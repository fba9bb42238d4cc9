// Package textfile reads files and streams that people write, however their editors and shells
// save them: as UTF-8 or UTF-16, with byte order marks, and with LF, CRLF or CR at the ends of lines.
//
// Bytes of other encodings are passed on, because they do no harm in a comment. Callers must check
// the values that they use; see [Valid].
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxSize is the size limit of a file, and of a line in a stream, in bytes.
const MaxSize = 16 << 20

const mark = "\ufeff"

var (
	errTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB", MaxSize>>20)
	errTooLong  = fmt.Errorf("a line is longer than the limit of %d MiB", MaxSize>>20)
	errDamaged  = errors.New("the UTF-16 text is damaged or cut off")
	errZero     = errors.New("the text has a zero byte, so it is damaged, or is neither UTF-8 nor UTF-16 with a byte order mark")
)

// Read returns the text of a file; see [Decode]. Errors name the file.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxSize+1)) // pipes have no size to ask for
	if err != nil {
		return nil, err
	}
	if data, err = Decode(data); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return data, nil
}

// Decode returns the content of a file without byte order marks, with LF at the ends of lines, and
// with UTF-16 converted to UTF-8. It refuses binary data, damaged UTF-16, and more than [MaxSize] bytes.
func Decode(data []byte) ([]byte, error) {
	if len(data) > MaxSize {
		return nil, errTooLarge
	}
	text := make([]byte, 0, len(data))
	for line, err := range scan(bytes.NewReader(data)) {
		if bytes.IndexByte(line, 0) >= 0 {
			err = errZero
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", LineAt(text, len(text)), err)
		}
		content, ended := trimEnd(line)
		for part := range bytes.SplitSeq(content, []byte("\r")) {
			text = append(append(text, trimMarks(part)...), '\n')
		}
		if !ended {
			text = text[:len(text)-1]
		}
	}
	return text, nil
}

// decoder is [unicode.BOMOverride] with an error in place of its silent repairs.
type decoder struct {
	transform.Transformer
	begun bool
}

// Transform implements [transform.Transformer].
func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if !d.begun && len(src) < len(mark) && bytes.HasSuffix(src, []byte("\n")) {
		atEOF = true // Otherwise it waits for a third byte, which does not come after "y" and Enter.
	}
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	d.begun = d.begun || nSrc > 0

	// Damage becomes U+FFFD. The input may have that character, too, in UTF-8 or either order of UTF-16.
	in, out := src[:nSrc], dst[:nDst]
	replacement := []byte("\ufffd")
	if found := bytes.Count(out, replacement); found > 0 {
		given := bytes.Count(in, replacement) + bytes.Count(in, []byte("\xfd\xff")) + bytes.Count(in, []byte("\xff\xfd"))
		if found > given {
			return bytes.Index(out, replacement), nSrc, errDamaged
		}
	}
	return nDst, nSrc, err
}

// Valid reports whether a value is text. It refuses what other encodings leave: bytes that are not UTF-8, the U+FFFD
// by which editors replace them, and zero bytes.
func Valid(value string) bool { return !strings.ContainsAny(value, "\ufffd\x00") }

// LineAt returns the number of the line that has a byte of a decoded text, from 1.
func LineAt(text []byte, offset int) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }

// Lines yields the lines of a stream as they arrive, without their ends and byte order marks. A line
// is valid until the next one. An error is the last item.
//
// Lines may be data. So unlike in a file, only the first must have no zero byte, which shows another encoding,
// and CR alone only ends them in a stream without any LF.
func Lines(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		first := true
		for line, err := range scan(r) {
			if first && bytes.IndexByte(line, 0) >= 0 {
				err = errZero
			}
			if err != nil {
				yield(nil, err)
				return
			}
			end := []byte("\n")
			if first && !bytes.HasSuffix(line, end) {
				end = []byte("\r")
			}
			first = false
			content, _ := trimEnd(line)
			for part := range bytes.SplitSeq(content, end) {
				if !yield(trimMarks(part), nil) {
					return
				}
			}
		}
	}
}

// scan yields the decoded text in pieces that end with LF, except for the last one.
func scan(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		lines := bufio.NewScanner(transform.NewReader(r, &decoder{Transformer: unicode.BOMOverride(transform.Nop)}))
		lines.Buffer(nil, MaxSize+len("\r\n"))
		searched := 0 // A long line comes in many reads, and searching it again after each would take seconds.
		lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
			n, _, err := bufio.ScanLines(data[searched:], atEOF)
			if n == 0 && (!atEOF || len(data) == 0) {
				searched = len(data)
				return 0, nil, err
			}
			n += searched
			searched = 0
			return n, data[:n], err
		})
		for lines.Scan() {
			if lines.Err() != nil && !bytes.HasSuffix(lines.Bytes(), []byte("\n")) {
				break // The error has cut this line off.
			}
			if !yield(lines.Bytes(), nil) {
				return
			}
		}
		if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(nil, errTooLong)
		} else if err != nil {
			yield(nil, err)
		}
	}
}

// trimEnd removes LF and any CRs before it. Text that was converted twice has two.
func trimEnd(line []byte) (content []byte, ended bool) {
	content = bytes.TrimRight(line, "\r\n")
	return content, len(content) < len(line)
}

// trimMarks works on every line, because files may have been concatenated.
func trimMarks(line []byte) []byte {
	for bytes.HasPrefix(line, []byte(mark)) {
		line = line[len(mark):]
	}
	return line
}
