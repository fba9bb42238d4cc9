package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// A topic can be pulled as soon as it is in the list, and a page needs its handler.
func TestHandlerIsAddedBeforeItsTopic(t *testing.T) {
	base, _, _ := newTestConsumer(t)
	c := &HandlerConsumer{core: base, dispatcher: dispatch.New(dispatch.Config{}), settings: map[*topic]Settings{}}
	added := make(chan error)
	c.topics.mu.Lock() // keeps the topic out of the list
	go func() { added <- c.addSubscription(Subscription{Topic: "U"}) }()
	assert.Eventually(t, func() bool { return c.dispatcher.HandlerOf("U") != nil }, time.Minute, time.Millisecond)
	c.topics.mu.Unlock()
	require.NoError(t, <-added)

	require.ErrorContains(t, c.addSubscription(Subscription{Topic: "U"}), "already subscribed")
	require.Len(t, c.dispatcher.Handlers(), 1)
}
