package store_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
)

// The rig checks that no file stays mapped.
func TestSelectionOutlivesItsFiles(t *testing.T) {
	r := newRig(t, true)
	for _, body := range numbered(strings.Repeat("x", 3000), 6) {
		r.put("T", 0, body)
	}
	r.settle()
	req := store.GetRequest{Topic: []byte("T"), MaxMsgs: 32}
	want, res := r.Get(nil, req)
	require.EqualValues(t, 6, res.Count)

	var sel store.Selection
	require.Equal(t, res, r.Select(&sel, req))
	require.NoError(t, r.DropFirstLogFile())
	require.NoError(t, r.Close())
	require.Equal(t, len(want), sel.Size())
	require.Equal(t, want, sel.AppendTo(nil))
	sel.Release()
	require.Empty(t, sel.AppendTo(nil))
}
