package errtext

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPattern(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  Unknown,
		" \x1b ":                            Unknown,
		"dead letter: retry after 1.5s: no": "no",
		"card declined":                     "card declined",
		"order-1042 costs 9.90 EUR.":        "order-<n> costs <n> EUR.",
		"dial 10.0.0.7:5432: no":            "dial <n>: no",
		"user abcdefab-cdef-4bcd-abcd-abcdefabcdef at 2026-01-31T14:30:00Z": "user <n> at <n>",
		"id C00002023B7F\u202e\xff\nlost":                                   "id <n> lost",
		"\u8ba2\u535512\u5931\u8d25":                                        "\u8ba2\u5355<n>\u5931\u8d25",
		"7 " + strings.Repeat("x", 254):                                     "<n> " + strings.Repeat("x", 196),
		"12345 " + strings.Repeat("x", 250):                                 "<n> " + strings.Repeat("x", 196),
	} {
		require.Equal(t, want, Pattern(text))
		require.Equal(t, want, Pattern(want))
	}
}
