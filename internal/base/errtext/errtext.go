// Package errtext finds what the texts of similar errors have in common, and hides the secrets in their URLs.
package errtext

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Unknown is the pattern of the empty text.
const Unknown = "(unknown)"

// Other stands for the patterns that a limited list leaves out.
const Other = "(other)"

// number matches a UUID, or a word with a digit.
const number = `(?:[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}|[[:alnum:]]*[0-9][[:alnum:]]*)`

// Any stands for a number or an id in a pattern.
const Any = "<n>"

// slot matches Any, or numbers that belong together, as in times, addresses and fractions.
const slot = `(?:` + Any + `|` + number + `(?:[-.,:/+]` + number + `)*)`

var slots = regexp.MustCompile(slot)

// wrappers matches what consumer.DeadLetter and consumer.RetryAfter put before the cause.
var wrappers = regexp.MustCompile(`^(?:dead letter: |retry after ` + slot + `: )+`)

// Consumers cut errors after maxStored characters, at a place that depends on the length of their ids.
// So patterns end earlier.
const maxStored, maxPattern = 256, 200

// split makes one printable line of a text, and separates the wrappers from the cause.
func split(text string) (wrapping, cause string) {
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool {
		return !strconv.IsGraphic(r) || r == '\ufffd' || unicode.IsSpace(r)
	}), " ")
	wrapping = wrappers.FindString(text)
	return wrapping, text[len(wrapping):]
}

func blank(cause string) string { return slots.ReplaceAllLiteralString(cause, Any) }

func shorten(blanked string) string {
	return cmp.Or(strings.TrimSpace(fmt.Sprintf("%.*s", maxPattern, blanked)), Unknown)
}

// Pattern replaces the numbers and ids in a text with [Any]. The result is one printable line, and
// is its own pattern, so users can copy it from a table into a command.
func Pattern(text string) string {
	_, cause := split(text)
	return shorten(blank(cause))
}

// CheckReason returns an error if a reason for [Matches] does not say what it would select.
func CheckReason(reason string) error {
	switch _, cause := split(reason); cause {
	case "":
		return errors.New("the reason is blank; that of letters without an error is " + Unknown)
	case Other:
		return errors.New(Other + " stands for many reasons; name one of them")
	}
	return nil
}

// Matches reports whether a reason selects a text. The reason is the text, its pattern, or something
// between: only [Any] stands for other numbers and ids.
func Matches(reason, text string) bool {
	wantWrapping, want := split(reason)
	wrapping, got := split(text)
	if strings.ContainsAny(wantWrapping, "0123456789") && wrapping != wantWrapping {
		return false
	}
	wantWords, words := blank(want), blank(got)
	cut := utf8.RuneCountInString(text) >= maxStored && len(words) > maxPattern && strings.HasPrefix(wantWords, words)
	if wantWords != words && wantWords != shorten(words) && !cut {
		return false
	}
	numbers := slots.FindAllString(got, -1)
	for i, n := range slots.FindAllString(want, len(numbers)) {
		if n != Any && n != numbers[i] {
			return false
		}
	}
	return true
}
