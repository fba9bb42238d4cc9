package offset

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

func TestStartRules(t *testing.T) {
	started := time.Unix(1000, 0)
	earliest, latest, strict := rocketmq.Earliest(), rocketmq.Latest(), rocketmq.StrictLatest()
	before, after, atStart := rocketmq.AtTime(started.Add(-time.Hour)), rocketmq.AtTime(started.Add(time.Hour)), rocketmq.AtTime(started)
	for _, c := range []struct {
		name  string
		facts facts
		want  rocketmq.Position
	}{
		{"a new group starts where it is told", facts{configured: latest, age: New}, latest},
		{"also at an offset", facts{configured: rocketmq.AtOffset(7), age: New}, rocketmq.AtOffset(7)},
		{"retries are never skipped", facts{configured: strict, retryTopic: true, age: New}, earliest},
		{"a queue that is new to an old group", facts{configured: strict, age: Earlier}, earliest},
		{"also at a broker that comes late", facts{configured: after, age: Earlier, arrival: Late}, earliest},
		{"a queue is added to a new group", facts{configured: strict, age: New, arrival: Added}, earliest},
		{"a late broker starts as of the member's start", facts{configured: latest, age: New, arrival: Late}, atStart},
		{"also with a later time", facts{configured: after, age: New, arrival: Late}, atStart},
		{"an earlier time stays", facts{configured: before, age: New, arrival: Late}, before},
		{"and so does an offset", facts{configured: rocketmq.AtOffset(7), age: New, arrival: Late}, rocketmq.AtOffset(7)},
	} {
		c.facts.memberStarted = started
		require.Equal(t, c.want, startOf(c.facts), c.name)
	}
}

// Members of different releases read each other's marks.
func TestMarkEncoding(t *testing.T) {
	storedAt := time.UnixMilli(1_800_000_000_000)
	require.EqualValues(t, int64(1_800_000_000_000<<21|42), MarkOf(41, storedAt))
	require.Zero(t, MarkOf(41, time.Time{}))
	for _, offset := range []int64{0, 1<<21 - 1, 1 << 21, 1 << 40} {
		mark := MarkOf(offset, storedAt)
		require.Equal(t, storedAt.Add(time.Millisecond), mark.After())
		for _, distance := range []int64{0, 1, -1, 1_000_000, -1_000_000} {
			require.Equal(t, offset+1, mark.next(offset+distance))
		}
	}
}
