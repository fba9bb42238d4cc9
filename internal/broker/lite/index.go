// Package lite has the state behind lite topics, which is all in memory: where their messages are (index.go), and who
// follows them (followers.go). Package pop serves the requests.
//
// A message is stored in a queue of its parent, with its offset in the lite topic as a property, as at Apache's
// broker. So the index can be rebuilt from the parent, and offsets stay the same when old messages are deleted.
package lite

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// sweepEvery is how often deleted messages and expired lite topics leave the index, while it is in use.
const sweepEvery = time.Minute

// Index finds the messages of lite topics. All methods are safe for concurrent use.
type Index struct {
	store   *store.Store
	topics  *topics.Table
	clock   clock.Clock
	deleted func(queue string)

	turn    run.Turn                      // guards all below, and is held while a message is stored
	parents map[string]map[string]*stream // those that have been read
	swept   time.Time
}

type stream struct {
	places []place // sorted, and never empty
	stored int64   // the time of the last message
}

// place is where a message is in its lite topic, and in its parent.
type place struct {
	lite, offset int64
	queue        int32
}

func (s *stream) end() int64 {
	if s == nil {
		return 0
	}
	return s.places[len(s.places)-1].lite + 1
}

// NewIndex returns an empty index. deleted gets the light queue of each lite topic that is removed.
func NewIndex(st *store.Store, t *topics.Table, c clock.Clock, deleted func(queue string)) *Index {
	return &Index{store: st, topics: t, clock: c, deleted: deleted, turn: run.NewTurn(), parents: map[string]map[string]*stream{}}
}

// Rebuild reads all parents again. All their messages must have been dispatched.
func (x *Index) Rebuild() (parents int) {
	x.turn.Take()
	defer x.turn.Release()
	clear(x.parents)
	for _, name := range x.store.Topics() {
		if t := x.topics.Lookup(name); t != nil && t.Lite {
			x.streams(name)
			parents++
		}
	}
	return parents
}

// streams returns those of a parent, which it reads at the first call. The caller has the turn.
func (x *Index) streams(parent string) map[string]*stream {
	if x.parents[parent] == nil {
		x.parents[parent], x.swept = x.read(parent), time.Time{}
	}
	if now := x.clock.Now(); now.Sub(x.swept) >= sweepEvery {
		x.swept = now
		for name, all := range x.parents {
			x.sweep(name, all, now)
		}
	}
	return x.parents[parent]
}

func (x *Index) read(parent string) map[string]*stream {
	type found struct {
		place
		name        string
		phy, stored int64
	}
	var all []found
	for _, id := range x.store.Queues(parent) {
		for at, u, ok := x.store.NextUnit(parent, id, 0); ok; at, u, ok = x.store.NextUnit(parent, id, at+1) {
			x.store.Record(u, func(r *wire.Record) {
				if name, offset, ok := placeOf(r.Properties); ok {
					all = append(all, found{place{offset, at, id}, name, u.Phy, r.StoreTime})
				}
			})
		}
	}
	slices.SortFunc(all, func(a, b found) int { return cmp.Compare(a.phy, b.phy) })
	streams := map[string]*stream{}
	for _, f := range all {
		s := streams[f.name]
		if s == nil || f.lite < s.end() { // it has expired, and begun again
			s = new(stream)
			streams[strings.Clone(f.name)] = s
		}
		s.places, s.stored = append(s.places, f.place), f.stored
	}
	return streams
}

// placeOf returns the lite topic of a stored message, and its offset there. Those that Put has not stored have what their sender set.
func placeOf(p wire.Properties) (name string, offset int64, ok bool) {
	name, offset, ok = wire.LitePlace(p.Text(wire.PropInnerMultiDispatch), p.Text(wire.PropInnerMultiOffset))
	return name, offset, ok && name == p.Text(wire.PropLiteTopic)
}

