package doctor

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/selector"
)

func TestConfusion(t *testing.T) {
	for _, pair := range []string{
		"Paid/paid", "paid/paid ", "paid,new/new", "paid|new/paid", "paid/paid||new", "order*/order-paid", "order_paid/OrderPaid",
		"payed/paid", "canceled/cancelled", "piad/paid", "order/orders", "create/created", "'paid'/paid", "recieved/received",
	} {
		wanted, other, _ := strings.Cut(pair, "/")
		require.NotEmpty(t, confusion(wanted, other), pair)
	}
	for _, pair := range []string{
		"TagA/TagB", "TagA/TagE", "Tag/TagA", "TagD/Tag", "v1/v2", "shard1/shard12", "v1.11/v11.1", "paid/unpaid", "shipped/skipped", "read/dead",
		"us-east/us-west", "eu|paid/eu|new", "created/updated", "sale/sole", "refund/", "+/-", "sync/async", "region-de/region-dk", "type-a-x/type-e-x",
		"\u8ba2\u5355\u5df2\u652f\u4ed8/\u8ba2\u5355\u652f\u4ed8",
	} {
		wanted, other, _ := strings.Cut(pair, "/")
		require.Empty(t, confusion(wanted, other), pair)
	}
}

func succeed(context.Context, *rocketmq.MessageView) error { return nil }

func TestMistypedTags(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("both", selector.Tags("paid", "Paid"), succeed)
		s.join("rare", selector.Tags("refunded"), succeed)
		s.join("some", selector.Tags("new", "payed"), succeed)
		s.finds()
		s.send(30, "paid", 0)
		s.send(10, "new", 0)
		require.Equal(s.t, `group some subscribes to "new || payed", but none of the 40 messages of orders has the tag "payed"; the recent ones have "paid", "new"`,
			s.finds("unmatched-tag").Findings[0].Problem)
		s.send(1, "payed", 0)
		s.send(900, "paid", 0)
		s.finds()
	})
}

func TestTagThatNeverMatched(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("billing", selector.Tags("refunded"), succeed)
		s.send(enoughEver, "paid", 0)
		require.Contains(s.t, s.finds("unmatched-tag").Findings[0].Problem, "none of the 1000 messages of orders matches")
		s.send(1, "refunded", 0)
		s.send(enoughEver, "paid", 0)
		s.join("later", selector.Tags("refunded"), succeed)
		s.finds()
	})
}

func TestTopicWithoutTags(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("billing", selector.Tags("paid"), succeed)
		s.send(enoughUntagged, "", 0)
		require.Contains(s.t, s.finds("unmatched-tag").Findings[0].Problem, "the recent ones have no tag")
		s.send(1, "paid", 0)
		s.finds()
	})
}
