// Package doctor finds out why consumers are stuck or a cluster is unwell, and how to fix it. It changes
// nothing. rmq doctor and the console show its reports.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// DefaultStuckAfter is the usual [Options.StuckAfter].
const DefaultStuckAfter = 30 * time.Second

// Options says what to check.
type Options struct {
	Group      string        // only this one, and no servers; "" for the cluster and all groups
	StuckAfter time.Duration // how long a queue must stand still
	Stacks     bool          // see [admin.DiagnoseOptions]
}

// Report is the result of [Check]. All is well only if it has no findings, and nothing is unchecked.
type Report struct {
	Servers   []admin.Server
	Groups    []admin.Diagnosis
	Findings  []Finding
	Unchecked []Unchecked
	Denied    []string // optional checks for which the user lacks a permission
	Young     int      // queues that stand still, but not for long enough
}

// Finding is a problem. Scripts rely on Kind and on the fields that say where it is.
type Finding struct {
	Kind                          string
	Group, Topic, Broker, Address string
	Queue                         *admin.QueueDiagnosis // nil unless it is about one queue
	Problem                       string
	Cause                         error // may be nil
	Advice                        string
	Command                       *Command // continues Advice; may be nil
}

// Unchecked is a check that has failed.
type Unchecked struct {
	What  string
	Err   error
	Group string // "" unless it concerns only that one
}

// checkup is a call of Check.
type checkup struct {
	Options
	Report
	client *rocketmq.Client
	admin  *admin.Client

	lagPartial bool                         // some brokers are missing from the lags
	oldest     map[rocketmq.Queue]time.Time // by topic and broker
	lacking    bool                         // a check has met a missing broker
	closed     map[string]bool              // brokers that let no consumer read
	noted      map[string]bool              // what is reported only once, as text
	retention  map[string]time.Duration     // by broker; 0: unknown
	disabled   map[string]bool              // groups; their finding explains their queues
	unreadable map[rocketmq.Queue]bool      // likewise
	unlisted   map[string][]*poppedTopic    // by group
}

// Check examines the cluster of c. It fails only if nothing at all can be checked.
func Check(ctx context.Context, c *rocketmq.Client, o Options) (*Report, error) {
	k := &checkup{Options: o, client: c, admin: admin.New(c), closed: map[string]bool{}, oldest: map[rocketmq.Queue]time.Time{}, noted: map[string]bool{}, retention: map[string]time.Duration{}}
	options := admin.DiagnoseOptions{StuckAfter: o.StuckAfter, Stacks: o.Stacks, Failures: true}
	var err error
	if o.Group != "" {
		k.Groups = make([]admin.Diagnosis, 1)
		if k.Groups[0], err = k.admin.Diagnose(ctx, o.Group, options); err != nil && !partial(err) {
			return nil, err
		}
		k.checkFailedBrokers(err)
	} else {
		if err := k.checkCluster(ctx); err != nil {
			return nil, err
		}
		if k.Groups, err = k.admin.Diagnoses(ctx, options); denied(err) {
			err = fmt.Errorf("%w; try rmq doctor GROUP", err)
		}
	}
	k.unchecked("consumer groups", err)
	k.lagPartial = err != nil
	k.checkDisabled(ctx, k.Groups)
	k.checkUnreadable(ctx, k.Groups)
	k.findUnlisted(ctx)
	k.checkStranded(ctx)
	for _, d := range k.Groups {
		before := len(k.Unchecked)
		k.checkGroup(ctx, d)
		for i := before; i < len(k.Unchecked); i++ {
			if u := &k.Unchecked[i]; strings.HasPrefix(u.What, "group ") {
				u.Group = d.Lag.Group
			}
		}
	}
	k.checkLite(ctx)
	k.checkTags(ctx)
	k.checkTransactions(ctx)
	k.checkMissing(ctx)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return &k.Report, nil
}

func (k *checkup) add(f Finding) { k.Findings = append(k.Findings, f) }

// unchecked notes that a check has failed, if it has.
func (k *checkup) unchecked(what string, err error) {
	if err == nil {
		return
	}
	if errors.Is(err, admin.ErrBrokerMissing) {
		k.lacking = true
		if partial(err) && onlyBecauseOf(err, admin.ErrBrokerMissing) { // its finding says so once
			return
		}
	}
	if text := what + ": " + err.Error(); !k.noted[text] {
		k.noted[text], k.Unchecked = true, append(k.Unchecked, Unchecked{What: what, Err: err})
	}
}

func partial(err error) bool { return errors.As(err, new(*admin.PartialError)) }

// onlyBecauseOf reports whether all brokers that have failed have done so for one cause.
func onlyBecauseOf(err, cause error) bool {
	if each, ok := err.(interface{ Unwrap() []error }); ok && len(each.Unwrap()) > 1 && errors.Is(err, cause) {
		return !slices.ContainsFunc(each.Unwrap(), func(err error) bool { return !errors.Is(err, cause) })
	}
	return errors.Is(err, cause)
}

// denied reports whether all servers that were asked have refused the user.
func denied(err error) bool {
	return !partial(err) && (errors.Is(err, rocketmq.ErrUnauthorized) || errors.Is(err, rocketmq.ErrNoPermission))
}

// count returns "1 queue" or "2 queues".
func count[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
