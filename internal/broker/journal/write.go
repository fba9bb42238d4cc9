package journal

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// An update has the name and the patch of each document that has changed. A copy is an update that
// depends on no earlier one; it begins with the log position from which records are still needed.
// Both are split into records of one queue, whose bodies begin with a byte of flags.
const (
	flagFirst byte = 1 << iota
	flagLast
	flagCopy
)

const (
	queueID   = 0        // of wire.TopicJournal
	queuesDoc = "queues" // only in copies, see [store.Store.SummarizeQueues]

	maxRecordBody = 64 << 10
	// maxUpdates is the number of updates after which a copy follows. It limits the time for a start.
	maxUpdates = 4096
)

// writer appends the updates of one term.
type writer struct {
	store  *store.Store
	tables []Table

	written  []version // by table; nil before the first copy
	copyFile int64     // number of the log file in which the last copy ends
	updates  int       // since then
}

type version struct {
	doc      []byte
	revision int64
}

// write appends an update if a table has changed or there is a waiter.
func (w *writer) write(waiter store.Waiter) error {
	log := w.store.LogRange()
	var update []byte
	flags, next := flagFirst, slices.Clone(w.written)
	if next == nil || log.End/log.FileSize > w.copyFile || w.updates >= maxUpdates { // each file gets a copy, so that older ones can go
		flags, next = flagFirst|flagCopy, make([]version, len(w.tables))
		update = binary.AppendUvarint(update, uint64(log.End))
		update = appendDoc(update, queuesDoc, nil, w.store.SummarizeQueues())
	}
	for i, t := range slices.Backward(w.tables) {
		old := next[i]
		if t.Revision != nil {
			if next[i].revision = t.Revision(); old.doc != nil && next[i].revision == old.revision {
				continue
			}
		}
		if next[i].doc = t.Encode(); !bytes.Equal(next[i].doc, old.doc) {
			update = appendDoc(update, t.Name, old.doc, next[i].doc)
		}
	}
	if update != nil || waiter != nil {
		end, err := put(w.store, flags, update, waiter)
		if err != nil {
			return err
		}
		if w.updates++; flags&flagCopy != 0 {
			w.copyFile, w.updates = end/log.FileSize, 0
		}
	}
	w.written = next
	return nil
}

func appendDoc(update []byte, name string, old, doc []byte) []byte {
	return wire.AppendVarBytes(wire.AppendVarBytes(update, []byte(name)), diff(old, doc))
}

// put appends the records of an update. Readers ignore them unless the last one follows.
func put(st *store.Store, flags byte, update []byte, waiter store.Waiter) (end int64, err error) {
	for limit := int(min(maxRecordBody, st.LogFileSize()/4)); len(update) > limit; flags &^= flagFirst {
		if _, err := st.PutMetadata(queueID, append([]byte{flags}, update[:limit]...), nil); err != nil {
			return 0, err
		}
		update = update[limit:]
	}
	return st.PutMetadata(queueID, append([]byte{flags | flagLast}, update...), waiter)
}

// Discard appends an empty copy if the log of a master has metadata from a time in a group. Should
// the broker found a group again, its tables count and not the old metadata.
func Discard(st *store.Store) error {
	if st.MaxOffset(wire.TopicJournal, queueID) == 0 {
		return nil
	}
	_, err := put(st, flagFirst|flagCopy, binary.AppendUvarint(nil, 0), nil)
	return err
}
