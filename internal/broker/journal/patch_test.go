package journal

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// offsets returns a table with n rows.
func offsets(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `"topic@group%d":{"0":%d},`, i, i)
	}
	return "{" + b.String() + "}"
}

func TestPatchOfOneChangeIsSmall(t *testing.T) {
	const row = `"topic@group5000":{"0":5000},`
	old := offsets(10_000)
	for name, rows := range map[string]string{"changed": `"topic@group5000":{"0":123456},`, "added": row + `"new":{},`, "removed": ""} {
		t.Run(name, func(t *testing.T) {
			doc := strings.Replace(old, row, rows, 1)
			patch := diff([]byte(old), []byte(doc))
			require.Less(t, len(patch), 80)
			got, err := apply([]byte(old), patch)
			require.NoError(t, err)
			require.Equal(t, doc, string(got))

			_, err = apply([]byte(strings.Replace(old, "group1", "group2", 1)), patch)
			require.ErrorIs(t, err, errDamaged, "the patch is for another version")
		})
	}
}

func FuzzDiff(f *testing.F) {
	f.Add([]byte("{a}{b}{c}"), []byte("{c}{x}{a}{a}y"))
	f.Add([]byte(""), []byte("}}"))
	f.Add([]byte("a}"), []byte(""))
	f.Fuzz(func(t *testing.T, old, doc []byte) {
		got, err := apply(old, diff(old, doc))
		require.NoError(t, err)
		require.Equal(t, string(doc), string(got))
	})
}

func FuzzApply(f *testing.F) {
	f.Add([]byte("{a}{b}"), diff([]byte("{a}{b}"), []byte("{b}{c}{a}")))
	f.Add([]byte("a"), []byte("\x01\x00\x00\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, old, patch []byte) {
		before := string(old)
		if doc, err := apply(old, patch); err != nil {
			require.Nil(t, doc)
		}
		require.Equal(t, before, string(old))
	})
}

// Records are separated by newlines here. A damaged update changes nothing, and a copy repairs everything.
func FuzzReader(f *testing.F) {
	whole := appendDoc([]byte{flagFirst | flagLast | flagCopy, 0}, "a", nil, []byte("{1}"))
	update := appendDoc(nil, "a", []byte("{1}"), []byte("{1}{2}"))
	f.Add(fmt.Appendf(nil, "%s\n%c%s\n%c%s", whole, flagFirst, update[:3], flagLast, update[3:]))
	f.Add(fmt.Appendf(nil, "%s\n%c%s%s\n", whole, flagFirst|flagLast, update, update[:5]))
	st := openStore(f)
	f.Fuzz(func(t *testing.T, records []byte) {
		r := newReader(st, slog.New(slog.DiscardHandler))
		for body := range bytes.SplitSeq(records, []byte("\n")) {
			if before := maps.Clone(r.docs); r.add(body) != nil {
				require.Equal(t, before, r.docs)
			}
		}
		require.NoError(t, r.add(whole))
		require.Equal(t, map[string][]byte{"a": []byte("{1}")}, r.docs)
	})
}
