package store_test

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/crashtest"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	flipMessages = 90
	flipQueues   = 3
)

// flipRig is a store with a few files of each kind, and the log in which it reports damage.
type flipRig struct {
	*rig
	puts  []store.PutResult
	log   logtest.Log
	first *store.Store // has written the messages
}

func flipBody(i int) string { return fmt.Sprintf("%d-%s", i, strings.Repeat("x", i%40)) }

func newFlipRig(t *testing.T) *flipRig {
	r := &flipRig{}
	r.rig = newRig(t, false, func(c *store.Config) {
		c.CommitLogFileSize, c.IndexSlots, c.IndexEntries = 4<<10, 16, 40
		c.Logger = r.log.Logger(slog.LevelInfo)
	})
	r.first = r.Store
	for i := range flipMessages {
		r.puts = append(r.puts, r.put("T", int32(i%flipQueues), flipBody(i), wire.PropKeys, fmt.Sprint("k", i)))
		r.clock.Advance(200 * time.Millisecond)
	}
	require.NoError(t, r.WaitIndexed(t.Context()))
	return r
}

// flip inverts a bit of a file in the store. The store may be open.
func (r *flipRig) flip(name string, at int64, bit int) {
	f, err := r.cfg.FS.Open(filepath.Join(r.cfg.Dir, name))
	require.NoError(r.t, err)
	invert(&f.Data()[at], bit)
	require.NoError(r.t, f.Close())
}

// invert is hidden from the race detector: a disk takes no lock before it damages a file that the
// store's flusher or cleaner is reading.
//
//go:norace
//go:noinline
func invert(b *byte, bit int) { *b ^= 1 << bit }

func (r *flipRig) flipLog(phy int64, bit int) {
	at := phy % r.cfg.CommitLogFileSize
	r.flip(filepath.Join("commitlog", mfile.FileName(phy-at)), at, bit)
}

func (r *flipRig) flipUnit(message int, at int64, bit int) {
	pos := int64(message/flipQueues)*20 + at
	at = pos % r.cfg.ConsumeQueueFileSize
	r.flip(filepath.Join("consumequeue", "T", fmt.Sprint(message%flipQueues), mfile.FileName(pos-at)), at, bit)
}

// readers returns, for each way to read, the messages that it does not find. What is found must be right.
func (r *flipRig) readers(s *store.Store) map[string][]int {
	require.NoError(r.t, s.WaitIndexed(r.t.Context()))
	found := map[string]map[string]bool{"get": {}, "select": {}, "units": {}, "view": {}, "query": {}}
	note := func(reader string, b []byte) {
		for it, rec := wire.Records(b), new(wire.Record); ; {
			ok, err := it.Next(rec)
			if require.NoError(r.t, err, reader); !ok {
				return
			}
			require.True(r.t, rec.CheckBody(), reader)
			found[reader][string(rec.Body)] = true
		}
	}
	for id := range int32(flipQueues) {
		req := store.GetRequest{Topic: []byte("T"), QueueID: id, MaxMsgs: 7, Offset: s.MinOffset("T", id), Verify: s == r.first}
		for req.Offset < s.MaxOffset("T", id) {
			var sel store.Selection
			s.Select(&sel, req)
			note("select", sel.AppendTo(nil))
			sel.Release()
			b, res := s.Get(nil, req)
			note("get", b)
			require.Greater(r.t, res.NextOffset, req.Offset)
			req.Offset = res.NextOffset
		}
		for at, u, ok := s.NextUnit("T", id, 0); ok; at, u, ok = s.NextUnit("T", id, at+1) {
			s.Record(u, func(rec *wire.Record) { found["units"][string(rec.Body)] = true })
		}
	}
	missing := map[string][]int{}
	for i, p := range r.puts {
		b, _ := s.ViewMessage(nil, p.PhyOffset)
		note("view", b)
		b, _ = s.Query(nil, store.QueryRequest{Topic: []byte("T"), Key: fmt.Append(nil, "k", i), End: math.MaxInt64, Max: 8})
		note("query", b)
		for reader, bodies := range found {
			if !bodies[flipBody(i)] {
				missing[reader] = append(missing[reader], i)
			}
		}
	}
	return missing
}

// replicate copies the log to a new replica, which connects again after an error.
func (r *flipRig) replicate() *store.Store {
	replica := newRig(r.t, false, asReplica, func(c *store.Config) { c.CommitLogFileSize, c.Logger = r.cfg.CommitLogFileSize, r.cfg.Logger })
	for pos, failures := int64(0), 0; pos < r.LogRange().End; {
		c, err := r.ReadLog(pos, 700)
		require.NoError(r.t, err)
		if err, pos = replica.Receive(pos, c.Data), pos+int64(len(c.Data)); err != nil {
			failures++
			require.Less(r.t, failures, 3, "%v", err)
			pos = replica.LogRange().End
		}
		c.Release()
	}
	return replica.Store
}

