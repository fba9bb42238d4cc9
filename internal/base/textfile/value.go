package textfile

import "strings"

// Value returns the value of an environment variable or flag that may have been filled from a file, as the
// secrets of Kubernetes are: without a byte order mark, the final line end and empty lines after it. Blanks in the
// value's own line stay, because a password may have them.
func Value(text string) string {
	text = strings.TrimPrefix(text, mark)
	last := len(strings.TrimRight(text, " \t\r\n"))
	if end := strings.IndexAny(text[last:], "\r\n"); end >= 0 {
		return text[:last+end]
	}
	return text
}
