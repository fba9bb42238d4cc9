package sqlmq

// The rows with which an inbox records a message. Their ids are stored data, so their computation must not change.
//
// Messages of a batch can differ only in their properties, and so have the same key. The key cannot include the properties,
// because instances of earlier releases read and write the same table. So such messages are told apart by variants: further
// rows, whose ids begin with the first half of the key, and end with a hash of the properties.
//
//   - If a key has variants, they list the messages that have taken effect.
//   - A key without variants is from a message without properties, or from a release that knows no variants.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A record is what an inbox writes for one message.
type record struct {
	key     []byte
	variant []byte // nil with WithKey
	plain   bool   // the message has no properties, so it needs its variant only if the key has others
	source  *source
}

var errNoKey = errors.New("sqlmq: the key of the message is empty")

func (in *Inbox) recordOf(ctx context.Context, name string, m *rocketmq.MessageView) (record, error) {
	r := record{plain: true, source: in.store.sourceOf(cmp.Or(consumer.InfoOf(ctx).Group, name), m)}
	if in.key != nil {
		key := in.key(m)
		if key == "" {
			return record{}, consumer.Undecodable(errNoKey)
		}
		r.key = digest(nil, "key", name, m.Topic, key)
		return r, nil
	}
	id := m.ID
	if id == "" {
		return record{}, consumer.Undecodable(errNoKey)
	}
	if id == m.OffsetID { // the sender has set no id, and each retry has an offset id of its own
		if origin := m.Properties.Get(wire.PropOriginMessageID); origin != "" {
			id = origin
		}
	}
	r.key = digest(m.Body, "id", name, m.Topic, id, m.Tag, strings.Join(m.Keys, " "))
	r.variant = variantOf(r.key, 0)
	if properties := stableProperties(dispatch.Received(ctx, m).Properties); len(properties) > 0 {
		r.plain = false
		copy(r.variant[sharedBytes:], digest(nil, properties...))
	}
	return r, nil
}

// sharedBytes is how many bytes a key shares with its variants.
const sharedBytes = sha256.Size / 2

// variantOf returns the variant of a key that ends with a repeated byte. 0 stands for a message without properties.
func variantOf(key []byte, fill byte) []byte {
	variant := bytes.Repeat([]byte{fill}, sha256.Size)
	copy(variant, key[:sharedBytes])
	return variant
}

// stableProperties returns the properties that all copies of a message share. They are sorted, because brokers reorder them.
func stableProperties(p rocketmq.Properties) (entries []string) {
	for name := range p.All() {
		if !mayDifferInCopies(name) && !wire.IsSystemProperty(name, p.Get) {
			entries = append(entries, name+"\x01"+p.Get(name)) // Of a repeated name, copies keep only the last value.
		}
	}
	slices.Sort(entries)
	return slices.Compact(entries)
}

// mayDifferInCopies reports whether servers may add or drop a property, or Java's tracing agents set it again for
// each attempt of a send.
func mayDifferInCopies(name string) bool {
	switch name {
	case wire.PropGoShardingKey, wire.PropTraceContext, "TRANS_OFFSET", "traceparent", "tracestate", "baggage", "b3", "uber-trace-id":
		return true
	}
	for _, prefix := range [...]string{"__", "_SYS_", "TIMER_", "sw8", "X-B3-", "X-Amzn-Trace-", "x-datadog-", "dd-pathway-", "EagleEye-", "elastic-apm-", "Pinpoint-"} {
		if len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix) {
			return true
		}
	}
	return false
}

// digest hashes fields and a body. Hashes have one length, and no collation or encoding applies to them.
func digest(body []byte, fields ...string) []byte {
	b := make([]byte, 0, 256)
	for _, f := range fields {
		b = append(binary.AppendUvarint(b, uint64(len(f))), f...)
	}
	h := sha256.New()
	h.Write(b)
	h.Write(body)
	return h.Sum(nil)
}

// claimAll returns the claim for records whose keys are all new.
func (s *Store) claimAll(records ...record) claim {
	c := claim{args: make([]any, 0, 2*len(records))}
	for _, r := range records {
		c.args = append(c.args, r.key, r.source.expiry)
		if !r.plain {
			c.args = append(c.args, r.variant, r.source.expiry)
		}
	}
	c.rows = len(c.args) / 2
	if c.rows <= len(s.insertFewKeys) {
		c.statement = s.insertFewKeys[c.rows-1]
	} else {
		c.statement = s.insertKeys(c.rows)
	}
	return c
}

func (s *Store) insertKeys(n int) string {
	return s.dialect.withParameters(s.expand("INSERT INTO {inbox} (id, expires_ms) VALUES (?, " + s.expiry() + " {durably})" +
		strings.Repeat(", (?, "+s.expiry()+")", n-1) + " {unless duplicate}"))
}

// claimOne writes a record whose key may exist. It returns errClaimed if the message has taken effect.
//
// Its conditions are parts of inserts. In MySQL, a SELECT would fix the snapshot of the handler before that has taken its locks.
func (a *adapter[T]) claimOne(ctx context.Context, tx T, r record) error {
	s := a.store
	err := a.insert(ctx, tx, claim{s.insertFewKeys[0], []any{r.key, r.source.expiry}, 1})
	switch {
	case err == nil && !r.plain:
		return a.insert(ctx, tx, claim{s.insertFewKeys[0], []any{r.variant, r.source.expiry}, 1})
	case err != errClaimed || r.variant == nil:
		return err
	}
	insertIf := func(id []byte, condition string, args ...any) error {
		statement := "INSERT INTO {inbox} (id, expires_ms) SELECT ?, " + s.expiry() + " {durably} FROM {inbox} k WHERE k.id = ? AND " + condition + " {unless duplicate}"
		return a.insert(ctx, tx, claim{s.dialect.withParameters(s.expand(statement)), append([]any{id, r.source.expiry, r.key}, args...), 1})
	}
	const firstVariant = "(SELECT v.id FROM {inbox} v WHERE v.id BETWEEN ? AND ? AND v.id <> ? ORDER BY v.id LIMIT 1)"
	plain, last := variantOf(r.key, 0), variantOf(r.key, 0xff)
	if !r.plain {
		// A key with a source is not from an earlier release. So if it has no variant, its message had no properties.
		err := insertIf(plain, "k.expires_ms >= ? AND "+firstVariant+" IS NULL", firstSourceMark, plain, last, r.key)
		if err != nil && err != errClaimed {
			return err
		}
	}
	return insertIf(r.variant, firstVariant+" IS NOT NULL", plain, last, r.key)
}
