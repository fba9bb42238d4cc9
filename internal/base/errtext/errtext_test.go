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

func TestMatches(t *testing.T) {
	long := strings.Repeat("x", 210)
	for _, c := range []struct {
		reason, text string
		want         bool
	}{
		{"HTTP 404", "dead letter: HTTP  404\n", true},
		{"HTTP 404", "HTTP 503", false},
		{"HTTP 404", "HTTP 4040", false},
		{"HTTP 404", "HTTP <n>", false},
		{"HTTP", "HTTP 404", false},
		{"HTTP <n>", "retry after 1.5s: HTTP 503", true},
		{"order <n>: HTTP 404", "order A17: HTTP 404", true},
		{"order <n>: HTTP 404", "order 404: HTTP 503", false},
		{"want <n>, got 2", "want <n>, got 2", true},
		{"dial 10.0.0.7:80", "dial 10.0.0.8:80", false},
		{"retry after 1s: no", "retry after 1s: no", true},
		{"retry after 1s: no", "retry after 2s: no", false},
		{Unknown, "", true},
		{Unknown, "no", false},
		{long + " 404", long + " 503", false},
		{long + " timeout", long + " declined", false},
		{long + long, (long + long)[:maxStored], true},
	} {
		require.Equal(t, c.want, Matches(c.reason, c.text), "%q for %q", c.reason, c.text)
		require.True(t, Matches(Pattern(c.text), c.text), c.text)
	}
	require.ErrorContains(t, CheckReason(" \t"), "blank")
	require.ErrorContains(t, CheckReason(" "+Other), "many reasons")
	require.NoError(t, CheckReason(Unknown))
}

// What rmq prints about a letter selects that letter.
func FuzzMatches(f *testing.F) {
	f.Add("dead letter: retry after 1m0s: order 7-8 <n>9 \xff")
	f.Add(strings.Repeat("a1 ", 90))
	f.Fuzz(func(t *testing.T, text string) {
		require.True(t, Matches(Pattern(text), text))
		require.True(t, CheckReason(text) != nil || Matches(text, text))
	})
}
