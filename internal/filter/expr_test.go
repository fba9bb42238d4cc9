package filter

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCovers(t *testing.T) {
	tags := func(expr string) Expr { return Compile(TypeTag, expr) }
	sql := func(expr string) Expr { return Compile(TypeSQL, expr) }
	for _, c := range []struct {
		wide, narrow Expr
		covers       bool
	}{
		{tags("a || b"), tags("b"), true},
		{tags("a || b"), tags("b||a"), true},
		{tags("a"), tags("a || b"), false},
		{tags("a"), tags("b"), false},
		{tags("a"), tags("*"), false},
		{tags("*"), sql("n > 1"), true},
		{sql("n > 1"), sql("n > 1"), true},
		{sql("n > 0"), sql("n > 1"), false},
		{tags("a"), sql("TAGS = 'a'"), false},
	} {
		require.Equal(t, c.covers, c.wide.Covers(c.narrow), "%s covers %s", c.wide, c.narrow)
	}
}

func TestFilterThatCannotBeParsedSelectsEverything(t *testing.T) {
	require.True(t, Compile(TypeSQL, "n >").Match("a", ""))
	require.False(t, Compile(TypeSQL, "n > 1").Match("a", "n\x011\x02"))
}
