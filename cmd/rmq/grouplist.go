package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// listedGroup is a row of rmq group list. What the user may not see is nil.
type listedGroup struct {
	groupRow
	Behind        millis   `json:"behindMs"`
	BehindText    string   `json:"-" text:"Behind"`
	BehindUnknown bool     `json:"behindUnknown,omitempty"`
	DeadLetters   *int64   `json:"deadLetters"`
	DeadText      string   `json:"-" text:"Dead letters"`
	Stale         []string `json:"staleBrokers,omitempty"`
	groupTrouble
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
	return c.printResult(table, err)
}

// addBehind also adds the failures. It asks for the time only of the groups that have a lag.
func addBehind(ctx context.Context, c *call, byName map[string]*listedGroup) error {
	all, err := new(summarizer).summaries(ctx, c)
	var lagging []*listedGroup
	for _, g := range byName {
		g.setBehind(0, err == nil)
	}
	for _, s := range all {
		if g := byName[s.Lag.Group]; g != nil {
			g.Stale, g.groupTrouble = s.Lag.Stale, newGroupTrouble(s)
			if g.setBehind(0, s.Lag.Total() == 0 && !newTotalLag(s.Lag, err).Incomplete); s.Lag.Total() > 0 {
				lagging = append(lagging, g)
			}
		}
	}
	return cmp.Or(unlessHidden(err), forGroups(ctx, lagging, func(ctx context.Context, g *listedGroup) error {
		l, err := c.admin.Lag(ctx, g.Group)
		g.setBehind(l.Behind(), !newTotalLag(l, err).Incomplete && (l.Behind() > 0 || l.Total() == 0))
		return err
	}))
}

func (g *listedGroup) setBehind(d time.Duration, complete bool) {
	g.Behind, g.BehindText, g.BehindUnknown = millis(d), behindText(d, complete), d == 0 && !complete
}

func (g *listedGroup) setDeadLetters(n int64, complete bool) {
	if g.DeadLetters, g.DeadText = &n, atLeast(fmt.Sprint(n), complete); n == 0 && !complete {
		g.DeadLetters = nil
	}
}

// addDeadLetters asks only about the groups that have a topic for them.
func addDeadLetters(ctx context.Context, c *call, byName map[string]*listedGroup) error {
	topics, err := c.admin.Topics(ctx)
	for _, g := range byName {
		g.setDeadLetters(0, err == nil && len(g.Stale) == 0)
	}
	if noResult(err) {
		return unlessHidden(err)
	}
	var failing []*listedGroup
	for _, t := range topics {
		if name, ok := strings.CutPrefix(t.Name, wire.DLQPrefix); ok && byName[name] != nil {
			byName[name].setDeadLetters(0, false)
			failing = append(failing, byName[name])
		}
	}
	return cmp.Or(err, forGroups(ctx, failing, func(ctx context.Context, g *listedGroup) error {
		stats, statsErr := c.admin.TopicStats(ctx, wire.DLQTopic(g.Group))
		g.setDeadLetters(stats.Messages(), err == nil && statsErr == nil && len(stats.Stale) == 0)
		return statsErr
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
