package timeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
)

func attempts(group string, from, to int, reason string) (events []admin.Event) {
	for n := from; n <= to; n++ {
		events = append(events, admin.Event{Kind: admin.EventDelivered, Group: group, Attempt: n},
			admin.Event{Kind: admin.EventFailed, Group: group, Attempt: n, Detail: strings.ReplaceAll(reason, "PORT", fmt.Sprint(40000+n))})
	}
	return events
}

func story(events []admin.Event, group string) string {
	var steps []string
	for _, e := range events {
		if e.Group == group {
			steps = append(steps, strings.TrimSpace(fmt.Sprint(e.Kind, " ", e.Attempt, " ", e.Detail)))
		}
	}
	return strings.Join(steps, "; ")
}

// Each reason keeps its first and its last attempt, whatever other groups do in between.
func TestFold(t *testing.T) {
	events := []admin.Event{{Kind: admin.EventSent}}
	events = append(events, attempts("a", 1, 400, "from :PORT")...)
	events = append(events, attempts("b", 1, 3, "no")...)
	events = append(events, attempts("a", 401, 777, "from :PORT")...)
	events = append(events, attempts("a", 778, 778, "status 404")...)
	events = append(events, attempts("a", 779, 782, "status 500")...)
	events = append(events, admin.Event{Kind: admin.EventDelivered, Group: "a", Attempt: 783})
	before := story(events, "a")

	folded := Fold(events)
	require.Equal(t, "delivered 1; failed 1 from :40001; repeated 0 the same 775 more times; delivered 777; failed 777 from :40777; "+
		"delivered 778; failed 778 status 404; "+
		"delivered 779; failed 779 status 500; repeated 0 the same 2 more times; delivered 782; failed 782 status 500; delivered 783", story(folded, "a"))
	require.Equal(t, story(events, "b"), story(folded, "b"))
	require.Equal(t, "sent 0", story(folded, ""))
	require.Equal(t, before, story(events, "a"))
}
