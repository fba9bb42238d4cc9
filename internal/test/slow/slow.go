// Package slow keeps long tests out of "go test ./...". They run with the build tag slow, which
// "make slow", "make race", "make model" and "make crash" set.
package slow

import "testing"

// Test skips a test unless the build tag slow is set. It is for tests that take more than about
// 0.2 s, and must be the first statement, where "make slow" looks for it.
func Test(t *testing.T) {
	t.Helper()
	if !enabled {
		t.Skip("runs with -tags slow")
	}
}
