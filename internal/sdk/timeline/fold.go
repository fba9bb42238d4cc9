// Package timeline shortens the history of a message for rmq and the console.
package timeline

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/gorocketmq/rocketmq/admin"
)

// Repeated is the kind of an event that stands for attempts which [Fold] has left out.
const Repeated admin.EventKind = "repeated"

// leastFolded is the number of attempts that are worth a line instead of their own.
const leastFolded = 2

// round is what one attempt of a group leaves, as indexes of events. No kind occurs twice in it.
type round []int

// Fold returns the events without the middle of each series of attempts that went the same way.
// The first and the last attempt stay, with an event of the kind [Repeated] between them.
func Fold(events []admin.Event) []admin.Event {
	varying := regexp.MustCompile(`\d{4,}`) // ports, times and ids in errors, but not the status codes of HTTP
	details := make([]string, len(events))
	for i, e := range events {
		details[i] = varying.ReplaceAllString(e.Detail, "0")
	}
	same := func(a, b int) bool { return events[a].Kind == events[b].Kind && details[a] == details[b] }
	folded := slices.Clone(events)
	for group, rounds := range roundsByGroup(events) {
		for len(rounds) > 0 {
			n := 1
			for n < len(rounds) && slices.EqualFunc(rounds[0], rounds[n], same) {
				n++
			}
			if n-2 >= leastFolded {
				hidden := slices.Concat(rounds[1 : n-1]...)
				for _, i := range hidden {
					folded[i] = admin.Event{}
				}
				folded[hidden[0]] = admin.Event{
					Time: events[hidden[0]].Time, Kind: Repeated, Group: group, Detail: fmt.Sprintf("the same %d more times", n-2),
				}
			}
			rounds = rounds[n:]
		}
	}
	return slices.DeleteFunc(folded, func(e admin.Event) bool { return e.Kind == "" })
}

func roundsByGroup(events []admin.Event) map[string][]round {
	all := map[string][]round{}
	for i, e := range events {
		if e.Group == "" {
			continue
		}
		rounds := all[e.Group]
		if len(rounds) == 0 || slices.ContainsFunc(rounds[len(rounds)-1], func(j int) bool { return events[j].Kind == e.Kind }) {
			rounds = append(rounds, nil)
		}
		rounds[len(rounds)-1] = append(rounds[len(rounds)-1], i)
		all[e.Group] = rounds
	}
	return all
}
