package console

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/doctor"
)

type groupRow struct {
	Name    string
	Topics  []string
	Rate    float64
	Lag     int64
	Members int
	Health  health

	LagKnown, MembersKnown bool
	Partial                bool // Lag lacks some brokers or queues
}

func groupRows(v *visit, lags []admin.GroupLag) (rows []*groupRow) {
	for _, l := range lags {
		v.noteStale(l.Stale)
		beyondEnd := slices.ContainsFunc(l.Queues, func(q admin.QueueLag) bool { return q.Offset > q.End })
		partial := v.Partial || beyondEnd || l.LiteParent != "" || len(l.Uncounted) > 0
		rows = append(rows, &groupRow{Name: l.Group, Topics: topicsOf(l), Rate: l.Rate, Lag: l.Total(), LagKnown: len(l.Queues) > 0, Partial: partial})
	}
	return rows
}

// topicsOf returns the topics in which a group has offsets, without those for retries.
func topicsOf(l admin.GroupLag) (topics []string) {
	if l.LiteParent != "" { // instead of each name
		return []string{l.LiteParent}
	}
	for _, q := range l.Queues {
		if !strings.HasPrefix(q.Queue.Topic, "%RETRY%") {
			topics = append(topics, q.Queue.Topic)
		}
	}
	return slices.Compact(topics)
}

// byUrgency sorts rows: those with findings first, and then the largest lag.
func byUrgency(rows []*groupRow) []*groupRow {
	slices.SortStableFunc(rows, func(a, b *groupRow) int {
		return cmp.Or(cmp.Compare(min(len(b.Health.Findings), 1), min(len(a.Health.Findings), 1)), cmp.Compare(b.Lag, a.Lag))
	})
	return rows
}

func addMembers(ctx context.Context, v *visit, rows []*groupRow) {
	v.note(run.Each(ctx, rows, func(ctx context.Context, g *groupRow) error {
		online, err := v.admin.Connections(ctx, g.Name)
		err = unlessEmpty(err)
		g.Members, g.MembersKnown = len(online), err == nil
		if errors.Is(err, rocketmq.ErrUnsupported) { // it follows lite topics
			return nil
		}
		return err
	})...)
}

func loadGroups(ctx context.Context, v *visit) (any, error) {
	lags, err := v.admin.Lags(ctx)
	if err := v.tolerateDenial(err); err != nil {
		return nil, err
	}
	rows := groupRows(v, keep(lags, func(l admin.GroupLag) bool { return matches(l.Group, v.Param("q")) }))
	checked := v.checkup(ctx, "")
	addHealth(v, checked, rows)
	if v.Param("sort") != "name" {
		rows = byUrgency(rows)
	}
	l := pageOf(v, rows)
	addMembers(ctx, v, l.Rows)
	p := addBacklogs(ctx, v, l)
	p.Checking = checked == nil
	return p, nil
}

// maxStuck limits the stuck queues that a page explains in detail.
const maxStuck = 10

type groupPage struct {
	Group     *groupRow
	Lag       admin.GroupLag
	Largest   int64 // lag of a queue
	Queues    list[admin.QueueDiagnosis]
	Stuck     []admin.QueueDiagnosis // at most maxStuck, those with a message first
	MoreStuck int
	CanSkip   bool
	Charts    []chart
	Failures  admin.Failures
	Findings  findings // but for those in Stuck
}

func loadGroup(ctx context.Context, v *visit) (any, error) {
	d, err := v.admin.Diagnose(ctx, v.Name(), admin.DiagnoseOptions{Stacks: v.Param("stacks") == "1", Failures: true})
	lag := d.Lag
	if len(lag.Queues) == 0 && v.tolerate(err) != nil {
		return nil, err
	}
	if v.note(err); lag.LiteParent == "" { // otherwise the page explains it
		v.note(d.Err)
	}
	rows := groupRows(v, []admin.GroupLag{lag})
	rows[0].Members, rows[0].MembersKnown = len(d.Members), d.Err == nil && err == nil
	p := groupPage{Group: rows[0], Lag: lag, Largest: 1, Queues: pageOf(v, d.Queues), Failures: d.Failures}
	p.CanSkip = v.Writable && len(d.Members) > 0 && !d.Members[0].Broadcasting
	for _, withMessage := range []bool{true, false} {
		for _, q := range d.Queues {
			ofGroup := q.Reason == admin.StuckNoMember || q.Reason == rocketmq.StuckPostponed // one finding says that
			if q.Stuck && !ofGroup && (q.Message != nil) == withMessage {
				p.Stuck = append(p.Stuck, q)
			}
		}
	}
	p.Findings = findingsOf(v, v.checkup(ctx, v.Name()), func(f doctor.Finding) bool {
		return f.Queue != nil && slices.ContainsFunc(p.Stuck, func(q admin.QueueDiagnosis) bool { return q.Queue == f.Queue.Queue && q.Reason == f.Queue.Reason })
	})
	if len(p.Stuck) > maxStuck {
		p.Stuck, p.MoreStuck = p.Stuck[:maxStuck], len(p.Stuck)-maxStuck
	}
	if !p.Group.Partial { // the lines would show a drop
		p.Charts = []chart{
			liveChart("lag", "Lag", []string{"Messages"}, float64(lag.Total())),
			liveChart("rate", "Messages per second", []string{"Delivered"}, lag.Rate),
		}
	}
	for _, q := range lag.Queues {
		p.Largest = max(p.Largest, q.Lag)
	}
	return p, nil
}

type membersPage struct {
	Members   list[admin.GroupMember]
	Conflicts []string
}

func loadMembers(ctx context.Context, v *visit) (any, error) {
	members, err := v.admin.Members(ctx, v.Name())
	p := membersPage{Members: pageOf(v, members)}
	for _, m := range members {
		p.Conflicts = append(p.Conflicts, m.Conflicts...)
	}
	slices.Sort(p.Conflicts)
	p.Conflicts = slices.Compact(p.Conflicts)
	return p, v.tolerate(unlessEmpty(err))
}

func loadGroupTopics(ctx context.Context, v *visit) (any, error) {
	lag, err := v.admin.Lag(ctx, v.Name())
	return topicsOf(lag), v.tolerateDenial(err)
}
