package console

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/doctor"
)

// The checks of doctor ask every member, and may pause for a second look. So they run beside the pages,
// which show the last report.
const (
	checkupWait  = 100 * time.Millisecond // of a page for a new report
	checkupPause = 4 * time.Second        // at least, between two checks of one scope
	checkupKept  = 30 * time.Second       // an older report is not shown
	checkupLimit = 2 * time.Minute
	maxCheckups  = 8 // that a session runs at the same time
)

// checkup is the result of a check.
type checkup struct {
	*doctor.Report // nil if Err is set
	Err            error
	At             time.Time // when it ended

	took time.Duration
}

// checkups has the checks of one session, by group; "" stands for the whole cluster.
type checkups struct {
	mu      sync.Mutex
	last    map[string]*checkup
	running map[string]chan struct{} // closed at the end
	changed time.Time                // a check that began earlier is outdated
}

// checkup returns a recent check of a group or of the cluster, or nil if there is none yet.
func (s *session) checkup(ctx context.Context, group string) *checkup {
	last, done := s.startCheckup(group)
	if done == nil {
		return last
	}
	select {
	case <-done:
		last, _ = s.startCheckup(group)
	case <-time.After(checkupWait):
	case <-ctx.Done():
	}
	return last
}

// startCheckup returns the last check, and a channel for the end of the next one if that is due.
func (s *session) startCheckup(group string) (*checkup, <-chan struct{}) {
	c := &s.checkups
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.last, func(_ string, k *checkup) bool { return time.Since(k.At) > checkupKept+2*k.took })
	last := c.last[group]
	if c.running[group] != nil || len(c.running) >= maxCheckups || last != nil && time.Since(last.At) < max(checkupPause, last.took) {
		return last, c.running[group]
	}
	done := make(chan struct{})
	if s.tasks.Go(func(context.Context) { s.runCheckup(group, done) }) {
		c.running[group] = done
	}
	return last, c.running[group]
}

func (s *session) runCheckup(group string, done chan struct{}) {
	defer close(done)
	ctx, cancel := context.WithTimeout(s.ctx, checkupLimit)
	defer cancel()
	began := time.Now()
	report, err := doctor.Check(ctx, s.client, doctor.Options{Group: group, StuckAfter: s.stuckAfter})
	c := &s.checkups
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.running, group); !began.Before(c.changed) {
		c.last[group] = &checkup{report, err, time.Now(), time.Since(began)}
	}
}

// discard drops what was found before a change.
func (c *checkups) discard() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.last)
	c.changed = time.Now()
}

// maxFindings limits the findings, and the failed checks, that a page explains.
const maxFindings = 8

// findings is the data of the template "findings".
type findings struct {
	Checking  bool // there is no report yet
	At        time.Time
	Found     []doctor.Finding
	More      int
	Unchecked []doctor.Unchecked
	Partial   bool // the page itself has met a problem, which may be newer than the report
	Young     int
	Denied    []string
}

// findingsOf returns what a page shows of a check. omit, if not nil, leaves out what the page shows otherwise.
func findingsOf(v *visit, k *checkup, omit func(doctor.Finding) bool) findings {
	switch {
	case k == nil:
		return findings{Checking: true}
	case k.Err != nil:
		return findings{At: k.At, Unchecked: []doctor.Unchecked{{What: "everything", Err: k.Err}}}
	}
	f := findings{At: k.At, Found: k.Findings, Unchecked: k.Unchecked[:min(len(k.Unchecked), maxFindings)], Partial: len(v.Problems) > 0, Young: k.Young, Denied: k.Denied}
	if omit != nil {
		f.Found = slices.DeleteFunc(slices.Clone(f.Found), omit)
	}
	if len(f.Found) > maxFindings {
		f.Found, f.More = f.Found[:maxFindings], len(f.Found)-maxFindings
	}
	return f
}

// health is what the last check says about a group. The zero value is unknown.
type health struct {
	Findings  []doctor.Finding
	Unchecked bool // a check of this group has failed
	Fine      bool // nothing was found that could concern it, and all was checked
	Failures  admin.Failures
}

// addHealth sets the health of groups.
func addHealth(v *visit, k *checkup, rows []*groupRow) {
	if k == nil || k.Err != nil {
		return
	}
	byGroup, doubt := map[string]*health{}, v.Partial || len(k.Denied) > 0
	for _, d := range k.Groups {
		byGroup[d.Lag.Group] = &health{Failures: d.Failures, Fine: !slices.ContainsFunc(d.Queues, doctor.Failing)}
	}
	troubled := map[string]bool{} // topics
	for _, f := range k.Findings {
		if h := byGroup[f.Group]; h != nil {
			h.Findings = append(h.Findings, f)
		} else if troubled[f.Topic] = true; f.Topic == "" {
			doubt = true
		}
	}
	for _, u := range k.Unchecked {
		if h := byGroup[u.Group]; h != nil {
			h.Unchecked = true
		} else {
			doubt = true
		}
	}
	for _, g := range rows {
		if h := byGroup[g.Name]; h != nil {
			if g.Health = *h; v.Partial { // the report may be from before the outage
				g.Health.Failures.Retries.Exact = false
			}
			g.Health.Fine = h.Fine && !doubt && !h.Unchecked && len(h.Findings) == 0 && !slices.ContainsFunc(g.Topics, func(t string) bool { return troubled[t] })
		}
	}
}
