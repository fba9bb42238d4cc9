package txn_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestDurationsWithoutAUnit(t *testing.T) {
	cl := testbroker.New(t).Client(t)
	for name, option := range map[string]txn.Option{
		"WithTimeout":      txn.WithProducer(producer.WithTimeout(30)),
		"WithImmunity":     txn.WithImmunity(30),
		"WithCheckTimeout": txn.WithCheckTimeout(30),
	} {
		_, err := txn.NewProducer(cl, "shop", always(txn.Unknown), option)
		require.ErrorContains(t, err, "30ns: did you mean 30*time.Second?", name)
	}
}
