package console

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var times = flag.Bool("times", false, "measure response times")

// TestTimes visits each page with a new console, which has no connections or templates yet.
func TestTimes(t *testing.T) {
	if !*times {
		t.Skip("make console-times runs this; it needs an idle machine")
	}
	const pageLimit, startLimit = 200 * time.Millisecond, 5 * time.Millisecond
	c, id := largeCluster(t)
	paths := []string{"/topics?page=200", "/topics?q=99", "/groups?page=20", "/search?topic=topic-0&q=key", "/search?topic=topic-0&q=" + id}
	paths = append(paths, "/groups/group-0/dead-letters?q=none", "/groups/group-0/dead-letters?q=none&from=oldest")
	for _, p := range pages() {
		paths = append(paths, pathOf(p, "topic-0", "group-0", id))
	}
	slices.Sort(paths)
	fmt.Printf("10,000 topics and 1,000 groups; limit %v\n%-50s %12s %12s\n", pageLimit, "page", "first visit", "worst of 5")
	var starts []time.Duration
	for _, path := range paths {
		began := time.Now()
		v := start(t, c, Config{Writable: true})
		starts = append(starts, time.Since(began))
		var took []time.Duration
		for range 5 {
			began = time.Now()
			r := v.get(path)
			took = append(took, time.Since(began))
			r.shows()
		}
		fmt.Printf("%-50s %12s %12s\n", strings.ReplaceAll(path, id, "ID"), formatDuration(took[0]), formatDuration(slices.Max(took)))
		assert.Less(t, slices.Max(took), pageLimit, path)
	}
	slices.Sort(starts)
	fmt.Printf("median start %v; limit %v\n", starts[len(starts)/2], startLimit)
	assert.Less(t, starts[len(starts)/2], startLimit)
}

// largeCluster has 8 queues per topic, 50 groups on each of 20 topics, and 2,000 dead letters in group-0. It
// also returns the id of a message in topic-0.
func largeCluster(t *testing.T) (c *testbroker.Cluster, id string) {
	var topics []testbroker.Option
	for i := range 10_000 {
		topics = append(topics, testbroker.Topic(fmt.Sprint("topic-", i), 8))
	}
	c = testbroker.New(t, topics...)
	client := c.Client(t)
	for i := range 10_001 {
		m := rocketmq.Message{Topic: fmt.Sprint("topic-", i%20), Body: make([]byte, 1024), Keys: []string{"key"}}
		if i > 1000 {
			m.Keys = nil
		}
		id = send(t, client, m).MessageID
	}
	for i := range 1000 {
		_, err := admin.New(client).ResetOffset(t.Context(), fmt.Sprint("group-", i), fmt.Sprint("topic-", i%20), rocketmq.AtOffset(1))
		require.NoError(t, err)
	}
	require.NoError(t, admin.New(client).CreateTopic(t.Context(), admin.TopicConfig{Name: "%DLQ%group-0", Queues: 1}))
	for range 2000 {
		send(t, client, rocketmq.Message{Topic: "%DLQ%group-0", Body: make([]byte, 1024)})
	}
	return c, id
}
