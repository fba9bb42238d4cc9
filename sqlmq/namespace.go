package sqlmq

import (
	"context"
	"fmt"
	"strings"
)

// namespace returns the client's namespace and its hash, which is stored data and negative.
func (s *Store) namespace() (name string, hash int64) {
	v1, v2 := s.handle.Runtime.Namespaces()
	return strings.TrimSpace(v1 + " " + v2), metaHash(v1, v2)
}

func (s *Store) compareNamespace(stored int64) error {
	name, hash := s.namespace()
	if stored == hash {
		return nil
	}
	return fmt.Errorf("%w: %s* belong to another namespace than %q; give each namespace its own tables with WithTablePrefix, "+
		"or hand these over with DELETE FROM %[2]smeta WHERE id = 2", ErrSchema, s.prefix, name)
}

func (s *Store) claimNamespace(ctx context.Context) error {
	_, hash := s.namespace()
	stored, err := s.claimMeta(ctx, namespaceRow, hash)
	if err != nil {
		return err
	}
	if stored == 0 {
		s.log.Warn("cannot record the namespace of the tables without INSERT on " + s.prefix + "meta, so a client of another one would go unnoticed")
		return nil
	}
	return s.compareNamespace(stored)
}

// checkNamespaceIn checks the namespace in a transaction of the user, because the pool may have no
// second connection. A user who may only insert into the outbox is not checked.
func (s *Store) checkNamespaceIn(query func(string) (int64, error)) (err error) {
	if s.namespaceChecked.Load() {
		return nil
	}
	var allowed, stored int64 = 1, 0
	if s.dialect == PostgreSQL { // an error would end the transaction
		allowed, err = query(s.expand("SELECT CAST(has_table_privilege('{meta}', 'SELECT') AS INTEGER)"))
	}
	if err == nil && allowed == 1 {
		stored, err = query(s.dialect.withLiterals(s.expand(selectMeta+" LIMIT 1"), []any{namespaceRow}))
	}
	switch {
	case err == nil && allowed == 0, s.dialect == MySQL && s.dialect.denied(err):
	case err != nil, stored == 0:
		return s.failed("check the namespace of the tables", err)
	default:
		if err := s.compareNamespace(stored); err != nil {
			return err
		}
	}
	s.namespaceChecked.Store(true)
	return nil
}
