package console

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func shown(b body) string {
	var text strings.Builder
	for _, s := range b.Spans {
		text.WriteString(s.Text)
	}
	return text.String()
}

func TestBody(t *testing.T) {
	require.Equal(t, "{\n  \"z\": [\n    12345678901234567890\n  ],\n  \"a\": {}\n}", shown(showBody([]byte(`{"z":[12345678901234567890],"a":{}}`), "")))
	require.Equal(t, asText, showBody([]byte("{"), asJSON).Format)
	require.Equal(t, asHex, showBody([]byte{0, 1}, "").Format)
	long := showBody([]byte(strings.Repeat("\u20ac", maxShown)), "")
	require.True(t, long.Cut)
	require.Equal(t, asText, long.Format)
	require.Less(t, len(shown(showBody([]byte(strings.Repeat("[", 9000)+strings.Repeat("]", 9000)), ""))), 1<<20)
}

func FuzzBody(f *testing.F) {
	for _, seed := range []string{"", "1", ` {"a\"\\" : [ ], "b":[null,-1e3,"{"]} `, "\"\xff\""} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		b := showBody(data, "")
		require.True(t, utf8.ValidString(shown(b)+preview(data)))
		if b.Format == asJSON {
			var want, got bytes.Buffer
			require.NoError(t, json.Compact(&want, data))
			require.NoError(t, json.Compact(&got, []byte(shown(b))))
			require.Equal(t, want.String(), got.String())
		}
	})
}