func (x *Index) sweep(parent string, all map[string]*stream, now time.Time) {
	minutes, lowest := 0, map[int32]int64{}
	if t := x.topics.Lookup(parent); t != nil {
		minutes = wire.IntAttribute(t.Attributes, wire.AttrLiteExpiration, 0)
	}
	for _, id := range x.store.Queues(parent) {
		lowest[id] = x.store.MinOffset(parent, id)
	}
	for name, s := range all {
		kept := slices.IndexFunc(s.places, func(p place) bool { return p.offset >= lowest[p.queue] })
		if kept < 0 || minutes > 0 && now.Sub(time.UnixMilli(s.stored)) > time.Duration(minutes)*time.Minute {
			delete(all, name)
			x.deleted(wire.LightQueue(parent, name))
		} else {
			s.places = s.places[kept:]
		}
	}
}

// DeleteParent removes all lite topics of a topic.
func (x *Index) DeleteParent(parent string) {
	x.turn.Take()
	defer x.turn.Release()
	for name := range x.parents[parent] {
		x.deleted(wire.LightQueue(parent, name))
	}
	delete(x.parents, parent)
}

// Put is [store.Store.Put] for the next message of a lite topic.
func (x *Index) Put(m *store.Message, name string, w store.Waiter) (store.PutResult, bool) {
	parent, queue := string(m.Topic), m.QueueID // w may reuse m before the store returns
	x.turn.Take()
	defer x.turn.Release()
	all := x.streams(parent)
	s := all[name]
	next := s.end()
	m.Properties = wire.Properties(m.Properties).Without(nil, wire.PropInnerMultiDispatch, wire.PropInnerMultiOffset)
	m.Properties = wire.AppendProperty(m.Properties, wire.PropInnerMultiDispatch, wire.LightQueue(parent, name))
	m.Properties = wire.AppendProperty(m.Properties, wire.PropInnerMultiOffset, strconv.FormatInt(next, 10))
	res, later := x.store.Put(m, w)
	if res.Status.Stored() {
		if s == nil {
			s = new(stream)
			all[name] = s
		}
		s.places, s.stored = append(s.places, place{next, res.QueueOffset, queue}), res.StoreTime
	}
	return res, later
}

// Range describes a lite topic. All is 0 for one that does not exist.
type Range struct {
	First, End int64
	Stored     int64 // the time of the last message
	Warm       bool  // the message at offset 0 is in memory
}

// Range returns that of a lite topic.
func (x *Index) Range(parent, name string) Range {
	x.turn.Take()
	defer x.turn.Release()
	s := x.streams(parent)[name]
	if s == nil {
		return Range{}
	}
	p := s.places[0]
	tooNewToRead := p.offset >= x.store.MaxOffset(parent, p.queue)
	inMemory := tooNewToRead || x.store.MessageInMemory(parent, p.queue, p.offset)
	return Range{p.lite, s.end(), s.stored, p.lite == 0 && inMemory}
}

// Read appends up to limit records from an offset on, and returns their offsets. It stops when dst has maxBytes, and
// before a message that may not be read yet.
func (x *Index) Read(dst []byte, parent, name string, from int64, limit, maxBytes int) (_ []byte, offsets []int64) {
	x.turn.Take()
	defer x.turn.Release()
	s := x.streams(parent)[name]
	if s == nil {
		return dst, nil
	}
	i, _ := slices.BinarySearchFunc(s.places, from, func(p place, from int64) int { return cmp.Compare(p.lite, from) })
	for _, p := range s.places[i:] {
		if len(offsets) >= limit || len(dst) >= maxBytes || p.offset >= x.store.MaxOffset(parent, p.queue) {
			break
		}
		if u, ok := x.store.UnitAt(parent, p.queue, p.offset); ok { // the store logs damage
			x.store.Record(u, func(r *wire.Record) { dst, offsets = wire.AppendRecord(dst, r), append(offsets, p.lite) })
		}
	}
	return dst, offsets
}
