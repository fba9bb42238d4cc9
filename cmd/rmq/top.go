package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v3"
	"golang.org/x/sync/errgroup"
)

// maxTopTopics limits the load of "rmq top", which asks about each topic separately.
const maxTopTopics = 500

func topCommand() command {
	return command{
		use: "top [TOPIC...]", summary: "Watch the brokers, the busiest topics and the largest lags",
		details:  "Rates are those that the brokers report: averages over up to a minute.\nIf the cluster has more than 500 topics, name those to watch.\nGroups whose messages all fail come first; see rmq lag --help.",
		examples: []string{"rmq top", "rmq top orders payments --interval 10s", "rmq top --once -o json"},
		flags:    []cli.Flag{intFlag("rows N", 10, 1, "number of topics and of groups"), boolFlag("once", "print once and exit"), intervalFlag()},
		run: func(ctx context.Context, c *call) error {
			if c.cmd.Bool("once") {
				return c.printResult(new(summarizer).top(ctx, c))
			}
			return c.watch(ctx, new(summarizer).top)
		},
	}
}

type topicRateRow struct {
	Topic        string   `json:"topic" text:"Topic"`
	Rate         float64  `json:"inPerSecond"`
	RateText     string   `json:"-" text:"In/s"`
	Messages     int64    `json:"messages"`
	MessagesText string   `json:"-" text:"Messages"`
	Stale        []string `json:"staleBrokers,omitempty"`
}

func (z *summarizer) top(ctx context.Context, c *call) (any, error) {
	type overview struct {
		Servers []serverRow    `json:"servers" text:"Servers"`
		Topics  []topicRateRow `json:"topics" text:"Topics"`
		Groups  []lagRow       `json:"groups" text:"Groups"`
	}
	servers, err := c.admin.Cluster(ctx)
	if len(servers) == 0 {
		return nil, err
	}
	rates, ratesErr := topicRates(ctx, c)
	slices.SortStableFunc(rates, func(a, b topicRateRow) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(b.Messages, a.Messages))
	})
	lags, lagsErr := z.lagRows(ctx, c)
	slices.SortStableFunc(lags, func(a, b lagRow) int { // the lag of the first two kinds says nothing
		return cmp.Or(len(b.Failing)-len(a.Failing), b.BeyondEnd-a.BeyondEnd, cmp.Compare(b.Lag, a.Lag), cmp.Compare(b.Rate, a.Rate))
	})
	n := c.cmd.Int("rows")
	return overview{rows(servers, newServerRow), rates[:min(n, len(rates))], lags[:min(n, len(lags))]},
		partialIf(anyAnswers(servers), cmp.Or(err, lagsErr, ratesErr))
}

func topicRates(ctx context.Context, c *call) (rates []topicRateRow, err error) {
	names := c.argsFrom(0)
	if len(names) == 0 {
		if names, err = topicNames(ctx, c); len(names) > maxTopTopics {
			names, err = nil, fmt.Errorf("%d topics are too many to watch; name some of them", len(names))
		}
	}
	rates = make([]topicRateRow, len(names))
	var g errgroup.Group
	g.SetLimit(8)
	for i, name := range names {
		g.Go(func() error {
			s, err := c.admin.TopicStats(ctx, name)
			if !noResult(err) {
				all, n := err == nil && len(s.Stale) == 0, s.Messages()
				rates[i] = topicRateRow{name, s.Rate, atLeast(fmt.Sprintf("%.1f", s.Rate), all), n, atLeast(fmt.Sprint(n), all), s.Stale}
			}
			return err
		})
	}
	err = cmp.Or(err, g.Wait())
	return slices.DeleteFunc(rates, func(r topicRateRow) bool { return r.Topic == "" }), err
}
