package consume

import (
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// A streak needs a tenth as many messages as have succeeded just before, within these bounds. In a healthy
	// burst, the few that fail often end last.
	shortestStreak, sureStreak = 3, 20
	// A success outweighs this many failed attempts, of which at most streakCredit are remembered.
	successWeight, streakCredit = 10, 100
	// streakGap is the time without failures after which one success ends a streak.
	streakGap = 5 * time.Second
	// streakKept is how long a streak lasts after its last failure, or after its retries were due.
	streakKept = 10 * time.Minute
)

// failures remembers how the handler of a topic has failed. Successes cost it nothing: it learns
// of them from the counter of the statistics, when a message fails and when it is sampled.
type failures struct {
	mu          sync.Mutex // guards all below
	ok          int64      // successes, as last seen
	succeededAt time.Time  // when they were seen to grow
	failedAt    time.Time
	err         error
	streak      streak
}

// streak is a series of failures.
type streak struct {
	began, expires time.Time
	ok             int64 // successes at the last failure
	credit         int64
	needed         int64
	messages, lost int64 // lost: given up
}

// holds reports whether the streak is long enough to count, and no message has succeeded since. ok counts all successes.
func (s *streak) holds(now time.Time, ok int64) bool {
	return ok <= s.ok && s.messages >= s.needed && now.Before(s.expires)
}

// An attempt is one that has failed.
type attempt struct {
	err     error
	fresh   bool          // it adds a message to the streak
	lost    bool          // there will be no other
	retryIn time.Duration // otherwise
}

// note records a failure. ok counts all successes so far, and lately those of the last seconds.
func (f *failures) note(now time.Time, a attempt, ok, lately int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := &f.streak
	since := max(ok-s.ok, 0)
	if s.credit -= since * successWeight; s.credit <= 0 || now.After(s.expires) || since > 0 && now.Sub(f.failedAt) > streakGap {
		*s = streak{began: now, needed: min(max(lately/successWeight, shortestStreak), sureStreak)}
	}
	f.failedAt, f.err = now, a.err
	s.ok, s.credit = max(s.ok, ok), min(s.credit+1, streakCredit)
	if until := now.Add(a.retryIn + streakKept); until.After(s.expires) {
		s.expires = until
	}
	if a.fresh {
		s.messages++
	}
	if a.lost {
		s.lost++
	}
}

// observe notes the number of successes.
func (f *failures) observe(now time.Time, ok int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ok > f.ok {
		f.ok, f.succeededAt = ok, now
	}
}

func (f *failures) report(now time.Time, ok int64) wire.FailureReport {
	f.observe(now, ok)
	ago := func(t time.Time) int64 {
		if t.IsZero() {
			return 0
		}
		return max(now.Sub(t).Milliseconds(), 1)
	}
	f.mu.Lock()
	r, s, err := wire.FailureReport{FailedAgo: ago(f.failedAt), SucceededAgo: ago(f.succeededAt)}, f.streak, f.err
	f.mu.Unlock()
	r.Error = errorText(err)
	if s.holds(now, ok) {
		if r.Streak, r.StreakFor = s.messages, ago(s.began); s.lost < shortestStreak {
			r.StreakFor -= r.FailedAgo // the retries may yet succeed
		}
	}
	return r
}

// successes counts those of a topic. The retry topic does not tell its own apart, so they count for all.
func (t *topic) successes() int64 {
	n := t.stats.OK.Load()
	if r := t.c.retries; r != nil && r.topic != nil && r.topic != t {
		n += r.topic.stats.OK.Load()
	}
	if t.overflow != nil {
		n += t.overflow.topic.stats.OK.Load()
	}
	return n
}

// noteFailure records an attempt for a message of t.
func (t *topic) noteFailure(v *rocketmq.MessageView, o Outcome) {
	if t.retry || t.isOverflow() {
		for _, origin := range t.c.topics.all() {
			if origin.name == v.Topic {
				t = origin
			}
		}
	}
	a := attempt{err: o.Err, fresh: v.Attempt == 1, lost: o.Next.Outcome() != rocketmq.ConsumeRetry}
	switch {
	case t.c.role.orderly: // until it is given up, the message holds up its queue, which is reported as such
		a.fresh = a.lost
	case !a.lost:
		a.retryIn = o.Next.Pause
	}
	t.failures.note(time.Now(), a, t.successes(), t.stats.lately())
}

// A FailingTopic is a topic of which all messages fail.
type FailingTopic struct {
	Topic    string
	Since    time.Time
	Messages int64
	Err      error // the last
}

// FailingTopics returns the topics that are in a streak.
func (c *core) FailingTopics() (all []FailingTopic) {
	now := time.Now()
	for _, t := range c.topics.all() {
		f := &t.failures
		ok := t.successes()
		f.mu.Lock()
		if f.streak.holds(now, ok) {
			all = append(all, FailingTopic{Topic: t.name, Since: f.streak.began, Messages: f.streak.messages, Err: f.err})
		}
		f.mu.Unlock()
	}
	return all
}

func (c *core) failureReports() (all []wire.FailureReport) {
	now := time.Now()
	for _, t := range c.topics.all() {
		r := t.failures.report(now, t.successes())
		r.Topic = t.wireName
		r.Failed, r.Succeeded = t.stats.lastMinute()
		all = append(all, r)
	}
	return all
}
