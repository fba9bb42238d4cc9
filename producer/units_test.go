package producer_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestDurationsWithoutAUnit(t *testing.T) {
	cl := testbroker.New(t).Client(t)
	for name, option := range map[string]producer.Option{
		"WithTimeout":        producer.WithTimeout(30),
		"WithAttemptTimeout": producer.WithAttemptTimeout(30),
		"WithLinger":         producer.WithLinger(30, 1000),
		"WithFaultAvoidance": producer.WithFaultAvoidance(producer.Avoidance{{Latency: time.Second, For: 30}}),
	} {
		_, err := producer.New(cl, option)
		require.ErrorContains(t, err, "30ns: did you mean 30*time.Second?", name)
	}
}
