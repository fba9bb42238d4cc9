// Package conffile reads Java properties files, such as broker.conf.
package conffile

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// Limits of a file. One with all keys of Apache's broker has fewer than 1,000 short lines.
const (
	maxSize  = 1 << 20
	maxLines = 5000     // without comments and empty lines
	maxEntry = 16 << 10 // bytes; errors and warnings may repeat an entry
)

// Entry is an entry of a Java properties file.
type Entry struct {
	Key, Value string
	Line       int // first line of the entry, from 1
	// Raw is the value as it was written, with its backslashes and continuation lines.
	Raw string
}

// ReadFile returns the entries of a file in their order. Errors name the file.
func ReadFile(path string) ([]Entry, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	props, err := parse(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return props, nil
}

// Parse parses text in the format of java.util.Properties: comments
// start with # or !, keys end at =, : or white space, and a backslash continues a
// line or starts an escape sequence. For encodings and the ends of lines, see [textfile.Decode].
func Parse(text string) ([]Entry, error) {
	decoded, err := textfile.Decode([]byte(text))
	if err != nil {
		return nil, err
	}
	return parse(string(decoded))
}

func parse(text string) ([]Entry, error) {
	if len(text) > maxSize {
		return nil, fmt.Errorf("the settings are larger than the limit of %d MiB", maxSize>>20)
	}
	var out []Entry
	used := 0 // lines of entries
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		at := i + 1
		line := trimLine(lines[i])
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		parts := []string{line}
		for continued(lines[i]) && i+1 < len(lines) {
			i++
			parts = append(parts, trimLine(lines[i]))
		}
		used += len(parts)
		if used > maxLines {
			return nil, fmt.Errorf("line %d: the settings have more than the limit of %d lines", at, maxLines)
		}
		line = strings.Join(parts, "\n")
		if len(line) > maxEntry {
			return nil, fmt.Errorf("line %d: the setting is longer than the limit of %d KiB", at, maxEntry>>10)
		}
		_, raw := splitProperty(line)
		if continued(line) {
			line = line[:len(line)-1]
		}
		key, value := splitProperty(strings.ReplaceAll(line, "\\\n", ""))
		k, err := unescapeProperty(key)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", at, err)
		}
		v, err := unescapeProperty(value)
		if err != nil {
			return nil, fmt.Errorf("line %d: %s: %w", at, k, err)
		}
		out = append(out, Entry{k, v, at, raw})
	}
	return out, nil
}

func trimLine(s string) string { return strings.TrimLeft(s, " \t\f") }

// continued reports whether a line ends with an odd number of backslashes.
func continued(line string) bool {
	n := len(line) - len(strings.TrimRight(line, `\`))
	return n%2 == 1
}

// splitProperty splits a logical line at its first unescaped separator. White space
// around the separator is removed.
func splitProperty(line string) (key, value string) {
	end := len(line)
	for i := 0; i < len(line); i++ {
		c := line[i]
		if c == '\\' {
			i++
			continue
		}
		if c == '=' || c == ':' || c == ' ' || c == '\t' || c == '\f' {
			end = i
			break
		}
	}
	rest := strings.TrimLeft(line[end:], " \t\f")
	if rest != "" && (rest[0] == '=' || rest[0] == ':') {
		rest = strings.TrimLeft(rest[1:], " \t\f")
	}
	return line[:end], rest
}

func unescapeProperty(s string) (string, error) {
	if !strings.Contains(s, `\`) {
		return s, nil
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		i++
		switch c := s[i]; c {
		case 't':
			b.WriteByte('\t')
		case 'n':
			b.WriteByte('\n')
		case 'r':
			b.WriteByte('\r')
		case 'f':
			b.WriteByte('\f')
		case 'u':
			r, err := unicodeEscape(s[i:])
			if err != nil {
				return "", err
			}
			i += 4
			if utf16.IsSurrogate(r) && strings.HasPrefix(s[i+1:], `\u`) {
				low, err := unicodeEscape(s[i+2:])
				if err != nil {
					return "", err
				}
				r = utf16.DecodeRune(r, low)
				i += 6
			}
			b.WriteRune(r)
		default:
			b.WriteByte(c)
		}
	}
	return b.String(), nil
}

// unicodeEscape decodes the u and four digits at the start of s.
func unicodeEscape(s string) (rune, error) {
	if len(s) < 5 {
		return 0, fmt.Errorf(`malformed escape \%s; in a path, write / or \\`, s)
	}
	n, err := strconv.ParseUint(s[1:5], 16, 16)
	if err != nil {
		return 0, fmt.Errorf(`malformed escape \%s; in a path, write / or \\`, s[:5])
	}
	return rune(n), nil
}
