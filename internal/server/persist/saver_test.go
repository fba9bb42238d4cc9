package persist_test

import (
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

var start = time.UnixMilli(1_700_000_000_000)

// number is a table of one number.
type number struct{ atomic.Int64 }

func (n *number) Encode() []byte { return []byte(`{"n":` + strconv.FormatInt(n.Load(), 10) + `}`) }

func (n *number) Decode(data []byte) error {
	text := strings.NewReplacer("\n", "", "\t", "").Replace(string(data))
	v, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(text, `{"n":`), "}"), 10, 64)
	n.Store(v)
	return err
}

// rig is a saver of one table in memory.
type rig struct {
	*persist.Saver
	files   persist.Files
	table   *number
	flushed atomic.Int64
	log     logtest.Log
}

func open(t *testing.T, files persist.Files, change ...func(*persist.File)) *rig {
	t.Helper()
	r := &rig{files: files, table: &number{}}
	f := persist.File{Name: "n.json", Table: r.table}
	for _, c := range change {
		c(&f)
	}
	s, err := persist.Open(files, []persist.File{f}, r.flushed.Load, r.log.Logger(slog.LevelInfo))
	require.NoError(t, err)
	r.Saver = s
	return r
}

// saved is the number in the file.
func (r *rig) saved(t *testing.T) int64 {
	t.Helper()
	data, err := r.files.ReadFile("n.json")
	require.NoError(t, err)
	n := &number{}
	require.NoError(t, n.Decode(data))
	return n.Load()
}

// await waits until the file has a number. It is missing for a moment while it is replaced.
func (r *rig) await(t *testing.T, want int64) {
	t.Helper()
	require.Eventually(t, func() bool {
		data, err := r.files.ReadFile("n.json")
		n := &number{}
		return err == nil && n.Decode(data) == nil && n.Load() == want
	}, 10*time.Second, time.Millisecond)
}

func TestSaver(t *testing.T) {
	files := memory()
	r := open(t, files)
	require.False(t, r.Found(r.table))
	for i := range int64(3) { // a saver can stop and start again
		r.Start(start)
		r.table.Store(10 * i)
		r.Save(t.Context(), r.table)
		require.Equal(t, 10*i, r.saved(t))
		r.Stop()
		r.table.Store(10*i + 1)
		r.Save(t.Context(), r.table) // nobody is there to do it, so it does not wait
		require.Equal(t, 10*i, r.saved(t))
		require.NoError(t, r.SaveAll())
		require.Equal(t, 10*i+1, r.saved(t))
	}
	r = open(t, files)
	require.True(t, r.Found(r.table))
	require.EqualValues(t, 21, r.table.Load())
}

func TestTableIsSavedRegularly(t *testing.T) {
	r := open(t, memory(), func(f *persist.File) { f.Every = 5 * time.Second })
	r.Start(start)
	defer r.Stop()
	r.Save(t.Context(), r.table)
	r.table.Store(7)
	r.Tick(start.Add(4 * time.Second))
	r.Stop()
	require.Zero(t, r.saved(t), "too early")
	r.Start(start)
	r.Tick(start.Add(5 * time.Second))
	r.await(t, 7)
}

// A table that depends on the commit log is never ahead of what is on disk.
func TestTableWaitsForTheLog(t *testing.T) {
	var end atomic.Int64
	r := open(t, memory(), func(f *persist.File) { f.LogEnd = end.Load })
	require.NoError(t, r.SaveAll())
	set := func(n, logEnd int64) { end.Store(logEnd); r.table.Store(n) }

	set(1, 1000)
	r.flushed.Store(999)
	require.ErrorIs(t, r.SaveAll(), persist.ErrNotFlushed)
	require.Zero(t, r.saved(t))
	set(2, 2000)
	r.flushed.Store(1500)
	require.NoError(t, r.SaveAll())
	require.EqualValues(t, 1, r.saved(t), "the state that may be saved")
	r.flushed.Store(1999)
	require.ErrorIs(t, r.SaveAll(), persist.ErrNotFlushed)
	set(3, 3000)
	r.flushed.Store(3000)
	require.NoError(t, r.SaveAll())
	require.EqualValues(t, 3, r.saved(t), "the newest if it may be saved")
}

func TestSaverTriesAgain(t *testing.T) {
	files := &crashing{Files: memory(), left: 0}
	r := open(t, files)
	r.Start(start)
	r.table.Store(5)
	r.Save(t.Context(), r.table)
	r.Stop()
	require.Contains(t, r.log.String(), "state not saved")
	files.left = 1000
	r.Start(start)
	r.Tick(start)
	r.await(t, 5)
	r.Stop()
}
