package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// brokerSet has the addresses of brokers, by name and id. A broker without addresses is missing.
type brokerSet map[string]map[int64]string

// brokersOf returns the brokers that have a topic, or may have it.
func brokersOf(r *client.Route) brokerSet {
	brokers := brokerSet{}
	for name, b := range r.Brokers {
		brokers[name] = b.Addrs
	}
	for name, b := range r.Unsure {
		brokers[name] = b.Addrs
	}
	for _, name := range r.Missing {
		brokers[name] = nil
	}
	return brokers
}

// stale returns the name of a broker if addr is not its master, and otherwise nothing.
func (s brokerSet) stale(broker, addr string) []string {
	if s[broker][client.MasterID] == addr {
		return nil
	}
	return []string{broker}
}

// fanOut calls f for all brokers at the same time, and joins the results in the order of their
// names. If only some fail, the error is a *PartialError.
func fanOut[T any](ctx context.Context, op string, brokers brokerSet, f func(ctx context.Context, broker string) ([]T, error)) ([]T, error) {
	names := slices.Sorted(maps.Keys(brokers))
	results := make([][]T, len(names))
	errs := run.Each(ctx, names, func(ctx context.Context, name string) (err error) {
		if len(brokers[name]) == 0 {
			return errMissing(name)
		}
		results[slices.Index(names, name)], err = f(ctx, name)
		return err
	})
	partial := &PartialError{Op: op, Failed: map[string]error{}}
	for i, name := range names {
		if errs[i] == nil {
			partial.Succeeded = append(partial.Succeeded, name)
		} else {
			partial.Failed[name] = errs[i]
		}
	}
	hasResult := len(partial.Succeeded) > 0 || slices.Contains(errs, errSlaveOnly)
	if hasResult && len(partial.Failed) > 0 {
		return slices.Concat(results...), partial
	}
	return slices.Concat(results...), errors.Join(partial.Unwrap()...)
}

// brokerFunc does the part of a call that concerns one broker, at the server addr. It must be
// safe to repeat.
type brokerFunc[T any] func(ctx context.Context, broker, addr string) ([]T, error)

// onMasters calls f for the master of each broker. It is for changes.
func onMasters[T any](ctx context.Context, rt *client.Runtime, op string, brokers brokerSet, f brokerFunc[T]) ([]T, error) {
	return fanOut(ctx, op, brokers, func(ctx context.Context, name string) (result []T, err error) {
		err = atMaster(ctx, rt, name, brokers[name], func(addr string) (err error) {
			result, err = f(ctx, name, addr)
			return err
		})
		return result, err
	})
}

// gather calls f for the master of each broker, or for a slave if the master is gone. It is
// for queries.
func gather[T any](ctx context.Context, op string, brokers brokerSet, f brokerFunc[T]) ([]T, error) {
	return fanOut(ctx, op, brokers, func(ctx context.Context, name string) (result []T, err error) {
		for _, id := range slices.Sorted(maps.Keys(brokers[name])) {
			if result, err = f(ctx, name, brokers[name][id]); !tryAnother(err) {
				break
			}
		}
		return result, err
	})
}

var errSlaveOnly = fmt.Errorf("its master is out, and its slave may lack recent messages: %w", rocketmq.ErrUnavailable)

// gatherMessages is gather for calls that cannot mark a result as stale. It keeps what a slave has returned,
// but counts the broker as failed.
func gatherMessages[T any](ctx context.Context, op string, brokers brokerSet, f brokerFunc[T]) ([]T, error) {
	return gather(ctx, op, brokers, func(ctx context.Context, broker, addr string) ([]T, error) {
		result, err := f(ctx, broker, addr)
		if err == nil && brokers.stale(broker, addr) != nil {
			err = errSlaveOnly
		}
		return result, err
	})
}

// tryAnother reports whether another server of the same broker may do better.
func tryAnother(err error) bool {
	return err != errSlaveOnly && (client.MasterGone(err) || errors.Is(err, rocketmq.ErrTimeout))
}

// maxParallel limits the requests that one call has in progress at a broker.
const maxParallel = 16

// collect calls f for all items, several at a time, and joins the results in their order. It
// stops after the first error.
func collect[I, T any](ctx context.Context, items []I, f func(context.Context, I) ([]T, error)) ([]T, error) {
	type task struct {
		item   I
		result []T
	}
	tasks := make([]*task, len(items))
	for i, item := range items {
		tasks[i] = &task{item: item}
	}
	var failed atomic.Bool
	errs := run.EachLimited(ctx, maxParallel, tasks, func(ctx context.Context, t *task) (err error) {
		if failed.Load() {
			return nil
		}
		if t.result, err = f(ctx, t.item); err != nil {
			failed.Store(true)
		}
		return err
	})
	var all []T
	for _, t := range tasks {
		all = append(all, t.result...)
	}
	return all, cmp.Or(errs...)
}

// collectCommits is collect for calls that commit offsets of a group in a topic. They run one at a time until one has
// a result, because Apache's brokers can lose one of a group's first commits if they handle several at once.
func collectCommits[I, T any](ctx context.Context, items []I, f func(context.Context, I) ([]T, error)) ([]T, error) {
	for i, item := range items {
		first, err := f(ctx, item)
		if err != nil {
			return first, err
		}
		if len(first) > 0 {
			rest, err := collect(ctx, items[i+1:], f)
			return append(first, rest...), err
		}
	}
	return nil, nil
}

// merge combines what several brokers say about the same things, and sorts these by name.
func merge[T any](parts []T, name func(*T) string, add func(sum, part *T)) []T {
	sums := make(map[string]*T, len(parts))
	for i := range parts {
		if part := &parts[i]; sums[name(part)] == nil {
			sums[name(part)] = part
		} else {
			add(sums[name(part)], part)
		}
	}
	merged := slices.Grow([]T(nil), len(sums))
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		merged = append(merged, *sums[name])
	}
	return merged
}
