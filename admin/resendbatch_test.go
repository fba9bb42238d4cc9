package admin_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// deadGroup returns a cluster in which the group G has n dead letters and no members.
func deadGroup(t *testing.T, n int, ordered bool) (*testbroker.Cluster, *admin.Client) {
	b := testbroker.New(t, testbroker.Topic("T", 1), knob.Reorder(), testbroker.ManualClock(time.Now()))
	send(t, b.Client(t), "T", n)
	cl, start := b.Client(t), consumer.StartFrom(rocketmq.Earliest())
	failing := consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }))
	if ordered {
		c, err := consumer.NewOrdered(cl, "G", start, failing, consumer.WithMaxAttempts(1))
		run(t, c, err)
	} else {
		c, err := consumer.NewPush(cl, "G", start, failing, consumer.WithMaxAttempts(2))
		run(t, c, err)
		require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", n))
		b.Advance(time.Minute)
	}
	buried(t, b, "G", n)
	require.NoError(t, cl.Close(t.Context()))
	return b, admin.New(b.Client(t))
}

func idsOf(msgs []*rocketmq.MessageView) (ids []string) {
	for _, m := range msgs {
		ids = append(ids, m.ID)
	}
	return ids
}

// The group is offline, so nothing but its dead letters says that it is ordered.
func TestResendKeepsTheOrderOfOrderedConsumers(t *testing.T) {
	slow.Test(t)
	b, a := deadGroup(t, 40, true)
	b.On(testbroker.SendMessage).Skip(20).Times(1).Reply(rocketmq.CodeSystemError, "no")
	got, err := a.Resend(t.Context(), "G")
	require.ErrorContains(t, err, "dead letter at offset 20")
	require.Len(t, got, 20)
	require.Len(t, b.Messages("%RETRY%G"), 20)
	require.Len(t, must(a.Resend(t.Context(), "G")), 20)
	require.Equal(t, idsOf(b.Messages("T")), idsOf(b.Messages("%RETRY%G")))
}

// Copies travel together. If one fails, the results are exactly those stored, and the next call sends the others.
func TestResendInBatches(t *testing.T) {
	slow.Test(t)
	const n = 40
	for _, byID := range []bool{false, true} {
		t.Run(fmt.Sprint("by id ", byID), func(t *testing.T) {
			b, a := deadGroup(t, n, false)
			var ids []string
			if byID {
				ids = idsOf(b.DeadLetters("G"))
			}
			b.On(testbroker.SendMessage).Skip(7).Times(1).Reply(rocketmq.CodeSystemError, "no") // one of a batch of 8
			got, err := a.Resend(t.Context(), "G", ids...)
			require.ErrorContains(t, err, "dead letter at offset")
			require.Len(t, got, map[bool]int{false: 14, true: n - 1}[byID])
			var reported []string
			for _, r := range got {
				reported = append(reported, r.ID)
			}
			require.ElementsMatch(t, reported, idsOf(b.Messages("%RETRY%G")[n:]))
			require.Len(t, must(a.Resend(t.Context(), "G")), n-len(got))
			require.ElementsMatch(t, idsOf(b.Messages("T")), idsOf(b.Messages("%RETRY%G")[n:]))
		})
	}
}
