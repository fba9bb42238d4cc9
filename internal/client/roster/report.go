package roster

import (
	"encoding/json"
	"time"
)

// InfoKey is the key in a consumer's running info under which it has its [Roster.Report].
const InfoKey = "brokersSeen"

// Report says how many ms ago each broker was seen. It has no times, because clocks differ.
func (r *Roster) Report() string {
	ages := map[string]int64{}
	for _, e := range r.Brokers() {
		if e.Seen.After(Once()) {
			ages[e.Name] = time.Since(e.Seen).Milliseconds()
		}
	}
	text, _ := json.Marshal(ages) // strings and numbers cannot fail
	return string(text)
}

// maxReport has room for more than the 10,000 brokers that a route may have.
const maxReport = 1 << 20

// ParseReport reads a [Roster.Report] that was requested at a time. It ignores one that is malformed or oversized.
func ParseReport(text string, requested time.Time) (entries []Entry) {
	var ages map[string]int64
	if len(text) > maxReport || json.Unmarshal([]byte(text), &ages) != nil {
		return nil
	}
	for name, age := range ages {
		if name != "" && age >= 0 && age < requested.UnixMilli() {
			entries = append(entries, Entry{Name: name, Seen: time.UnixMilli(requested.UnixMilli() - age)})
		}
	}
	return entries
}
