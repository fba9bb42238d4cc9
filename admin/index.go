package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	indexPage  = 64 // the most that brokers return by default
	indexPages = 16

	// maxFound limits the bytes of a search: those that a broker returns, and the decompressed bodies.
	maxFound = 64 << 20
	// maxSplits limits how often a search splits a span whose page is full.
	maxSplits = 256

	dayMillis = 24 * 60 * 60 * 1000
	// indexKept is how long the description of an index is cached.
	indexKept = time.Minute
)

var errNoIndex = fmt.Errorf("the broker's index of keys and ids is turned off: %w", rocketmq.ErrUnsupported)

// index describes the key index of a server.
type index struct {
	off      bool
	files    bool  // it is known to be of the kind that all versions have
	span     int64 // the longest time that one request may search, in ms
	earliest int64 // no message is older, as far as is known
	page     int
	asked    time.Time
}

// indexAt describes the index of a server that is new enough to have a choice.
func (a *Client) indexAt(ctx context.Context, addr string) (*index, error) {
	if x, ok := a.indexes.Load(addr); ok && time.Since(x.(*index).asked) < indexKept {
		return x.(*index), nil
	}
	x := &index{span: 7 * dayMillis, earliest: time.Now().AddDate(-1, 0, 0).UnixMilli(), page: indexPage, asked: time.Now()}
	settings, err := a.settingsIfAllowed(ctx, addr)
	if err != nil {
		return nil, err
	}
	if settings != nil {
		x.files = settings["indexFileReadEnable"] != "false" // it takes precedence
		x.off = settings["messageIndexEnable"] == "false" ||
			x.files && settings["indexFileWriteEnable"] == "false" || !x.files && settings["indexRocksDBEnable"] != "true"
		if n, _ := strconv.Atoi(settings["maxMsgsNumBatch"]); n > 0 {
			x.page = min(n, indexPage)
		}
		if days, _ := strconv.Atoi(settings["maxRocksDBIndexQueryDays"]); days > 0 {
			x.span = int64(min(days, 29)) * dayMillis // brokers silently stop after 720 hours
		}
	}
	if settings != nil && !x.files {
		info, err := query(ctx, a.h.Runtime, addr, wire.ReqGetBrokerRuntimeInfo, nil, wire.DecodeKVTable)
		if unlessDenied(err) != nil {
			return nil, err
		}
		if ms, _ := strconv.ParseInt(info.Table["earliestMessageTimeStamp"], 10, 64); ms > 0 {
			x.earliest = max(ms, time.Now().AddDate(-20, 0, 0).UnixMilli())
		}
	}
	a.indexes.Store(addr, x)
	return x, nil
}

// settingsIfAllowed returns the settings of a server, or nil if it does not show them to this user.
func (a *Client) settingsIfAllowed(ctx context.Context, addr string) (map[string]string, error) {
	settings, err := a.BrokerConfig(ctx, addr)
	if errors.Is(err, rocketmq.ErrUnsupported) {
		err = nil
	}
	return settings, unlessDenied(err)
}

// search is a search for a key or id in one topic of one server.
//
// Index files return the newest entries, so it pages backwards in time. The RocksDB index of Apache 5.5 returns
// nothing for long spans, and sorts by id within an hour. There it goes span by span, and splits those whose page is full.
type search struct {
	broker, addr, topic, key string
	byID                     bool

	rt           *client.Runtime
	limit        int // records in a full page
	found        map[place]*record
	size, splits int
	gaps         bool // some records could not be reached
	damaged      bool // the server has left out some
}

// place identifies a message at a server. Those of a packed batch have the same position in the log.
type place struct{ log, queue int64 }

// lookUp returns the records that have a key or id, oldest first.
func (a *Client) lookUp(ctx context.Context, s search, p Period) ([]*record, error) {
	from, until := p.millis()
	s.rt, s.limit, s.found = a.h.Runtime, indexPage, map[place]*record{}
	// Index files round times down to seconds, and only compare the hashes of keys.
	err := a.readIndex(ctx, &s, max(from-1000, 0), until)
	if err == nil && s.damaged {
		err = fmt.Errorf("a message with the key %q is %w", s.key, errDamaged)
	}
	return slices.DeleteFunc(slices.SortedFunc(maps.Values(s.found), (*record).compare), func(r *record) bool {
		hasKey := r.id() == s.key || slices.Contains(strings.Split(r.Properties.Text(wire.PropKeys), " "), s.key)
		return !hasKey || string(r.Topic) != s.topic || r.StoreTime < from || r.StoreTime > until
	}), err
}

