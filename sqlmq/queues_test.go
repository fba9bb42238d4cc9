package sqlmq

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// storedQueues is stored data: two entries, each filled up to a multiple of four bytes.
const storedQueues = `{"topic":"orders","brokers":[{"name":"b","queues":4},{"name":"a","queues":8}]}` + "\n " +
	`{"topic":"events","brokers":[{"name":"a","queues":1}]}` + "\n "

func TestStoredQueuesAreRead(t *testing.T) {
	require.Zero(t, len(storedQueues)%queuesRowBytes)
	entries, err := parseQueues([]byte(storedQueues), firstQueuesRow)
	require.NoError(t, err)
	require.Equal(t, []*queuesEntry{
		{Topic: "orders", Brokers: []client.BrokerQueues{{Broker: "b", Queues: 4}, {Broker: "a", Queues: 8}}, row: 1000},
		{Topic: "events", Brokers: []client.BrokerQueues{{Broker: "a", Queues: 1}}, row: 1020},
	}, entries)

	_, err = parseQueues([]byte(storedQueues[queuesRowBytes:]), firstQueuesRow)
	require.Error(t, err, "a row is missing")
}

func FuzzParseQueues(f *testing.F) {
	f.Add([]byte(storedQueues))
	f.Fuzz(func(t *testing.T, text []byte) {
		entries, err := parseQueues(text, firstQueuesRow)
		for i := 1; err == nil && i < len(entries); i++ {
			require.Greater(t, entries[i].row, entries[i-1].row)
		}
	})
}
