package interop

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Apache's proxy waits two seconds for its broker, which may store a dead letter after that.
func TestDeadLetterWithoutAnswer(t *testing.T) {
	for _, v := range []variant{plainVariant, grpcVariant} {
		v.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic := x.topic("NORMAL")
			x.publish(published(topic, 0, 1))
			d.cluster.On(testbroker.SendBack, testbroker.SendMessage).AfterApply().Times(1).Drop()
			in := &inbox{x: x, fail: func(*rocketmq.MessageView) error { return errFailed }}
			x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), consumer.WithMaxAttempts(1), in.subscribe(topic, selector.All())))

			var ids []string
			x.until("the letter is stored again", func() bool {
				ids = nil
				for letter, err := range d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
					if err == nil {
						ids = append(ids, letter.ID)
					}
				}
				return len(ids) == 2
			})
			require.Equal(t, ids[0], ids[1])
			if d.port == grpcPort { // over remoting the repeat is that of any send, which does not warn
				require.Equal(t, []string{"0"}, x.deadLetters(1))
			}
		})
	}
}
