package sqlmq

// The meta table has one number in each row, in the column version. The first store that needs a row writes it.

import (
	"context"
	"encoding/binary"
)

// The rows of the meta table. They are stored data. Rows with an id below -1 name the readers of inboxes; see ownerRow.
// Those from firstQueuesRow on have the queues of topics.
const (
	outboxRow    = 1 // the version of all tables but the timers, and the lease of the outbox
	namespaceRow = 2 // a hash of the namespace of the first client that has checked the tables
	timersRow    = 3 // the version and the lease of the timers
	identityRow  = 4 // a random number; see Store.identity
)

const (
	selectMeta = "SELECT COALESCE(MAX(version), 0) FROM {meta} WHERE id = ?"
	insertMeta = "INSERT INTO {meta} (id, version) VALUES (?, ?) {unless duplicate}"
)

// metaHash returns a hash that is negative and fits a column of the meta table. It is stored data.
func metaHash(fields ...string) int64 {
	return -1 - int64(binary.BigEndian.Uint32(digest(nil, fields...))>>1)
}

// readMeta returns the number in a row, or 0 if the row is missing.
func (s *Store) readMeta(ctx context.Context, row int64) (stored int64, err error) {
	err = s.read(ctx, func(v *snapshot) error { return v.one(selectMeta, []any{row}, &stored) })
	return stored, err
}

// claimMeta writes a row unless it exists, and returns its number. That is 0 if the row is missing and
// the user may not insert it, which is the only optional privilege on the tables.
func (s *Store) claimMeta(ctx context.Context, row, number int64) (stored int64, err error) {
	stored, err = s.readMeta(ctx, row)
	if err != nil || stored != 0 {
		return stored, err
	}
	_, err = s.write(ctx, insertMeta, row, number)
	if s.dialect.denied(err) {
		return 0, nil
	}
	if err != nil && !s.dialect.duplicate(err) {
		return 0, err
	}
	return s.readMeta(ctx, row)
}