func (a *Client) readIndex(ctx context.Context, s *search, from, until int64) error {
	page, server, err := s.ask(ctx, from, until, "")
	if err != nil {
		return err
	}
	if server.Has(release.PlainIndex) {
		return s.goBack(ctx, page, from, until)
	}
	x, err := a.indexAt(ctx, s.addr)
	if err != nil {
		return err
	}
	switch s.limit = x.page; {
	case x.off:
		s.add(page) // from the time before
		return errNoIndex
	case x.files:
		return s.goBack(ctx, page, from, until)
	}
	// The first page does not count: this index may have ignored the times.
	until = min(until, time.Now().UnixMilli()+dayMillis) // the broker's clock may be ahead
	for from = max(from, 1); until >= from && err == nil; {
		begin := max(until-x.span+1, from)
		if until < x.earliest { // in case these are index files after all
			begin = from
		}
		err, until = s.split(ctx, begin, until), begin-1
	}
	if err == nil && s.gaps {
		err = ErrTooMany
	}
	return err
}

// ask returns one page, and the release of the server.
func (s *search) ask(ctx context.Context, from, until int64, after string) ([]*record, release.Release, error) {
	req := &wire.QueryMessageRequest{Topic: s.topic, Key: s.key, MaxNum: indexPage, Begin: from, End: until, LastKey: after}
	if s.byID {
		req.IndexType = wire.IndexByID
	}
	f, err := s.rt.ExchangeWithin(ctx, s.rt.RequestTimeout(), s.addr, &wire.Command{Code: wire.ReqQueryMessage, Ext: req})
	if err != nil {
		return nil, 0, err
	}
	if f.Code != wire.RespSuccess && f.Code != wire.RespQueryNotFound {
		return nil, 0, s.rt.Refused(wire.ReqQueryMessage, s.addr, f)
	}
	s.damaged = s.damaged || string(f.Remark) == wire.RemarkDamaged
	page, err := decodeRecords(f.Body, 0, s.broker, s.addr)
	return page, release.Of(f), err
}

// full reports whether the server may have left out records.
func (s *search) full(page []*record) bool {
	size := 0
	for _, r := range page {
		size += int(r.Size)
	}
	return len(page) >= s.limit || size >= wire.DefaultMaxFrame/2
}

// add keeps the records of a page, and reports whether any is new.
func (s *search) add(page []*record) bool {
	before := len(s.found)
	for _, r := range page {
		s.found[place{r.PhyOffset, r.QueueOffset}] = r
		s.size += int(r.Size)
	}
	return len(s.found) > before
}

func (s *search) enough() bool { return len(s.found) >= indexPages*indexPage || s.size >= maxFound }

// goBack continues after the first page of index files, which return the newest records.
func (s *search) goBack(ctx context.Context, page []*record, from, until int64) (err error) {
	for n := 1; ; n++ {
		stuck := !s.add(page) // the whole page has the same time
		if !s.full(page) {
			return nil
		}
		if stuck || n*s.limit >= indexPages*indexPage || s.enough() {
			return ErrTooMany
		}
		until = min(until, slices.MinFunc(page, (*record).compare).StoreTime)
		if page, _, err = s.ask(ctx, from, until, ""); err != nil {
			return err
		}
	}
}

// split searches a span, newest part first. It does not depend on which records a full page has.
func (s *search) split(ctx context.Context, from, until int64) error {
	if from > until {
		return nil
	}
	page, _, err := s.ask(ctx, from, until, "")
	switch {
	case err != nil:
		return err
	case len(page) > 0 && s.enough():
		return ErrTooMany
	case !s.full(page):
		s.add(page)
		return nil
	case from == until:
		return s.goOn(ctx, page, from)
	case s.splits == maxSplits:
		s.add(page)
		return ErrTooMany
	}
	s.splits++
	oldest, newest := slices.MinFunc(page, (*record).compare).StoreTime, slices.MaxFunc(page, (*record).compare).StoreTime
	at := oldest
	if oldest < from || oldest > until { // index files round
		at = from + (until-from)/2
	} else if oldest < newest {
		at += (max(min(until, time.Now().UnixMilli()), min(until, newest)) - oldest) / 2
	}
	for _, part := range [...][2]int64{{at + 1, until}, {at, at}, {from, at - 1}} {
		if err := s.split(ctx, part[0], part[1]); err != nil {
			return err
		}
	}
	return nil
}

// goOn continues after a full page whose records have the same time.
func (s *search) goOn(ctx context.Context, page []*record, at int64) (err error) {
	for progress := s.add(page); s.full(page); progress = s.add(page) {
		last := slices.MaxFunc(page, func(a, b *record) int {
			return cmp.Or(strings.Compare(a.id()+"@", b.id()+"@"), cmp.Compare(a.PhyOffset, b.PhyOffset))
		})
		after, ok := wire.IndexEntry(&last.Record, s.key)
		if !ok || s.byID || !progress || s.enough() { // brokers cannot continue a search by id
			s.gaps = true
			return nil
		}
		if page, _, err = s.ask(ctx, at, at, after); err != nil {
			return err
		}
	}
	return nil
}
