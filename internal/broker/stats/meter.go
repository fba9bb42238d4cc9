package stats

import (
	"sync/atomic"
	"time"
)

// Meter counts traffic and knows its rates. A nil Meter can be read, and has counted nothing.
type Meter struct {
	messages, bytes atomic.Int64
	batched         atomic.Int64 // messages that were not the first of their request
	history         history
}

// Add counts a request with n messages. now is in ms since 1970.
func (m *Meter) Add(now, n, bytes int64) {
	m.history.touch(now, m)
	m.messages.Add(n)
	m.bytes.Add(bytes)
	if n > 1 {
		m.batched.Add(n - 1)
	}
}

// Total returns everything that was counted.
func (m *Meter) Total() Count {
	if m == nil {
		return Count{}
	}
	batched := m.batched.Load()
	n := m.messages.Load()
	return Count{Messages: n, Bytes: m.bytes.Load(), Requests: n - batched}
}

// Last returns the traffic of a period.
func (m *Meter) Last(now time.Time, p Period) Growth {
	if m == nil {
		return Growth{}
	}
	return m.history.growth(now, p, m)
}

// ensure returns what p points to, which it allocates on first use.
func ensure[T any](p *atomic.Pointer[T]) *T {
	if v := p.Load(); v != nil {
		return v
	}
	p.CompareAndSwap(nil, new(T))
	return p.Load()
}
