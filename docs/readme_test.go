package docs_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestREADMEIsShort(t *testing.T) {
	require.LessOrEqual(t, strings.Count(pages(t)["README.md"], "\n"), 220)
}
