package console

import (
	"regexp"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// isMark reports whether r is a control character, which browsers show as a box or not at all, or changes
// the direction of text, with which a message could pass for another. Tabs and line breaks are neither.
func isMark(r rune) bool {
	return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r' || r >= '\u061c' && unicode.Is(unicode.Bidi_Control, r)
}

// escapeMarks writes the marks in a text as the command line does.
func escapeMarks(text string) string {
	var b strings.Builder
	for {
		i := strings.IndexFunc(text, isMark)
		if i < 0 {
			return b.String() + text
		}
		r, size := utf8.DecodeRuneInString(text[i:])
		b.WriteString(text[:i] + strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		text = text[i+size:]
	}
}

// submitted matches what forms send back. Users' text cannot imitate it, because templates escape < and ".
var submitted = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`<textarea[^<]*|\svalue="[^"]*"`) })

// escapeMarksInHTML is escapeMarks for the output of a template, so that no template can forget it.
// The values of form fields stay as they are, and links are percent-encoded already.
func escapeMarksInHTML(html string) string {
	if !strings.ContainsFunc(html, isMark) {
		return html
	}
	var b strings.Builder
	done := 0
	for _, at := range submitted().FindAllStringIndex(html, -1) {
		b.WriteString(escapeMarks(html[done:at[0]]))
		b.WriteString(html[at[0]:at[1]])
		done = at[1]
	}
	return b.String() + escapeMarks(html[done:])
}
