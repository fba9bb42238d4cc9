package roster

import (
	"strings"
	"time"
)

// A note at the name servers has the time at which a broker was forgotten. Its key is the name of the
// broker, with ReplicasPrefix if only replicas were. One with ReturnPrefix says when it was seen again.
const (
	ReplicasPrefix = "replicas of "
	ReturnPrefix   = "return of "
)

// ParseNotes returns what the notes of a name server say. It ignores those without a time.
func ParseNotes(notes map[string]string) (entries []Entry) {
	for key, text := range notes {
		at, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			continue
		}
		e := Entry{Name: key, Forgotten: at}
		if name, ok := strings.CutPrefix(key, ReplicasPrefix); ok {
			e = Entry{Name: name, ReplicasForgotten: at}
		} else if name, ok := strings.CutPrefix(key, ReturnPrefix); ok {
			e = Entry{Name: name, Seen: at}
		}
		entries = append(entries, e)
	}
	return entries
}
