package store_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func withLargeFiles(c *store.Config) {
	c.CommitLogFileSize, c.ConsumeQueueFileSize = 2<<20, 10_000*20
}

// zerosIn returns values of properties that look like what a power failure leaves. Together they
// put zeros at every place of a sector, and at the end of many pages.
func zerosIn() []string {
	values := []string{strings.Repeat("\x00", 1024), "v" + strings.Repeat("\x00", 2*mfile.PageSize) + "v"}
	for i := range 4096 {
		values = append(values, strings.Repeat("v", i%7)+strings.Repeat("\x00", 8)+"v")
	}
	return append(values, "ends with\x00")
}

func (r *rig) values(topic string) (values []string) {
	r.t.Helper()
	r.settle()
	for _, rec := range r.records(topic, 0, 0) {
		values = append(values, rec.Properties.Text("name"))
	}
	return values
}

// changeLog changes the first file of the log, which must not be open.
func (r *rig) changeLog(change func(b []byte)) {
	r.t.Helper()
	path := filepath.Join(r.cfg.Dir, "commitlog", mfile.FileName(0))
	b, err := r.cfg.FS.ReadFile(path)
	require.NoError(r.t, err)
	change(b)
	require.NoError(r.t, r.cfg.FS.WriteFile(path, b))
}

// foreignLog returns the log of a broker that adds no checksums, from position phy on. Only Apache
// 4.9 does not terminate the properties.
func foreignLog(phy int64, values []string, terminated bool) (log []byte) {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	for i, value := range values {
		r := wire.Record{
			Topic: []byte("foreign"), Body: []byte("body"), Properties: wire.AppendProperty(nil, "name", value),
			QueueOffset: int64(i), PhyOffset: phy + int64(len(log)), BornHost: host, StoreHost: host, StoreTime: start.UnixMilli() + 1000,
		}
		if !terminated {
			r.Properties = r.Properties[:len(r.Properties)-1]
		}
		log = wire.AppendRecord(log, &r)
	}
	return log
}

// useAsOtherBroker does what a broker of Apache's or of an earlier release does until it is killed.
func (r *rig) useAsOtherBroker(phy int64, log []byte) {
	r.t.Helper()
	lock, err := r.cfg.FS.ReadFile(filepath.Join(r.cfg.Dir, "lock"))
	require.NoError(r.t, err)
	copy(lock, "lock")
	require.NoError(r.t, r.cfg.FS.WriteFile(filepath.Join(r.cfg.Dir, "lock"), lock))
	r.changeLog(func(b []byte) { copy(b[phy:], log) })
}

// requireHolesAreFound checks that the log ends before a new record that loses a sector.
func (r *rig) requireHolesAreFound(value string) {
	r.t.Helper()
	r.put("T", 0, "after the last flush")
	res := r.put("T", 0, "torn", "name", strings.Repeat("v", 2000)+value)
	r.put("T", 0, "later")
	r.Abandon()
	r.changeLog(func(b []byte) { clear(b[(res.PhyOffset+1000)&^511:][:512]) })
	r.open()
	require.Equal(r.t, res.PhyOffset, r.LogRange().End)
}

func TestRecoveryKeepsTheSendersZeros(t *testing.T) {
	r := newRig(t, false, withLargeFiles)
	values := zerosIn()
	for _, value := range values {
		r.put("T", 0, "body", "name", value)
	}
	inBatch := message("batch", 0, "")
	inBatch.Body = wire.AppendBatchItem(nil, 0, []byte("with"), wire.AppendProperty(nil, "name", values[0]))
	inBatch.Body = wire.AppendBatchItem(inBatch.Body, 0, []byte("without"), wire.AppendProperty(nil, "name", "v"))
	res, _ := r.PutBatch(inBatch, nil, nil)
	require.NoError(t, res.Err)
	for _, restart := range []func(*rig){(*rig).kill, (*rig).kill, (*rig).reopen} {
		restart(r)
		require.Equal(t, values, r.values("T"))
		require.Equal(t, []string{values[0], "v"}, r.values("batch"))
	}
	require.Empty(t, r.records("batch", 0, 1)[0].Properties.Text(wire.PropCRC32), "it needs no checksum")
	r.requireHolesAreFound("\x00")
}

