package roster

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func at(second int64) time.Time { return time.Unix(100+second, 0) }

func TestMergeInAnyOrder(t *testing.T) {
	events := []Entry{
		{Name: "a", Seen: at(1), Servers: []string{"m", "s"}, ServersSeen: at(1)},
		{Name: "a", Cluster: "c", Seen: at(2), Servers: []string{"m"}, ServersSeen: at(2)},
		{Name: "retired", Seen: at(1)}, {Name: "retired", Forgotten: at(2)}, {Name: "retired", Seen: Once()},
		{Name: "back", Forgotten: at(2)}, {Name: "back", Seen: at(3)},
	}
	for range 100 {
		rand.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
		var r Roster
		r.Expect("expected")
		r.Merge(events...)
		require.Equal(t, []Entry{
			{Name: "a", Cluster: "c", Seen: at(2), Servers: []string{"m", "s"}, ServersSeen: at(1)},
			{Name: "back", Seen: at(3), Forgotten: at(2)},
			{Name: "expected"},
		}, r.Brokers())
	}
}

func TestForgetWhatWasSeenInTheFuture(t *testing.T) {
	var r Roster
	r.Merge(Entry{Name: "a", Seen: time.Now().Add(time.Hour)})
	r.Forget("a", false)
	require.Empty(t, r.Brokers())
}

func TestOversizedReportIsIgnored(t *testing.T) {
	const report = `{"a":1}`
	require.Len(t, ParseReport(report, at(0)), 1)
	require.Empty(t, ParseReport(report+strings.Repeat(" ", maxReport), at(0)))
}

func FuzzParseReport(f *testing.F) {
	var r Roster
	r.Merge(Entry{Name: "a", Seen: time.Now()})
	f.Add(r.Report())
	f.Add(`{"a":-1,"":5,"b":9223372036854775807}`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, e := range ParseReport(text, at(0)) {
			require.NotEmpty(t, e.Name)
			require.WithinRange(t, e.Seen, time.Unix(0, 0), at(0))
		}
	})
}
