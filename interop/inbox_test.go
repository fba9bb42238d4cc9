package interop

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// An inbox collects the messages that consumers have handled.
type inbox struct {
	x    *trial
	fail func(m *rocketmq.MessageView) error // may be nil

	mu     sync.Mutex
	got    []*rocketmq.MessageView
	failed map[int]bool // by the condition failingMessage
}

func (in *inbox) subscribe(topic string, e selector.Expr, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return consumer.Subscribe(topic, e, consumer.Each(in.handle), opts...)
}

// handle adds a message, unless it fails.
func (in *inbox) handle(_ context.Context, m *rocketmq.MessageView) error {
	if in.fail != nil {
		if err := in.fail(m); err != nil {
			return err
		}
	}
	if in.failsByCondition(m) {
		return consumer.RetryAfter(10*time.Millisecond, errFailed)
	}
	in.add(m)
	return nil
}

func (in *inbox) failsByCondition(m *rocketmq.MessageView) bool {
	n := numberOf(m.Body)
	if in.x.condition&failingMessage == 0 || n%5 != 1 {
		return false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.failed == nil {
		in.failed = map[int]bool{}
	}
	first := !in.failed[n]
	in.failed[n] = true
	return first
}

func (in *inbox) add(ms ...*rocketmq.MessageView) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.got = append(in.got, ms...)
}

func (in *inbox) clear() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.got = nil
}

func (in *inbox) all() []*rocketmq.MessageView {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.got)
}

// labels returns those of the messages that have arrived, sorted and without duplicates.
func (in *inbox) labels() (all []string) {
	for _, m := range in.all() {
		all = append(all, label(m.Body))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// await waits for these messages, and returns their labels.
func (in *inbox) await(want ...*rocketmq.Message) (labels []string) {
	in.x.Helper()
	labels = labelsOf(want)
	var missing []string
	if !in.x.eventually(func() bool {
		missing = without(labels, in.labels())
		return len(missing) == 0
	}) {
		in.x.Fatalf("%d of %d messages have not arrived: %v", len(missing), len(want), missing)
	}
	return labels
}

func labelsOf(ms []*rocketmq.Message) (labels []string) {
	for _, m := range ms {
		labels = append(labels, label(m.Body))
	}
	return labels
}

// expect waits for these messages. There must be no others.
func (in *inbox) expect(want ...*rocketmq.Message) {
	in.x.Helper()
	labels := in.await(want...)
	require.Empty(in.x, without(in.labels(), labels), "other messages have arrived")
}

func without(all, these []string) []string {
	these = slices.Sorted(slices.Values(these))
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool {
		_, found := slices.BinarySearch(these, s)
		return found
	})
}

// requireWhole checks that the messages are as they were sent. sent has them by number.
func (in *inbox) requireWhole(sent []*rocketmq.Message) {
	in.x.Helper()
	for _, m := range in.all() {
		want, got := *sent[numberOf(m.Body)], *m.Message()
		require.True(in.x, bytes.Equal(want.Body, got.Body), "the body of message %s", label(m.Body))
		want.Body, got.Body = nil, nil
		if got.LiteTopic = m.LiteTopic; want.LiteTopic != "" { // a copy has it as a property
			want.Properties = maps.Clone(got.Properties)
			require.Subset(in.x, got.Properties, sent[numberOf(m.Body)].Properties)
			require.Len(in.x, got.Properties, len(sent[numberOf(m.Body)].Properties)+1)
		}
		require.Equal(in.x, want, got)
	}
}

// requireOnce checks that no message has arrived twice.
func (in *inbox) requireOnce() {
	in.x.Helper()
	seen := map[string]bool{}
	var again []string
	for _, m := range in.all() {
		if seen[label(m.Body)] {
			again = append(again, label(m.Body))
		}
		seen[label(m.Body)] = true
	}
	require.Empty(in.x, again, "messages were repeated")
}

// requireOrder checks that the numbered messages of each key have first arrived in order.
func (in *inbox) requireOrder() {
	in.x.Helper()
	last, seen := map[string]int{}, map[int]bool{}
	for _, m := range in.all() {
		if n := numberOf(m.Body); !seen[n] {
			key := cmp.Or(m.ShardingKey, m.LiteTopic)
			require.GreaterOrEqual(in.x, n, last[key], "order of %s", key)
			last[key], seen[n] = n, true
		}
	}
}