// A retry or a timer stores the properties of a record again, with the checksum of that record.
func TestChecksumOfACopyIsReplaced(t *testing.T) {
	r := newRig(t, false)
	m := message("T", 0, "body", "name", "\x00")
	for i := range int64(3) {
		res, _ := r.Put(m, nil)
		require.NoError(t, res.Err)
		r.kill()
		m.Properties = wire.AppendProperty(slices.Clone(r.records("T", 0, i)[0].Properties), "more", "v")
		require.Equal(t, 1, bytes.Count(m.Properties, []byte(wire.PropCRC32)))
	}
}

func TestChecksumLowersNoLimit(t *testing.T) {
	r := newRig(t, false, withLargeFiles, func(c *store.Config) { c.MaxMessageSize, c.LimitRecords = 40_000, true })
	longest := strings.Repeat("\x00", wire.MaxProperties-len("name\x01\x02"))
	var values []string
	for short := range wire.RecordCRCSize + 2 {
		values = append(values, longest[short:])
		r.put("T", 0, "body", "name", longest[short:])
		r.kill()
	}
	require.Equal(t, values, r.values("T"))

	res := r.put("T", 0, "", "name", "v")
	r.put("T", 0, strings.Repeat("b", r.cfg.MaxMessageSize-int(res.End-res.PhyOffset)), "name", "\x00")
	r.kill()
	r.requireHolesAreFound("v")
}

func TestRecoveryKeepsTheZerosOfOtherBrokers(t *testing.T) {
	for _, terminated := range []bool{true, false} {
		for name, stop := range map[string]func(*rig){"closed": func(r *rig) { require.NoError(t, r.Close()) }, "killed": func(r *rig) { r.Abandon() }} {
			t.Run(fmt.Sprintf("terminated=%v, after ours was %s", terminated, name), func(t *testing.T) {
				r := newRig(t, false, withLargeFiles)
				end := r.put("T", 0, "own").End
				stop(r)
				r.useAsOtherBroker(end, foreignLog(end, zerosIn(), terminated))
				require.NoError(t, r.cfg.FS.WriteFile(filepath.Join(r.cfg.Dir, "abort"), nil))
				r.open()
				for _, restart := range []func(*rig){func(*rig) {}, (*rig).kill, (*rig).reopen, (*rig).kill} {
					restart(r)
					require.Equal(t, zerosIn(), r.values("foreign"))
				}
				r.requireHolesAreFound("v")
			})
		}
	}
}

// The power has failed before an earlier release's change of the lock file had reached the disk.
func TestRecoveryKnowsAnEarlierReleaseByItsAbortFile(t *testing.T) {
	r := newRig(t, false, withLargeFiles)
	end := r.put("T", 0, "own").End
	require.NoError(t, r.Close())
	r.changeLog(func(b []byte) { copy(b[end:], foreignLog(end, zerosIn(), true)) })
	require.NoError(t, r.cfg.FS.WriteFile(filepath.Join(r.cfg.Dir, "abort"), []byte("1234")))
	r.open()
	r.kill()
	require.Equal(t, zerosIn(), r.values("foreign"))
	r.requireHolesAreFound("v")
}

// A broker that terminates all properties was killed while it wrote its last record.
func TestRecoveryRemovesTheIncompleteRecordOfAnotherBroker(t *testing.T) {
	r := newRig(t, false)
	end := r.put("T", 0, "own").End
	r.Abandon()
	log := foreignLog(end, []string{"whole", "incomplete"}, true)
	r.useAsOtherBroker(end, log[:len(log)-3])
	require.NoError(t, r.cfg.FS.WriteFile(filepath.Join(r.cfg.Dir, "abort"), []byte("1234")))
	r.open()
	require.Equal(t, []string{"whole"}, r.values("foreign"))
}