// A flipped bit in any file affects at most one message, and its loss is logged. That holds while
// the store runs, after a restart, after a crash, for rebuilt queues, and on a replica.
func TestFlippedBitAffectsOneMessage(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	rounds := crashtest.Seeds(t, 400)
	for seed := range seed.Range(t, rounds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			r := newFlipRig(t)
			when := []string{"running", "closed", "killed", "rebuilt", "replica"}[rnd.IntN(5)]
			switch when {
			case "closed", "rebuilt":
				require.NoError(t, r.Close())
			case "killed":
				r.reopen() // writes the checkpoint
				r.Abandon()
			}
			victim, bit := rnd.IntN(flipMessages), rnd.IntN(8)
			p := r.puts[victim]
			kind := []string{"header", "header", "record", "filler", "unit", "unit", "index", "checkpoint"}[rnd.IntN(8)]
			at := rnd.Int64N(40)
			switch kind {
			case "header":
				r.flipLog(p.PhyOffset+at, bit)
			case "record":
				at = rnd.Int64N(p.End - p.PhyOffset)
				r.flipLog(p.PhyOffset+at, bit)
			case "filler":
				last := slices.IndexFunc(r.puts, func(p store.PutResult) bool { return p.PhyOffset >= r.cfg.CommitLogFileSize*int64(1+victim%2) }) - 1
				r.flipLog(r.puts[last].End+at%8, bit)
			case "unit":
				r.flipUnit(victim, at%20, bit)
			case "index":
				files, err := r.cfg.FS.ReadDir(filepath.Join(r.cfg.Dir, "index"))
				require.NoError(t, err)
				f := files[victim%len(files)]
				at = rnd.Int64N(f.Size)
				r.flip(filepath.Join("index", f.Name), at, bit)
			case "checkpoint":
				r.flip("checkpoint", at, bit)
			}
			if when == "rebuilt" {
				require.NoError(t, r.cfg.FS.RemoveAll(filepath.Join(r.cfg.Dir, "consumequeue")))
				require.NoError(t, r.cfg.FS.RemoveAll(filepath.Join(r.cfg.Dir, "index")))
			}
			s := r.Store
			switch when {
			case "closed", "killed", "rebuilt":
				r.open()
				s = r.Store
			case "replica":
				r.put("other", 0, "shows where a damaged last record ends")
				s = r.replicate()
			}
			story := fmt.Sprintf("%s: bit %d of byte %d in %s of message %d", when, bit, at, kind, victim)
			for reader, missing := range r.readers(s) {
				inLog, inQueue := kind == "header" || kind == "record", reader != "view" && reader != "query"
				switch {
				case kind == "index" && reader == "query": // its chains have no checksums
				case inLog && at >= 12 && at < 16 && inQueue: // it may take the place of a message in another queue
					require.Len(t, missing, 1, "%s: %s", story, reader)
				default:
					require.True(t, inLog || kind == "unit" && inQueue, "%s: %s lacks %v", story, reader, missing)
					require.Equal(t, []int{victim}, missing, "%s: %s", story, reader)
				}
				if reader == "get" && victim >= flipQueues && victim < flipMessages-flipQueues { // the others leave no gap
					require.Contains(t, r.log.String(), "damaged", story)
				}
			}
			if when != "replica" && victim < flipMessages-flipQueues {
				for id := range int32(flipQueues) {
					require.EqualValues(t, flipMessages/flipQueues, r.put("T", id, "next").QueueOffset, story)
				}
			}
		})
	}
}

// A member that catches up copies the damaged records of its leader like all others.
func TestMemberAppendsDamagedRecords(t *testing.T) {
	for _, at := range []int64{0, 3, 4, 35, 87} {
		r := newFlipRig(t)
		const victim = 5
		r.flipLog(r.puts[victim].PhyOffset+at, 2)
		log := logBytes(t, r.Store, 0, r.LogRange().End)
		for _, cut := range []int64{r.puts[victim].End, r.puts[victim+1].End} {
			member := newRig(t, false, func(c *store.Config) { c.CommitLogFileSize, c.Elected = r.cfg.CommitLogFileSize, true })
			require.NoError(t, member.ElectedLog().Append(log[:cut]))
			require.NoError(t, member.ElectedLog().Append(log[cut:]))
			member.ElectedLog().Commit(int64(len(log)))
			require.Equal(t, []int{victim}, r.readers(member.Store)["get"])
		}
	}
}

// One wrong unit must not make the cleaner take a queue, or one of its files, for expired.
func TestDamagedUnitDoesNotExpireOthers(t *testing.T) {
	r := newFlipRig(t)
	last := slices.IndexFunc(r.puts, func(p store.PutResult) bool { return p.QueueOffset == 19 })
	require.NoError(t, r.Close())
	require.NoError(t, r.cfg.FS.Remove(filepath.Join(r.cfg.Dir, "commitlog", mfile.FileName(0))))
	for bit := range 4 { // bits 12 to 15 select the file
		if r.puts[last].PhyOffset>>12&(1<<bit) != 0 {
			r.flipUnit(last, 6, 4+bit)
		}
	}
	r.open()
	first := r.MinOffset("T", 0)
	require.NoError(t, r.CleanNow(t.Context()))
	require.Less(t, r.MinOffset("T", 0), int64(19))
	_, res := r.Get(nil, store.GetRequest{Topic: []byte("T"), Offset: first, MaxMsgs: 32})
	require.EqualValues(t, 19-first, res.Count)
	require.Contains(t, r.log.String(), "damaged")
}
