// Package chance makes the choices that spread load: where a rotation starts, and how long a retry waits.
// They derive from the clock, so they differ between processes, and repeat in the virtual time of
// testing/synctest. Do not use it for ids or secrets.
package chance

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// New returns a generator whose numbers depend on the time and on the number of its earlier calls.
// It is safe for concurrent use.
func New() *rand.Rand { return rand.New(new(source)) }

type source struct{ calls atomic.Uint64 }

func (s *source) Uint64() uint64 {
	return rand.NewPCG(s.calls.Add(1), uint64(time.Now().UnixNano())).Uint64()
}
