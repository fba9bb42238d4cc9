package delay

import (
	"sync"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// CountsFile is the file of [Counts] in the broker's config directory.
const CountsFile = "timermetrics"

// Counts is the table of how many timer messages wait, by topic. [OpenTimers] counts
// them in the timer log, which has only the hashes of the topics' names; the file has
// the names. All methods are safe for concurrent use.
type Counts struct {
	clock clock.Clock

	mu      sync.Mutex // guards the fields below; only the clock's lock is taken under it
	byHash  map[int32]*topicCount
	total   int64
	version wire.DataVersion
}

type topicCount struct {
	topic string // "" if not known
	wire.TimerMetric
}

// NewCounts returns an empty table.
func NewCounts(c clock.Clock) *Counts {
	return &Counts{clock: c, byHash: map[int32]*topicCount{}}
}

// add adds n to the count of a topic. The name may be missing.
func (c *Counts) add(topic []byte, hash int32, n int64) {
	now := c.clock.Now().UnixMilli()
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.byHash[hash]
	if x == nil {
		x = &topicCount{}
		c.byHash[hash] = x
	}
	if x.topic == "" && len(topic) > 0 {
		x.topic = string(topic)
	}
	x.Count += n
	x.Timestamp = now
	c.total += n
	c.version = c.version.Next(now)
}

// clear sets all counts to 0.
func (c *Counts) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.byHash {
		x.Count = 0
	}
	c.total = 0
}

// Total returns how many messages wait.
func (c *Counts) Total() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.total, 0)
}

// ByTopic returns how many messages wait for each topic whose name is known.
func (c *Counts) ByTopic() map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := map[string]int64{}
	for _, x := range c.byHash {
		if x.topic != "" {
			counts[x.topic] = max(x.Count, 0)
		}
	}
	return counts
}

// Encode implements persist.Table.
func (c *Counts) Encode() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := wire.TimerMetrics{Version: c.version, Topics: map[string]wire.TimerMetric{}}
	for _, x := range c.byHash {
		if x.topic != "" {
			d.Topics[x.topic] = x.TimerMetric
		}
	}
	return d.AppendJSON(nil)
}

// Decode implements persist.Table. It takes the names of the topics from the file. They
// are not worth refusing to start, so a damaged file is ignored.
func (c *Counts) Decode(data []byte) error {
	d, err := wire.DecodeTimerMetrics(data)
	if err != nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version = d.Version
	for topic, m := range d.Topics {
		c.byHash[wire.JavaHash(topic)] = &topicCount{topic: topic, Timestamp: m.Timestamp}
	}
	return nil
}
