// Package errtext finds what the texts of similar errors have in common.
package errtext

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Unknown is the pattern of the empty text.
const Unknown = "(unknown)"

// Other stands for the patterns that a limited list leaves out.
const Other = "(other)"

// number matches a UUID, or a word with a digit.
const number = `(?:[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}|[[:alnum:]]*[0-9][[:alnum:]]*)`

// numbers also matches those that belong together, as in times, addresses and fractions.
var numbers = regexp.MustCompile(number + `(?:[-.,:/+]` + number + `)*`)

// wrappers matches what consumer.DeadLetter and consumer.RetryAfter put before the cause.
var wrappers = regexp.MustCompile(`^(?:dead letter: |retry after <n>: )+`)

// Pattern replaces the numbers and ids in a text with "<n>". The result is one printable line, and
// is its own pattern, so users can copy it from a table into a command.
func Pattern(text string) string {
	text = strings.Map(func(r rune) rune {
		if !strconv.IsGraphic(r) || r == '\ufffd' {
			return ' '
		}
		return r
	}, text)
	text = strings.Join(strings.Fields(numbers.ReplaceAllLiteralString(text, "<n>")), " ")
	text = wrappers.ReplaceAllLiteralString(text, "")
	// Consumers cut long errors, at a place that depends on the length of their ids.
	return cmp.Or(strings.TrimSpace(fmt.Sprintf("%.200s", text)), Unknown)
}
