package console

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

type topicRow struct {
	admin.Topic
	Stats admin.TopicStats // without queues if they are unknown
}

// LastStored returns the time of the newest message, or zero.
func (t topicRow) LastStored() (last time.Time) {
	for _, q := range t.Stats.Queues {
		if q.LastStored.After(last) {
			last = q.LastStored
		}
	}
	return last
}

func loadTopics(ctx context.Context, v *visit) (any, error) {
	topics, err := v.admin.Topics(ctx)
	if err := v.tolerateDenial(err); err != nil {
		return nil, err
	}
	var rows []*topicRow
	filter, system := v.Param("q"), v.Param("system") != ""
	for _, t := range topics {
		if (system || !t.System) && matches(t.Name, filter) {
			rows = append(rows, &topicRow{Topic: t})
		}
	}
	l := pageOf(v, rows)
	v.note(run.Each(ctx, l.Rows, func(ctx context.Context, t *topicRow) (err error) {
		t.Stats, err = v.admin.TopicStats(ctx, t.Name)
		return err
	})...)
	for _, t := range l.Rows {
		v.noteStale(t.Stats.Stale)
	}
	return l, nil
}

type topicPage struct {
	Topic  topicRow
	Queues list[admin.QueueStats]
	Chart  chart
}

func loadTopic(ctx context.Context, v *visit) (any, error) {
	stats, err := v.admin.TopicStats(ctx, v.Name())
	if err := v.tolerateDenial(err); err != nil {
		return nil, err
	}
	v.noteStale(stats.Stale)
	topic, err := v.admin.Topic(ctx, v.Name())
	v.note(err)
	return topicPage{topicRow{topic, stats}, pageOf(v, stats.Queues), topicChart(ctx, v, stats)}, nil
}

// The chart of a topic needs one request per minute and queue.
const (
	chartMinutes   = 30
	maxChartQueues = 64
)

func topicChart(ctx context.Context, v *visit, stats admin.TopicStats) chart {
	if len(stats.Queues) <= maxChartQueues {
		c, err := arrivalsChart(ctx, v)
		if v.note(err); err == nil || partial(err) {
			return c
		}
	}
	return liveChart("rate", "Messages per second", []string{"In"}, stats.Rate)
}

func arrivalsChart(ctx context.Context, v *visit) (chart, error) {
	times, now := make([]time.Time, chartMinutes), time.Now().Truncate(time.Minute)
	for i := range times {
		times[i] = now.Add(time.Duration(i+1-chartMinutes) * time.Minute)
	}
	counts, err := v.admin.Arrivals(ctx, v.Name(), times)
	c := chart{ID: "arrivals", Title: "Messages per minute", Labels: []string{"Stored"}, Step: time.Minute.Seconds()}
	for i, n := range counts {
		c.Points = append(c.Points, []float64{float64(times[i].Unix()), float64(n)})
	}
	return c, err
}

// loadRoute is for pages that only need the topic to exist.
func loadRoute(ctx context.Context, v *visit) (any, error) {
	route, err := v.admin.Route(ctx, v.Name())
	v.noteMissing(route.Missing)
	return route, err
}

func loadTopicGroups(ctx context.Context, v *visit) (any, error) {
	names, err := v.admin.TopicGroups(ctx, v.Name())
	if err := v.tolerate(err); err != nil {
		return nil, err
	}
	var rows []*groupRow
	for _, name := range names {
		rows = append(rows, &groupRow{Name: name})
	}
	l := pageOf(v, rows)
	v.note(run.Each(ctx, l.Rows, func(ctx context.Context, g *groupRow) error {
		lag, err := v.admin.Lag(ctx, g.Name)
		g.Topics, g.Rate = topicsOf(lag), lag.Rate
		lag.Queues = keep(lag.Queues, func(q admin.QueueLag) bool { return q.Queue.Topic == v.Name() })
		uncounted := slices.ContainsFunc(lag.Uncounted, func(q rocketmq.Queue) bool { return q.Topic == v.Name() })
		g.Lag, g.LagKnown = lag.Total(), len(lag.Queues) > 0
		g.Partial = err != nil || len(lag.Stale) > 0 || uncounted
		return err
	})...)
	addMembers(ctx, v, l.Rows)
	addHealth(v, v.checkup(ctx, ""), l.Rows)
	return l, nil
}
