package rocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// owningWith is a strategy that takes all queues while the group has a number of members, and otherwise none.
func owningWith(members int) consumer.Option {
	return consumer.WithStrategy(func(_, _ string, queues []*primitive.MessageQueue, ids []string) []*primitive.MessageQueue {
		if len(ids) != members {
			return nil
		}
		return queues
	})
}

// successor starts a member on another client that takes over all queues. It returns the bodies that it gets.
func (w world) successor() *list {
	other := w
	other.client = w.Client(w.T)
	got := new(list)
	other.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
		got.add(string(m.Body))
		return consumer.ConsumeSuccess
	}, owningWith(2))
	return got
}

func TestSlowCallIsNotRepeatedByTheNextOwner(t *testing.T) {
	simulate(t, func(w world) {
		w.send("slow")
		running := make(chan struct{})
		w.push(func(*primitive.MessageExt) consumer.ConsumeResult {
			close(running)
			time.Sleep(20 * time.Second)
			return consumer.ConsumeSuccess
		}, owningWith(1))
		<-running
		got := w.successor()
		time.Sleep(time.Minute)
		w.send("later")
		time.Sleep(time.Second)
		require.Equal(w.T, "later", got.String())
	})
}

func TestNextOwnerBeginsAtTheUpdatedOffset(t *testing.T) {
	simulate(t, func(w world) {
		w.send(numbers(5)...)
		c := w.pull(owningWith(1))
		res, err := c.Pull(w.Context(), 4)
		require.NoError(w.T, err)
		require.NoError(w.T, c.UpdateOffset(res.GetMessageExts()[0].Queue, res.NextBeginOffset))
		got := w.successor()
		time.Sleep(time.Minute)
		require.Equal(w.T, "4", got.String())
	})
}
