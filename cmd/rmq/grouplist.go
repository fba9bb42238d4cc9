package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// listedGroup is a row of rmq group list. What the user may not see is nil.
type listedGroup struct {
	groupRow
	Behind        millis   `json:"behindMs" text:"Behind"`
	BehindUnknown bool     `json:"behindUnknown,omitempty"`
	DeadLetters   *int64   `json:"deadLetters" text:"Dead letters"`
	Stale         []string `json:"staleBrokers,omitempty"`
}

func listGroups(ctx context.Context, c *call) error {
	list, err := groups(ctx, c, c.cmd.Bool("all"))
	table := rows(list, func(g admin.Group) listedGroup { return listedGroup{groupRow: newGroupRow(g)} })
	if len(table) > 0 {
		byName := map[string]*listedGroup{}
		for i := range table {
			byName[table[i].Group] = &table[i]
		}
		err = cmp.Or(err, partialIf(true, cmp.Or(addBehind(ctx, c, byName), addDeadLetters(ctx, c, byName))))
	}
	stale := slices.Concat(rows(table, func(g listedGroup) []string { return g.Stale })...)
	c.noteStale(slices.Compact(slices.Sorted(slices.Values(stale))))
	return c.printResult(table, err)
}

// addBehind asks only about the groups that have a lag.
func addBehind(ctx context.Context, c *call, byName map[string]*listedGroup) error {
	lags, err := c.admin.Lags(ctx)
	var lagging []*listedGroup
	for _, g := range byName {
		g.BehindUnknown = err != nil
	}
	for _, l := range lags {
		if g := byName[l.Group]; g != nil {
			if g.Stale = l.Stale; l.Total() > 0 {
				g.BehindUnknown, lagging = true, append(lagging, g)
			}
		}
	}
	return cmp.Or(unlessHidden(err), forGroups(ctx, lagging, func(ctx context.Context, g *listedGroup) error {
		l, err := c.admin.Lag(ctx, g.Group)
		g.Behind, g.BehindUnknown = millis(l.Behind()), l.Behind() == 0 && (err != nil || l.Total() > 0)
		return err
	}))
}

// addDeadLetters asks only about the groups that have a topic for them.
func addDeadLetters(ctx context.Context, c *call, byName map[string]*listedGroup) error {
	topics, err := c.admin.Topics(ctx)
	if noResult(err) {
		return unlessHidden(err)
	}
	for _, g := range byName {
		g.DeadLetters = new(int64)
	}
	var failing []*listedGroup
	for _, t := range topics {
		if name, ok := strings.CutPrefix(t.Name, wire.DLQPrefix); ok && byName[name] != nil {
			byName[name].DeadLetters, failing = nil, append(failing, byName[name])
		}
	}
	return cmp.Or(err, forGroups(ctx, failing, func(ctx context.Context, g *listedGroup) error {
		stats, err := c.admin.TopicStats(ctx, wire.DLQTopic(g.Group))
		if !noResult(err) {
			g.DeadLetters = new(stats.Messages())
		}
		return err
	}))
}

// forGroups calls f for several groups at a time, and returns the first error. It stops after a
// timeout, which every other group would wait for as well.
func forGroups(ctx context.Context, all []*listedGroup, f func(context.Context, *listedGroup) error) (first error) {
	for chunk := range slices.Chunk(all, 32) {
		errs := rows(run.Each(ctx, chunk, f), unlessHidden)
		first = cmp.Or(first, cmp.Or(errs...))
		if ctx.Err() != nil || errors.Is(errors.Join(errs...), rocketmq.ErrTimeout) {
			break
		}
	}
	return first
}

// unlessHidden returns nil if the user may not see something, or it has just been deleted.
func unlessHidden(err error) error {
	if code := exitCode(err); code == exitDenied || code == exitNotFound {
		return nil
	}
	return err
}
