// Package released checks that a program still has the commands, flags and configuration keys of its
// earlier releases. Its test runs a program with the SDK's deprecated names.
package released

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// File lists what has been released, one item a line. It is relative to the program's package.
const File = "testdata/released.txt"

// Check fails the test for each line of [File] that is not in current. With extend, it also adds the
// new items to the file. It never removes any.
func Check(t *testing.T, current []string, extend bool) {
	t.Helper()
	text, err := os.ReadFile(File)
	if err != nil {
		t.Fatal(err)
	}
	items := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	for _, item := range items {
		if !slices.Contains(current, item) {
			t.Errorf("released, but missing now: %s", item)
		}
	}
	if extend {
		items = slices.Compact(slices.Sorted(slices.Values(append(items, current...))))
		if err := os.WriteFile(File, []byte(strings.Join(items, "\n")+"\n"), 0o666); err != nil {
			t.Fatal(err)
		}
	}
}
