package consume

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Java's clients sample their counters every 10 s for the last minute, and every 10 minutes
// for the last hour.
const (
	sampleEvery = 10 * time.Second
	samplesKept = 7
	hourlyEvery = 10 * time.Minute
)

// stats are the numbers of one topic that a broker can ask for. They are counted by page and
// by run of calls, not by message.
type stats struct {
	pages, pulled, pullTime atomic.Int64 // answers with messages, messages, ns
	dispatch.Stats

	mu     sync.Mutex // guards the two below
	minute []counts   // the oldest first
	hour   []counts
}

// counts are the counters at one time.
type counts struct {
	at                                                   time.Time
	pages, pulled, pullTime, calls, callTime, ok, failed int64
}

// gotPage counts an answer to a pull.
func (s *stats) gotPage(messages int, took time.Duration) {
	s.pages.Add(1)
	s.pulled.Add(int64(messages))
	s.pullTime.Add(int64(took))
}

func (s *stats) counts(now time.Time) counts {
	return counts{
		now, s.pages.Load(), s.pulled.Load(), s.pullTime.Load(), s.Calls.Load(), s.CallTime.Load(), s.OK.Load(), s.Failed.Load(),
	}
}

// sampleStats samples the counters of all topics.
func (c *core) sampleStats() {
	now := time.Now()
	for _, t := range c.topics.all() {
		t.stats.sample(now)
		t.failures.observe(now, t.successes())
	}
}

// sample keeps the counters if that is due.
func (s *stats) sample(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.minute = keepSample(s.minute, s.counts(now), sampleEvery)
	s.hour = keepSample(s.hour, s.counts(now), hourlyEvery)
}

func keepSample(list []counts, c counts, every time.Duration) []counts {
	if n := len(list); n > 0 && c.at.Sub(list[n-1].at) < every {
		return list
	}
	if len(list) == samplesKept {
		list = append(list[:0], list[1:]...)
	}
	return append(list, c)
}

// lastMinute counts the attempts since the oldest sample.
func (s *stats) lastMinute() (failed, ok int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var m counts
	if len(s.minute) == samplesKept { // a topic that was added later has no sample from its beginning
		m = s.minute[0]
	}
	return s.Failed.Load() - m.failed, s.OK.Load() - m.ok
}

// lately counts the successes of the last 10 to 20 s.
func (s *stats) lately() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.minute); n >= 2 {
		return s.OK.Load() - s.minute[n-2].ok
	}
	return s.OK.Load()
}

// status returns what has happened since the oldest samples.
func (s *stats) status(now time.Time) (out wire.ConsumeStatus) {
	c := s.counts(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.minute) == 0 {
		return out
	}
	m, h := s.minute[0], s.hour[0]
	if secs := now.Sub(m.at).Seconds(); secs > 0 {
		out.PullTPS = float64(c.pulled-m.pulled) / secs
		out.OKTPS = float64(c.ok-m.ok) / secs
		out.FailedTPS = float64(c.failed-m.failed) / secs
	}
	out.PullRT = average(c.pullTime-m.pullTime, c.pages-m.pages)
	if c.calls == m.calls { // then it is that of the last hour, as in Java
		m = h
	}
	out.ConsumeRT = average(c.callTime-m.callTime, c.calls-m.calls)
	out.FailedCount = c.failed - h.failed
	return out
}

// average is in ms.
func average(ns, n int64) float64 {
	if n <= 0 {
		return 0
	}
	return float64(ns) / float64(n) / 1e6
}
