package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// How much of a body is shown. The rest can be downloaded.
const (
	maxShown   = 64 << 10
	maxPreview = 160
	maxIndent  = 16 // or deep nesting would square the size
)

// Formats of a body.
const (
	asJSON = "JSON"
	asText = "Text"
	asHex  = "Hex"
)

// body is the body of a message, prepared for display.
type body struct {
	Format  string
	Formats []string // all that fit, the best first
	Spans   []span
	Cut     bool
}

// span is a piece of text with a class of the style sheet.
type span struct{ Class, Text string }

// showBody formats data as wanted if that is possible, and otherwise as fits best.
func showBody(data []byte, wanted string) body {
	b := body{Formats: []string{asHex, asText}, Cut: len(data) > maxShown}
	data = head(data, maxShown)
	if !b.Cut && utf8.Valid(data) && json.Valid(data) {
		b.Formats = []string{asJSON, asText, asHex}
	} else if isText(data) {
		b.Formats = []string{asText, asHex}
	}
	b.Format = b.Formats[max(0, slices.Index(b.Formats, wanted))]
	switch b.Format {
	case asJSON:
		b.Spans = highlight(string(data))
	case asText:
		b.Spans = []span{{Text: strings.ToValidUTF8(string(data), "\uFFFD")}}
	default:
		b.Spans = []span{{Text: hex.Dump(data)}}
	}
	return b
}

// preview returns the beginning of a body, for a table.
func preview(data []byte) string {
	if data = head(data, maxPreview); isText(data) {
		return string(data)
	}
	return "0x" + hex.EncodeToString(data)
}

// head returns at most n bytes of data. It does not split a character.
func head(data []byte, n int) []byte {
	if len(data) <= n {
		return data
	}
	for least := n - utf8.UTFMax + 1; n > least && !utf8.RuneStart(data[n]); {
		n--
	}
	return data[:n]
}

func isText(data []byte) bool {
	return utf8.Valid(data) && !bytes.ContainsFunc(data, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

// highlight indents valid JSON. It keeps the order of names and the spelling of numbers.
func highlight(text string) (spans []span) {
	depth := 0
	newline := func(change int) string {
		depth += change
		return "\n" + strings.Repeat("  ", min(depth, maxIndent))
	}
	for text = strings.TrimSpace(text); text != ""; {
		n := tokenLen(text)
		s := span{Text: text[:n]}
		text = strings.TrimSpace(text[n:])
		switch s.Text {
		case "{}", "[]":
		case "{", "[":
			s.Text += newline(1)
		case "}", "]":
			s.Text = newline(-1) + s.Text
		case ",":
			s.Text += newline(0)
		case ":":
			s.Text += " "
		default:
			s.Class = tokenClass(s.Text, text)
		}
		spans = append(spans, s)
	}
	return spans
}

// tokenLen returns the length of the token at the beginning of a part of valid JSON.
func tokenLen(text string) int {
	if strings.HasPrefix(text, "{}") || strings.HasPrefix(text, "[]") {
		return 2
	}
	if text[0] == '"' {
		n := 1
		for ; text[n] != '"'; n++ {
			if text[n] == '\\' {
				n++
			}
		}
		return n + 1
	}
	if n := strings.IndexAny(text, "{}[],: \t\r\n"); n >= 0 {
		return max(n, 1)
	}
	return len(text)
}

func tokenClass(token, rest string) string {
	switch {
	case strings.HasPrefix(rest, ":"):
		return "name"
	case token[0] == '"':
		return "string"
	}
	return "literal"
}
