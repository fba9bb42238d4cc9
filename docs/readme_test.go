package docs_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestOrders(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.3.2"), testbroker.Topic("orders", 4))
	p, err := producer.New(cluster.Client(t))
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	if err != nil || len(cluster.Messages("orders")) != 1 {
		t.Fatal("not stored", err)
	}
}

func TestREADMEIsShort(t *testing.T) {
	require.LessOrEqual(t, strings.Count(pages(t)["README.md"], "\n"), 220)
}
