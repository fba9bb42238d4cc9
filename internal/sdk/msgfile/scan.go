package msgfile

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
	"unsafe"
)

// text is b as a string without a copy. b must not change while the string is in use.
func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// data is s as bytes without a copy. They must not be changed.
func data(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// plainPrefix returns the number of bytes at the start of s that are printable ASCII and need no escape.
func plainPrefix(s string) (n int) {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	for b := data(s); n+8 <= len(b); n += 8 {
		// Each term sets the top bit of the bytes of one kind. Borrows only affect later bytes.
		x := binary.LittleEndian.Uint64(b[n:])
		if special := (x | (x + ones) | (x - ones*' ') | (x ^ ones*'"' - ones) | (x ^ ones*'\\' - ones)) & tops; special != 0 {
			return n + bits.TrailingZeros64(special)/8
		}
	}
	for n < len(s) && s[n] >= ' ' && s[n] < 0x7f && s[n] != '"' && s[n] != '\\' {
		n++
	}
	return n
}

// scanner takes JSON values from one line of valid UTF-8. After its first error it returns zero values.
type scanner struct {
	line, rest string
	err        error
}

func (s *scanner) failf(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf(format, args...)
	}
	s.rest = ""
}

// want fails because something else is next.
func (s *scanner) want(what string) {
	if s.rest == "" {
		s.failf("it ends where %s should follow; each message must be a whole JSON object on one line", what)
		return
	}
	s.failf("want %s at column %d, found %.12q", what, 1+utf8.RuneCountInString(s.line[:len(s.line)-len(s.rest)]), s.rest)
}

func (s *scanner) skipSpace() {
	for s.rest != "" && (s.rest[0] == ' ' || s.rest[0] == '\t' || s.rest[0] == '\r') {
		s.rest = s.rest[1:]
	}
}

// accept takes a character if it is next.
func (s *scanner) accept(c byte) bool {
	if s.skipSpace(); s.rest == "" || s.rest[0] != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

func (s *scanner) null() (found bool) {
	s.skipSpace()
	s.rest, found = strings.CutPrefix(s.rest, "null")
	return found
}

// list calls item for each item between two brackets.
func (s *scanner) list(open, end byte, what string, item func()) {
	if !s.accept(open) {
		s.want(what)
	}
	for first := true; s.err == nil && !s.accept(end); first = false {
		if !first && !s.accept(',') {
			s.want("a comma or " + string(end))
			return
		}
		item()
	}
}

// name takes the name of a member of an object, and the colon.
func (s *scanner) name() string {
	name := s.string()
	if !s.accept(':') {
		s.want("a colon")
	}
	return name
}

// string returns a part of the line if there are no escapes.
func (s *scanner) string() string {
	if !s.accept('"') {
		s.want("a string in double quotes")
		return ""
	}
	var decoded []byte
	for n := 0; ; {
		switch n += plainPrefix(s.rest[n:]); {
		case n == len(s.rest) || s.rest[n] < ' ':
			s.rest = s.rest[n:]
			s.want("a closing quote")
			return ""
		case s.rest[n] == '"':
			value := s.rest[:n]
			if s.rest = s.rest[n+1:]; decoded != nil {
				return text(append(decoded, value...))
			}
			return value
		case s.rest[n] == '\\':
			if decoded == nil {
				decoded = make([]byte, 0, s.quotedLen(n))
			}
			decoded = append(decoded, s.rest[:n]...)
			s.rest, n = s.rest[n:], 0
			decoded = utf8.AppendRune(decoded, s.escape())
		default:
			n++
		}
	}
}

// quotedLen estimates the length of a string whose first escape is at n. It is exact enough for a
// body, which is long and comes last, and does not let many short strings each take a line's worth.
func (s *scanner) quotedLen(n int) int {
	if strings.HasSuffix(s.line[:len(s.line)-len(s.rest)], `"body":"`) {
		return len(s.rest)
	}
	return n + 16
}

func (s *scanner) escape() rune {
	if len(s.rest) >= 2 {
		if s.rest[1] == '"' {
			s.rest = s.rest[2:]
			return '"'
		}
		if i := strings.IndexByte(`\/bfnrt`, s.rest[1]); i >= 0 {
			s.rest = s.rest[2:]
			return rune("\\/\b\f\n\r\t"[i])
		}
	}
	r := s.unit()
	if !utf16.IsSurrogate(r) {
		return r
	}
	if strings.HasPrefix(s.rest, `\u`) {
		if pair := utf16.DecodeRune(r, s.unit()); pair != utf8.RuneError {
			return pair
		}
	}
	s.failf(`\u%04x is half a character; put binary data into "bodyBase64"`, r)
	return 0
}

func (s *scanner) unit() rune {
	if len(s.rest) >= 6 && s.rest[:2] == `\u` {
		if n, err := strconv.ParseUint(s.rest[2:6], 16, 16); err == nil {
			s.rest = s.rest[6:]
			return rune(n)
		}
	}
	s.want("an escape of JSON")
	return 0
}

// digits returns how many follow, or 0 if JSON does not allow them as a number.
func (s *scanner) digits() (n int) {
	for s.skipSpace(); n < len(s.rest) && s.rest[n]-'0' <= 9; {
		n++
	}
	if n > 1 && s.rest[0] == '0' || n < len(s.rest) && strings.IndexByte(".eE", s.rest[n]) >= 0 {
		return 0
	}
	return n
}

func (s *scanner) count() int {
	n := s.digits()
	v, err := strconv.ParseInt(s.rest[:n], 10, 32)
	if err != nil {
		s.want("a whole number from 0 to 2147483647")
		return 0
	}
	s.rest = s.rest[n:]
	return int(v)
}

// skip takes any value.
func (s *scanner) skip() {
	if n := s.digits(); n > 0 {
		s.rest = s.rest[n:]
		return
	}
	if strings.HasPrefix(s.rest, `"`) {
		s.string()
		return
	}
	// Append writes no other values, so these may be slow.
	var value json.RawMessage
	if json.NewDecoder(strings.NewReader(s.rest)).Decode(&value) != nil {
		s.want("a JSON value")
		return
	}
	s.rest = s.rest[len(value):]
}
