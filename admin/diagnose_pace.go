package admin

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// A call is ordinary up to ordinaryCall times the mean of its member, and hangs from hangingCall times.
	ordinaryCall, hangingCall = 3, 10
	// longestCall is the default of Java's consumeTimeout. It is the only measure for a member without a mean.
	longestCall = 15 * time.Minute
	// Java's rates are those of statsWindow, and are up to statsDelay old.
	statsWindow, statsDelay = time.Minute, 10 * time.Second
)

// pace is what a member tells about its calls for a topic. It is the measure for whether one of them is slow or hangs.
// A call that has run for StuckAfter counts as follows:
//
//	It has run for                     Java     This SDK
//	less than 3 times the mean         busy     busy; unknown if no call has succeeded for a minute
//	3 to 10 times the mean             unknown  stuck
//	longer, or for consumeTimeout      stuck    stuck
//	less, and there is no mean yet     unknown  stuck
//
// A queue that waits for a thread while others move is busy.
type pace struct {
	usual          time.Duration // the mean of a call; 0: none has ended lately
	atMost         bool          // usual is only a limit, from the times of other messages
	timeout        time.Duration // no call should take longer
	ok, failed     float64       // messages per second
	threads, batch int64         // threads is 0 if unknown
	after          time.Duration // StuckAfter
}

func (s *diagnosing) pace(m *memberState, q rocketmq.Queue) pace {
	status := m.info.Status[s.rt.Wrap(q.Topic)]
	p := pace{
		usual: meanCall(status), ok: status.OKTPS, failed: status.FailedTPS, after: s.StuckAfter,
		timeout: cmp.Or(time.Duration(m.setting("consumeTimeout"))*time.Minute, longestCall),
		threads: m.setting(wire.InfoPoolSize), batch: max(m.setting("consumeMessageBatchMaxSize"), 1),
	}
	if wire.IsRetryTopic(q.Topic) { // retries are calls of the other topics
		p = p.ofAllTopics(m)
	}
	return p
}

// ofAllTopics is the pace of the slowest topic, for which the others may have to wait.
func (p pace) ofAllTopics(m *memberState) pace {
	for _, s := range m.info.Status {
		p.usual = max(p.usual, meanCall(s))
	}
	return p
}

func meanCall(s wire.ConsumeStatus) time.Duration {
	if s.ConsumeRT <= 0 && s.OKTPS+s.FailedTPS <= 0 {
		return 0
	}
	return max(millis(int64(min(s.ConsumeRT, 1e9))), time.Millisecond) // Java counts whole ms
}

// setting returns a number among the properties of a member, or 0.
func (m *memberState) setting(name string) int64 {
	n, _ := strconv.ParseInt(m.info.Properties[name], 10, 64)
	return max(n, 0)
}

// ordinary reports whether a call of this length is no cause for concern.
func (p pace) ordinary(d time.Duration) bool {
	return d < max(p.after, min(ordinaryCall*p.usual, p.timeout))
}

// hangs reports whether slowness does not explain a call of this length. One that is not ordinary either may be both.
func (p pace) hangs(d time.Duration) bool {
	return d >= max(p.after, ordinaryCall*p.usual, min(cmp.Or(hangingCall*p.usual, p.timeout), p.timeout))
}

// measure says what a call was compared with.
func (p pace) measure() string {
	if p.usual == 0 {
		return "the owner does not tell how long its calls usually take"
	}
	if p.atMost {
		return "calls of other messages took at most " + rounded(p.usual).String()
	}
	return "the owner's calls usually take " + rounded(p.usual).String()
}

func rounded(d time.Duration) time.Duration {
	if d < time.Second {
		return d.Round(time.Millisecond)
	}
	return d.Round(time.Second)
}

// filters reports whether a member leaves out messages of a topic, so that gaps in its cache mean nothing.
func (m *memberState) filters(topic string) bool {
	return slices.ContainsFunc(m.Subscriptions, func(s Subscription) bool { return s.Topic == topic && s.Filter != "*" })
}

// lastStamp returns the latest of a member's own times, or 0 if it has none that it keeps renewing.
func (m *memberState) lastStamp() (ms int64) {
	for _, s := range m.states {
		if s.LastPullTime > 0 {
			ms = max(ms, s.LastPullTime, s.LastConsumeTime)
		}
	}
	return ms
}

// now returns the time by a member's clock, which may differ from ours. Its latest time is at most as old
// as its earlier state, if it has changed since, and otherwise as old as a pull.
func (m *memberState) now(earlier *memberState) time.Time {
	last, limit := m.lastStamp(), longestPull/2
	if last == 0 {
		return time.Now()
	}
	if earlier != nil && earlier.lastStamp() < last {
		limit = secondLook
	}
	stamp := time.UnixMilli(last)
	return stamp.Add(min(max(time.Since(stamp), 0), limit))
}
