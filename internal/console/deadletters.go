package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func loadReasons(ctx context.Context, v *visit) (any, error) {
	var groups []string
	if group := v.r.URL.Query().Get("group"); group != "" {
		groups = []string{group}
	}
	all, err := v.admin.DeadLetterReasons(ctx, groups...)
	if len(all) == 0 && v.tolerateDenial(err) != nil {
		return nil, err
	}
	if v.note(err); err != nil {
		v.Partial = true
	}
	if err != nil && ctx.Err() != nil {
		v.note(problem{http.StatusOK, "Not all dead letters were counted in time", "Enter a group, or use rmq dlq reasons.", ""})
	}
	return reasonsPage{pageOf(v, all), v.r.URL.Query().Get("group")}, nil
}

type reasonsPage struct {
	list[admin.DeadLetterReason]
	Group string // that the page is limited to, or ""
}

// settleInGroup handles the letters that are selected in the list of a group.
func settleInGroup(ctx context.Context, v *visit) (outcome, error) {
	ids := v.r.PostForm["id"]
	if v.Param("all") == "1" {
		ids = nil
	} else if len(ids) == 0 || slices.Contains(ids, "") {
		return outcome{}, badInput("select the dead letters first")
	}
	return settle(ctx, v, v.Name(), admin.DeadLetterSelection{IDs: ids})
}

// settleByReason handles the pending letters that match a form.
func settleByReason(ctx context.Context, v *visit) (_ outcome, err error) {
	sel := admin.DeadLetterSelection{Reason: v.Param("reason")}
	if tag := v.Param("tag"); tag != "" {
		sel.Tags = []string{tag}
	}
	for field, t := range map[string]*time.Time{"newer": &sel.Period.From, "older": &sel.Period.Until} {
		if text := v.Param(field); text != "" {
			age, err := timetext.ParseDuration(text)
			if err != nil || age <= 0 {
				return outcome{}, badInput("%q is not an age such as 30m, 2h or 1d", text)
			}
			*t = time.Now().Add(-age)
		}
	}
	if v.Param("of") == "" || v.Param("do") == "" || sel.Reason == "" && sel.Tags == nil && sel.Period == (admin.Period{}) {
		return outcome{}, badInput("enter a group, and a reason, a tag or an age")
	}
	return settle(ctx, v, v.Param("of"), sel)
}

// settle does what the form's button says.
func settle(ctx context.Context, v *visit, group string, sel admin.DeadLetterSelection) (outcome, error) {
	f, done := v.admin.ResendSelected, "Resent "
	switch v.Param("do") {
	case "", "resend":
	case "discard":
		f, done = v.admin.Discard, "Discarded "
	case "count":
		f, done = v.admin.DryRun().Discard, "Nothing was changed. The selection has "
	default:
		return outcome{}, badInput("%q is not resend, discard or count", v.Param("do"))
	}
	letters, err := f(ctx, group, sel)
	if len(letters) == 0 && errors.Is(err, rocketmq.ErrTopicNotFound) && !partial(err) {
		if !errors.Is(err, rocketmq.ErrNotFound) {
			return outcome{}, problem{http.StatusBadGateway, "A broker lacks a topic of this group", "", err.Error()}
		}
		return outcome{}, problem{http.StatusNotFound, "This group has no dead letters", "Names are case-sensitive.", group}
	}
	if len(letters) == 0 && err != nil {
		return outcome{}, err
	}
	if done += plural(len(letters), "dead letter"); v.Name() == "" {
		done += " of " + group // for the log, whose path does not name it
	}
	return outcome{Text: done + "."}, err
}

// groupsPage is the list of groups, with figures that take requests for each row.
type groupsPage struct {
	list[*groupRow]
	Backlogs []*backlog
	Checking bool // the health of the groups is not known yet
}

type backlog struct {
	Group     *groupRow
	Behind    time.Duration
	Dead      int64 // stored letters, pending or not
	DeadKnown bool
}

func addBacklogs(ctx context.Context, v *visit, l list[*groupRow]) groupsPage {
	p := groupsPage{list: l}
	for _, g := range l.Rows {
		p.Backlogs = append(p.Backlogs, &backlog{Group: g})
	}
	errs := run.Each(ctx, p.Backlogs, func(ctx context.Context, b *backlog) error {
		stats, err := v.admin.TopicStats(ctx, wire.DLQTopic(b.Group.Name))
		if errors.Is(err, rocketmq.ErrTopicNotFound) && !partial(err) {
			err = nil
		}
		b.Dead, b.DeadKnown = stats.Messages(), err == nil || partial(err)
		if !partial(err) && errors.Is(err, admin.ErrBrokerMissing) { // it has none at the others
			b.DeadKnown, err = true, nil
		}
		if b.Group.Lag == 0 || err != nil && !forbidden(err) && !partial(err) {
			return err
		}
		lag, lagErr := v.admin.Lag(ctx, b.Group.Name)
		if b.Behind = lag.Behind(); lagErr != nil {
			return lagErr
		}
		return err
	})
	v.note(slices.DeleteFunc(errs, forbidden)...)
	return p
}
