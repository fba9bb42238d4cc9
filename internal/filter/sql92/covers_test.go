package sql92_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/filter/sql92"
)

func TestCovers(t *testing.T) {
	for _, c := range []struct {
		wide, narrow string
		want         bool
	}{
		{"a = 'x' OR a = 'y'", "a = 'x'", true},
		{"b = 'y' OR a = 'x'", "a = 'x'", true},
		{"a IN ('x', 'y')", "a = 'y'", true},
		{"a IN ('x', 'y', 'z')", "a = 'z' OR a IN ('x')", true},
		{"n > 5", "a = 'x' AND n > 5", true},
		{"n > 5 AND a IN ('x', 'y')", "a = 'x' AND n > 5", true},
		{"n > 5 OR m > 1 OR a = 'x'", "n > 5 OR m > 1", true},
		{"(a = 'x' AND n > 5) OR b = 'y'", "a = 'x' AND n > 5", true},
		{"n > 5 OR a = 'x'", "a = 'x'", false}, // It fails if n is no number.
		{"a = 'x'", "a = 'x' OR a = 'y'", false},
		{"b = 'x'", "a = 'x'", false},
		{"a IN ('x', 'y')", "a IN ('y', 'z')", false},
		{"a NOT IN ('x', 'y')", "a NOT IN ('x')", false},
		{"a = 'x' AND n > 5", "a = 'x'", false},
		{"n > 6", "n > 5", false},
	} {
		wide, err := sql92.Compile(c.wide)
		require.NoError(t, err)
		narrow, err := sql92.Compile(c.narrow)
		require.NoError(t, err)
		assert.Equal(t, c.want, wide.Covers(narrow), "%s covers %s", c.wide, c.narrow)
	}
}
