package console

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// What a form sends back must not change. Joiners belong to words and emoji.
func TestMarksAreEscapedExceptInFormValues(t *testing.T) {
	const page = `<a title="X">X value=&#34;X&#34; J</a><input value="K"><textarea name="body">K</textarea>X`
	require.Equal(t, strings.NewReplacer("X", `\u202e\u061c\u2066\x1b\u0085`, "K", "\u202e", "J", "\u200d").Replace(page),
		escapeMarksInHTML(strings.NewReplacer("X", "\u202e\u061c\u2066\x1b\u0085", "K", "\u202e", "J", "\u200d").Replace(page)))
}
