package promrmq

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

// other is not a valid name of a topic or group.
const other = "(other)"

type key struct{ group, topic string }

// table has the series of a limited number of keys. Looking up existing series takes no lock.
type table[S any] struct {
	limit    int
	create   func(key) *S
	overflow func() *S

	mu     sync.Mutex // held to replace series
	series atomic.Pointer[map[key]*S]
}

func newTable[S any](limit int, create func(key) *S) *table[S] {
	t := &table[S]{limit: limit, create: create}
	t.overflow = sync.OnceValue(func() *S { return create(key{other, other}) })
	t.series.Store(&map[key]*S{})
	return t
}

func (t *table[S]) get(k key) *S {
	if s := t.find(k); s != nil {
		return s
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.find(k); s != nil {
		return s
	}
	k.topic = strings.Clone(k.topic) // it may point into the buffer of a message
	series := maps.Clone(*t.series.Load())
	// Prometheus panics on invalid UTF-8, and the topic of a retry comes from a property.
	series[k] = t.create(key{k.group, strings.ToValidUTF8(k.topic, "?")})
	t.series.Store(&series)
	return series[k]
}

// existing is like get, but does not add k.
func (t *table[S]) existing(k key) *S {
	if s := t.find(k); s != nil {
		return s
	}
	return t.overflow()
}

// find returns nil if k is new and there is room for it.
func (t *table[S]) find(k key) *S {
	series := *t.series.Load()
	if s := series[k]; s != nil || len(series) < t.limit {
		return s
	}
	return t.overflow()
}
