package rocketmq

import (
	"iter"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Properties are the properties of a received message, including those that RocketMQ
// itself has added. They are kept in their encoded form and decoded on access, so a
// handler that does not need them does not pay for them. In tests, create them with
// [NewProperties].
type Properties string

// The separators of the encoding: name 0x01 value 0x02, repeated.
const (
	nameEnd  = "\x01"
	valueEnd = "\x02"
)

// NewProperties encodes m. It leaves out entries with an empty name or value, as
// brokers do.
func NewProperties(m map[string]string) Properties {
	names := make([]string, 0, len(m))
	for k, v := range m {
		if k != "" && v != "" {
			names = append(names, k)
		}
	}
	slices.Sort(names)
	var b strings.Builder
	for _, k := range names {
		b.WriteString(k)
		b.WriteString(nameEnd)
		b.WriteString(m[k])
		b.WriteString(valueEnd)
	}
	return Properties(b.String())
}

// Get returns the value of the named property, or "" if it does not exist.
func (p Properties) Get(name string) string {
	v, _ := p.Lookup(name)
	return v
}

// Lookup returns the value of the named property and whether it exists. If a name
// occurs more than once, the last value counts, as in Java clients. Lookup does not
// allocate.
func (p Properties) Lookup(name string) (value string, ok bool) {
	for k, v := range p.All() {
		if k == name {
			value, ok = v, true
		}
	}
	return value, ok
}

// All returns an iterator over all properties, in the order in which they were
// received.
func (p Properties) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		rest := string(p)
		for rest != "" {
			var entry string
			entry, rest, _ = strings.Cut(rest, valueEnd)
			name, value, _ := strings.Cut(entry, nameEnd)
			if name == "" || value == "" {
				continue
			}
			if !yield(name, value) {
				return
			}
		}
	}
}

// User returns the properties that the sender has set in Message.Properties. It returns
// a new map, or nil if there are none. It leaves out SHARDING_KEY if that equals
// __SHARDINGKEY, because Message.ShardingKey is stored under both names.
func (p Properties) User() map[string]string { return p.filter(false) }

// System returns the properties that RocketMQ has added, for example MSG_REGION or
// CLUSTER. It returns a new map, or nil if there are none.
func (p Properties) System() map[string]string { return p.filter(true) }

func (p Properties) filter(system bool) map[string]string {
	var m map[string]string
	for k, v := range p.All() {
		if wire.IsSystemProperty(k, p.Get) != system {
			continue
		}
		if m == nil {
			m = make(map[string]string)
		}
		m[k] = v
	}
	return m
}