// The record before it is terminated, but has another writer.
func TestRecoveryKeepsTheOnlyRecordOfApache49(t *testing.T) {
	values := []string{"ends with\x00"}
	for _, replica := range []bool{false, true} {
		r := newRig(t, false)
		end := r.put("T", 0, "own", "name", "v").End
		if replica {
			require.NoError(t, r.Follow(t.Context()))
			require.NoError(t, r.Receive(end, foreignLog(end, values, false)))
			r.Abandon()
		} else {
			r.Abandon()
			r.useAsOtherBroker(end, foreignLog(end, values, false))
		}
		r.open()
		require.Equal(t, values, r.values("foreign"))
	}
}

func TestReplicaKeepsTheZerosOfAnOlderMaster(t *testing.T) {
	for _, terminated := range []bool{true, false} {
		log := foreignLog(0, zerosIn(), terminated)
		r := newRig(t, false, withLargeFiles, asReplica)
		for part := range slices.Chunk(log, 100_000) {
			require.NoError(t, r.Receive(r.Received(), part))
		}
		for range 2 {
			r.kill()
			require.Equal(t, zerosIn(), r.values("foreign"))
		}

		member := newRig(t, false, withLargeFiles, func(c *store.Config) { c.Elected, c.SyncFlush = true, true })
		require.NoError(t, member.ElectedLog().Append(log))
		for _, restart := range []func(*rig){(*rig).kill, (*rig).kill} {
			restart(member)
			require.Equal(t, int64(len(log)), member.ElectedLog().Stored())
		}
	}
}

// The disk has lost a part that was flushed long ago. That is damage, not the end of the log.
func TestRecoveryContinuesAfterFlushedZeros(t *testing.T) {
	for _, lost := range []int{0, 3} {
		r := newRig(t, false, withLargeFiles)
		var puts []store.PutResult
		for range 8 {
			puts = append(puts, r.put("T", 0, strings.Repeat("b", 1000)))
		}
		r.reopen()
		r.put("later", 0, "confirmed")
		r.Abandon()
		r.changeLog(func(b []byte) { clear(b[puts[lost].PhyOffset:puts[lost+1].End]) })
		r.open()
		require.Equal(t, []string{"confirmed"}, r.bodies("later", 0, 0))
		require.Equal(t, int64(len(puts)), r.MaxOffset("T", 0))
		require.Positive(t, r.Stats().Damaged)
	}
}

// A body contains a whole record for that very place, with an old store time.
func TestRecoveryTakesNoRecordFromABody(t *testing.T) {
	r := newRig(t, false)
	r.clock.Advance(10_000_000_000)
	first := r.put("T", 0, "first")
	r.reopen()
	const bodyAt = 88
	inner := foreignLog(first.End+bodyAt, []string{"never sent"}, true)
	outer := r.put("T", 0, string(inner)+strings.Repeat("b", 2000))
	r.Abandon()
	r.changeLog(func(b []byte) { clear(b[1024:outer.End]) })
	r.open()
	require.Equal(t, first.End, r.LogRange().End)
	require.Equal(t, []string{"T"}, r.Topics())
}

func TestRecoveryCountsWhatItRemoves(t *testing.T) {
	for name, lost := range map[string][2]int64{"in a body": {512, 1024}, "at a header": {0, 512}} {
		t.Run(name, func(t *testing.T) {
			var logged logtest.Log
			r := newRig(t, true, func(c *store.Config) {
				c.Logger = logged.Logger(slog.LevelWarn)
			})
			var last store.PutResult
			for range 20 {
				last = r.put("T", 0, strings.Repeat("b", 1000), "name", "v")
			}
			r.kill()
			r.Abandon()
			require.Empty(t, logged.String(), "nothing was removed")
			require.NoError(t, r.cfg.FS.Remove(filepath.Join(r.cfg.Dir, "checkpoint")))
			r.changeLog(func(b []byte) { clear(b[lost[0]:lost[1]]) })
			r.open()
			r.Abandon()
			require.Contains(t, logged.String(), fmt.Sprintf("phy=0 bytes=%d intactRecords=19", last.End))
		})
	}
}
