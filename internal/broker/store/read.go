package store

import (
	"math"

	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// maxGetBytes limits a single Get regardless of the settings.
const maxGetBytes = 128 << 20

// Get appends records of a queue to dst and returns it with a description of the
// result. It only returns records that have been dispatched, never waits for new
// ones, and allocates nothing except for dst and a filter. Limits and offsets are
// those of Apache's DefaultMessageStore.
func (s *Store) Get(dst []byte, req GetRequest) ([]byte, GetResult) {
	var rec *wire.Record
	if req.Filter != nil {
		rec = new(wire.Record)
	}
	res := s.read(&req, rec, func(_ *mfile.File, b []byte) { dst = append(dst, b...) })
	return dst, res
}

// read passes each requested record to found, with its file. It decodes into rec for the filter.
func (s *Store) read(req *GetRequest, rec *wire.Record, found func(*mfile.File, []byte)) GetResult {
	if s.closed.Load() {
		return GetResult{Status: Unavailable, NextOffset: req.Offset}
	}
	q := s.queues.findBytes(req.Topic, req.QueueID)
	if q == nil {
		return GetResult{Status: NoMessageInQueue} // Apache creates the queue
	}
	// Load the maximum first. The first unit of a queue may have an offset above 0, and
	// then the minimum is set before the maximum.
	res := GetResult{MaxOffset: q.cq.Max()}
	res.MinOffset = q.cq.Min()
	off := req.Offset
	switch {
	case res.MaxOffset == 0:
		res.Status = NoMessageInQueue
	case off < res.MinOffset:
		res.Status, res.NextOffset = OffsetTooSmall, res.MinOffset
	case off == res.MaxOffset:
		res.Status, res.NextOffset = OffsetOverflowOne, off
	case off > res.MaxOffset:
		res.Status, res.NextOffset = OffsetOverflowBadly, res.MaxOffset
	default:
		v := q.cq.View(off)
		defer v.Release()
		if v.Len() == 0 {
			res.Status, res.NextOffset = OffsetFoundNull, (off/q.cq.FileUnits()+1)*q.cq.FileUnits()
			break
		}
		return s.readUnits(req, v, res, rec, found)
	}
	return res
}

// readUnits is read for a view of one consume queue file, which starts
// at the requested unit.
func (s *Store) readUnits(req *GetRequest, v cq.View, res GetResult, rec *wire.Record, found func(*mfile.File, []byte)) GetResult {
	var (
		log     = logReader{log: s.log}
		end     = s.log.visible.Load()
		skipTo  = int64(math.MinInt64) // records before this log position are gone
		examine = max(s.cfg.FilterBytes/cq.UnitSize, int(req.MaxMsgs))
		last    int64 // log position of the last examined unit
		size    int   // of the records found
	)
	defer log.release()
	res.Status, res.NextOffset = NoMatchedMessage, req.Offset
	for i := 0; i < v.Len() && i < examine; i++ {
		u := v.At(i)
		if s.reachedLimit(&res, req, u, size, end) {
			break
		}
		last = u.Phy
		res.NextOffset = req.Offset + int64(i) + 1
		if u.Phy < skipTo {
			continue
		}
		if req.Filter != nil && !req.Filter.MatchCode(u.Tags) {
			if res.Count == 0 {
				res.Status = NoMatchedMessage
			}
			continue
		}
		b := log.record(u)
		if b == nil {
			if res.Count == 0 {
				res.Status = MessageWasRemoving
			}
			skipTo = u.Phy - u.Phy%s.cfg.CommitLogFileSize + s.cfg.CommitLogFileSize
			continue
		}
		skipTo = math.MinInt64
		if req.Filter != nil {
			if _, err := wire.DecodeRecord(b, rec); err != nil || !req.Filter.MatchRecord(rec) {
				if res.Count == 0 {
					res.Status = NoMatchedMessage
				}
				continue
			}
		}
		found(log.f, b)
		size += len(b)
		res.Status = Found
		res.Count++
	}
	res.SuggestSlave = end-last > s.cfg.MemoryBytes
	return res
}

// reachedLimit reports whether a Get that already has n bytes ends before unit u.
func (s *Store) reachedLimit(res *GetResult, req *GetRequest, u cq.Unit, n int, end int64) bool {
	if res.Count == 0 {
		return false
	}
	bytes, count := s.cfg.MemoryTransferBytes, s.cfg.MemoryTransferCount
	if end-u.Phy > s.cfg.MemoryBytes {
		bytes, count = s.cfg.DiskTransferBytes, s.cfg.DiskTransferCount
	}
	n += int(u.Size)
	return res.Count >= req.MaxMsgs || int(res.Count) >= count || n > bytes || n > maxGetBytes
}

// logReader reads records of which most are in the same file, and keeps that file
// acquired.
type logReader struct {
	log *commitLog
	f   *mfile.File
	b   []byte // the written part of f
}

// record returns the record that a unit points to, valid until the next call or
// release. It returns nil if the log does not have it.
func (r *logReader) record(u cq.Unit) []byte {
	b := r.at(u.Phy)
	if u.Size < minRecord || int64(u.Size) > int64(len(b)) || recordSize(b) != int(u.Size) {
		return nil
	}
	return b[:u.Size]
}

// at returns the written part of a file from log position phy on, valid until the
// next call or release. It returns nil if the log does not have it.
func (r *logReader) at(phy int64) []byte {
	if r.f == nil || phy < r.f.Start() || phy >= r.f.Start()+int64(len(r.b)) {
		r.release()
		end := r.log.visible.Load()
		if phy < 0 || phy >= end {
			return nil
		}
		if r.f = r.log.seq.Acquire(phy); r.f == nil {
			return nil
		}
		r.b = r.f.Data()[:min(end, r.f.End())-r.f.Start()]
	}
	return r.b[phy-r.f.Start():]
}

func (r *logReader) release() {
	if r.f != nil {
		r.f.Release()
		r.f, r.b = nil, nil
	}
}

// ViewMessage appends the record at a log position to dst; false if there is none.
func (s *Store) ViewMessage(dst []byte, phy int64) ([]byte, bool) {
	f, b := s.log.acquire(phy)
	if f == nil {
		return dst, false
	}
	defer f.Release()
	var r wire.Record
	what, n, _ := scan(b, phy, false, &r)
	if what != foundRecord {
		return dst, false
	}
	return append(dst, b[:n]...), true
}
