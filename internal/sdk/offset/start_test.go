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
		{"a new group starts where it is told", facts{configured: latest, age: New, recorded: None}, latest},
		{"also at an offset", facts{configured: rocketmq.AtOffset(7), age: New, recorded: None}, rocketmq.AtOffset(7)},
		{"retries are never skipped", facts{configured: strict, retryTopic: true, age: New, recorded: None}, earliest},
		{"the earliest needs no facts", facts{configured: earliest, age: Earlier, arrival: Late, recorded: 5}, earliest},
		{"a queue that is new to an old group", facts{configured: strict, age: Earlier, recorded: None}, earliest},
		{"also at a broker that comes late", facts{configured: after, age: Earlier, arrival: Late, recorded: None}, earliest},
		{"a broker has lost the offset", facts{configured: strict, age: Earlier, recorded: 5}, rocketmq.AtOffset(5)},
		{"a recorded zero is a start, too", facts{configured: strict, age: Earlier, arrival: Late, recorded: 0}, rocketmq.AtOffset(0)},
		{"a queue is added to a new group", facts{configured: strict, age: New, arrival: Added, recorded: None}, earliest},
		{"a late broker starts as of the member's start", facts{configured: latest, age: New, arrival: Late, recorded: None}, atStart},
		{"also with a later time", facts{configured: after, age: New, arrival: Late, recorded: None}, atStart},
		{"an earlier time stays", facts{configured: before, age: New, arrival: Late, recorded: None}, before},
		{"and so does an offset", facts{configured: rocketmq.AtOffset(7), age: New, arrival: Late, recorded: None}, rocketmq.AtOffset(7)},
	} {
		c.facts.memberStarted = started
		require.Equal(t, c.want, startOf(c.facts), c.name)
	}
}

func TestNotesShowAnEarlierStart(t *testing.T) {
	g := &Group{notes: notebook{values: map[string]string{
		"started/a": `{"0":17,"1":0}`, "started/b": "damaged", "joined": `["a","b"]`, "start": `["c"]`,
	}}}
	onlyA := func(broker string) bool { return broker == "a" }
	all := func(string) bool { return true }

	started := g.noteLocked("started")
	require.True(t, started.showsEarlierStart(all), "the brokers have lost its offsets")
	require.EqualValues(t, 17, started.startIn(rocketmq.Queue{Broker: "a"}))
	require.EqualValues(t, 0, started.startIn(rocketmq.Queue{Broker: "a", ID: 1}))
	require.EqualValues(t, None, started.startIn(rocketmq.Queue{Broker: "b"}))

	require.True(t, g.noteLocked("joined").showsEarlierStart(onlyA), "the broker with its offsets may be away")
	require.False(t, g.noteLocked("joined").showsEarlierStart(all), "its offsets were removed")
	require.False(t, g.noteLocked("other").showsEarlierStart(onlyA))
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
