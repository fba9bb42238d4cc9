package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

var errGap = errors.New("the log has no complete copy of the metadata")

// reader replays the committed updates.
type reader struct {
	store *store.Store
	log   *slog.Logger

	next   int64  // queue offset
	update []byte // what has been read of one; nil if its first record has not

	docs       map[string][]byte
	changed    map[string]bool // since decode
	incomplete error           // why docs are out of date until the next copy
}

// newReader returns a reader that begins with the last complete copy.
func newReader(st *store.Store, log *slog.Logger) reader {
	r := reader{store: st, log: log, changed: map[string]bool{}}
	complete := false
	for offset := st.MaxOffset(wire.TopicJournal, queueID) - 1; offset >= st.MinOffset(wire.TopicJournal, queueID); offset-- {
		_, body, _ := r.record(offset)
		if len(body) == 0 || body[0]&flagCopy == 0 {
			continue
		}
		if complete = complete || body[0]&flagLast != 0; complete && body[0]&flagFirst != 0 {
			r.next = offset
			break
		}
	}
	return r
}

// record returns the first record from an offset on. The body is empty if it is damaged.
func (r *reader) record(offset int64) (at int64, body []byte, ok bool) {
	at, u, ok := r.store.NextUnit(wire.TopicJournal, queueID, offset)
	if ok {
		r.store.Record(u, func(rec *wire.Record) {
			if rec.CheckBody() {
				body = append(body, rec.Body...)
			}
		})
	}
	return at, body, ok
}

// read reads up to the end of the queue.
func (r *reader) read() {
	for {
		at, body, ok := r.record(r.next)
		if !ok {
			return
		}
		if at != r.next {
			r.update, r.incomplete = nil, errGap
		}
		r.next = at + 1
		if err := r.add(body); err != nil {
			r.update, r.incomplete = nil, fmt.Errorf("metadata at offset %d of %s: %w", at, wire.TopicJournal, err)
			r.log.Error("this member cannot lead until it has the next copy of the metadata", "err", r.incomplete)
		}
	}
}

func (r *reader) add(body []byte) error {
	if len(body) == 0 {
		return errDamaged
	}
	flags := body[0]
	if flags&flagFirst != 0 {
		r.update = []byte{}
	}
	if r.update == nil || r.incomplete != nil && flags&flagCopy == 0 {
		return nil
	}
	if r.update = append(r.update, body[1:]...); flags&flagLast == 0 {
		return nil
	}
	update := r.update
	r.update = nil
	return r.apply(update, flags&flagCopy != 0)
}

func (r *reader) apply(update []byte, isCopy bool) (err error) {
	d, docs := wire.NewVarints(update), map[string][]byte{}
	var needed int64
	if isCopy {
		needed = int64(d.Number())
	} else {
		maps.Copy(docs, r.docs)
	}
	for len(d.Rest()) > 0 {
		name := string(d.Bytes())
		if docs[name], err = apply(docs[name], d.Bytes()); err != nil {
			return err
		}
		r.changed[name] = true
	}
	r.docs, r.incomplete = docs, nil
	if isCopy {
		r.store.KeepFrom(needed)
	}
	return nil
}

// decode copies all documents, or those that have changed, into their tables.
func (r *reader) decode(tables []Table, all bool) (errs error) {
	for _, t := range tables {
		if doc := r.docs[t.Name]; doc != nil && (all || r.changed[t.Name]) {
			if err := t.Decode(doc); err != nil {
				errs = errors.Join(errs, fmt.Errorf("%s: %w", t.Name, err))
			}
		}
	}
	clear(r.changed)
	return errs
}
