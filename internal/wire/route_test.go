package wire

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOversizedRoutesAreRefused(t *testing.T) {
	list := func(item string, n int) string { return strings.Repeat(item+",", n) }
	for body, want := range map[string]string{
		strings.Repeat(" ", maxRouteSize) + "{}":                                    "4 MiB",
		`{"brokerDatas":[` + list("{}", maxRouteBrokers+1) + "]}":                   "10000 brokers",
		`{"queueDatas":[` + list("{}", maxRouteBrokers+1) + "]}":                    "10000 brokers",
		`{"topicQueueMappingByBroker":{` + list(`"b":{}`, maxRouteBrokers+1) + "}}": "10000 brokers",
		`{"queueDatas":[` + list(`{"writeQueueNums":65536}`, 17) + "]}":             "1048576 queues",
		`{"orderTopicConf":"` + strings.Repeat("b:65536;", 17) + `"}`:               "1048576 queues",
		`{"topicQueueMappingByBroker":{"b":{"totalQueues":1048577}}}`:               "1048576 queues",
	} {
		_, err := DecodeRouteData([]byte(body))
		require.ErrorIs(t, err, ErrBody)
		require.ErrorContains(t, err, want)
	}
	_, err := DecodeRouteData([]byte(`{"topicQueueMappingByBroker":{` + list(`"b":{"totalQueues":65536}`, 17) + "}}"))
	require.NoError(t, err, "the brokers of a static topic share its queues")
}
