package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Tags must decide how absent, null and repeated members are read, and which are written.
func TestBodyTags(t *testing.T) {
	type body struct {
		Replaced []int32           `body:"r"`
		Appended []int32           `body:"a,append"`
		Merged   map[string]int64  `body:"m"`
		Texts    map[string]string `body:"t"`
		Name     string            `body:"n,omitzero,or=name"`
		Any      bool              `body:"e,nonempty"`
	}
	for _, in := range []string{`null`, `{}`, `{"a":null,"e":null,"m":null,"n":null,"r":null,"t":null}`} {
		got, err := decodeBody[body]([]byte(in), "test")
		require.NoError(t, err)
		require.Equal(t, body{Merged: map[string]int64{}}, got, in)
		require.Equal(t, `{"a":[],"e":{},"m":{},"r":[],"t":{}}`, string(appendBody(nil, &got)))
	}

	in := `{"r":[1],"r":[2],"a":[1],"a":[2],"m":{"y":1},"m":{"x":2},"t":{"y":1},"t":{"x":2},"name":"N","e":{0:1}}`
	got, err := decodeBody[body]([]byte(in), "test")
	require.NoError(t, err)
	require.True(t, got.Any)
	require.Equal(t, `{"a":[1,2],"e":{},"m":{"x":2,"y":1},"n":"N","r":[2],"t":{"x":"2"}}`, string(appendBody(nil, &got)))
}
