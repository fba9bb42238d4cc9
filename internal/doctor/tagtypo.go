package doctor

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// confusion returns advice if a subscription to the tag wanted was probably meant for messages with the tag other.
func confusion(wanted, other string) string {
	switch {
	case other == "":
	case slices.Contains(listed(wanted), other) && len(listed(wanted)) > 1:
		return fmt.Sprintf("Separate tags with ||, as in %.200q.", strings.Join(listed(wanted), " || "))
	case strings.TrimSpace(other) == wanted:
		return fmt.Sprintf("No subscription can match the spaces in %.100q, so let the producers leave them out.", other)
	case slices.Contains(listed(other), wanted):
		return fmt.Sprintf("A message has one tag, and %.100q is not a list. Let the producers set a single one.", other)
	case len(wanted) > 1 && strings.HasSuffix(wanted, "*") && strings.HasPrefix(other, strings.TrimRight(wanted, ".*")):
		return fmt.Sprintf("Tags have no wildcards. List them with || between them, such as %.100q.", other)
	case typo(wanted, other):
		return fmt.Sprintf("Tags must be equal, also in case. If %.100q is meant, correct the subscription or the producers.", other)
	}
	return ""
}

// listed splits what people take for a list of tags.
func listed(text string) []string {
	parts := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(",;|&", r) })
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return parts
}

// typo reports whether two tags differ only by a slip. It is narrower than an edit distance, because
// that is also small for TagA and TagB, v1 and v2, paid and unpaid, or shipped and skipped.
func typo(one, other string) bool {
	a, b := letters(one), letters(other)
	if len(a) > len(b) {
		a, b, one, other = b, a, other, one
	}
	if slices.Equal(a, b) {
		return len(a) > 0 && digitsOf(one) == digitsOf(other)
	}
	if len(b) < 4 || !slices.Equal(codes(one), codes(other)) ||
		slices.ContainsFunc(b, func(r rune) bool { return r > unicode.MaxASCII }) { // one ideogram is a word
		return false
	}
	length := len(b)
	for len(a) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	atStart, atEnd := len(b) == length, true
	for len(a) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b, atEnd = a[:len(a)-1], b[:len(b)-1], false
	}
	vowels := func(word []rune) bool { return len(word) <= 2 && strings.Trim(string(word), "aeiouy") == "" }
	switch {
	case atStart, slices.ContainsFunc(slices.Concat(a, b), unicode.IsDigit):
		return false
	case len(a) == 0 && len(b) == 1: // a letter too many; at the end, others than these name a variant
		return !atEnd || strings.ContainsRune("sde", b[0]) && unicode.IsLower(rune(other[len(other)-1]))
	case len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]:
		return true
	}
	return !atEnd && length >= 5 && len(a) > 0 && vowels(a) && vowels(b)
}

// letters returns the letters and digits of a tag, in lower case.
func letters(tag string) []rune {
	return slices.DeleteFunc([]rune(strings.ToLower(tag)), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// digitsOf returns the numbers in a tag, which tell 1.11 from 11.1.
func digitsOf(tag string) string {
	return strings.Join(strings.FieldsFunc(tag, func(r rune) bool { return !unicode.IsDigit(r) }), " ")
}

// codes returns the shortest words of a tag, in which one letter makes all the difference, as in region-de.
func codes(tag string) []string {
	words := strings.FieldsFunc(strings.ToLower(tag), func(r rune) bool { return !unicode.IsLetter(r) })
	return slices.DeleteFunc(words, func(word string) bool { return len(word) > 2 })
}
