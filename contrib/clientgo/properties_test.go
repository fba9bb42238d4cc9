package rocketmq_test

import (
	"context"
	"testing"
	"time"

	gorocketmq "github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/stretchr/testify/require"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/native"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// A way sends messages, and returns the error of the call or of its callback.
type way func(ctx context.Context, p rocketmq.Producer, msgs ...*primitive.Message) error

var ways = map[string]way{
	"SendSync": func(ctx context.Context, p rocketmq.Producer, msgs ...*primitive.Message) error {
		_, err := p.SendSync(ctx, msgs...)
		return err
	},
	"SendAsync": func(ctx context.Context, p rocketmq.Producer, msgs ...*primitive.Message) error {
		done := make(chan error, 1)
		if err := p.SendAsync(ctx, func(_ context.Context, _ *primitive.SendResult, err error) { done <- err }, msgs...); err != nil {
			return err
		}
		return <-done
	},
	"SendOneWay": func(ctx context.Context, p rocketmq.Producer, msgs ...*primitive.Message) error {
		return p.SendOneWay(ctx, msgs...)
	},
}

// committing is a listener that commits each transaction.
type committing struct{ verdict }

func (committing) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

func (w world) transactions() rocketmq.TransactionProducer {
	p, err := rocketmq.NewTransactionProducer(committing{}, producer.WithGroupName("shop"), producer.WithNsResolver(native.Resolver(w.client)))
	require.NoError(w.T, err)
	require.NoError(w.T, p.Start())
	w.Cleanup(func() { require.NoError(w.T, p.Shutdown()) })
	return p
}

func messageWith(topic string, properties map[string]string) *primitive.Message {
	m := primitive.NewMessage(topic, []byte("m"))
	for name, value := range properties {
		m.WithProperty(name, value)
	}
	return m
}

func TestOwnPropertiesArriveInEveryWay(t *testing.T) {
	own := map[string]string{"RECONSUME_TIME": "3", "MAX_RECONSUME_TIMES": "5", "RETRY_TOPIC": "orders", "__SHARDINGKEY": "java", "SHARDING_KEY": "go"}
	simulate(t, func(w world) {
		p := w.producer()
		for _, send := range ways {
			require.NoError(w.T, send(w.Context(), p, messageWith("T", own)))
			require.NoError(w.T, send(w.Context(), p, messageWith("T", own), messageWith("T", own)))
		}
		_, err := w.transactions().SendMessageInTransaction(w.Context(), messageWith("T", own))
		require.NoError(w.T, err)
		_, err = p.Request(w.Context(), time.Second, messageWith("T", own))
		require.ErrorIs(w.T, err, gorocketmq.ErrTimeout)

		got := make(chan *primitive.MessageExt, 11)
		w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
			got <- m
			return consumer.ConsumeSuccess
		})
		for range cap(got) {
			m := <-got
			require.Subset(w.T, m.GetProperties(), own)
			require.Equal(w.T, "T", m.Topic)
			require.Zero(w.T, m.ReconsumeTimes)
		}
	})
}

func TestPropertyThatCannotBeSentIsRefusedInEveryWay(t *testing.T) {
	simulate(t, func(w world) {
		p, tp := w.producer(), w.transactions()
		for _, name := range []string{"REAL_TOPIC", "DLQ_ORIGIN_TOPIC", "TIMER_OUT_MS", "TIMER_DEL_UNIQKEY", "PGROUP", "TRAN_MSG"} {
			m := func() *primitive.Message { return messageWith("T", map[string]string{name: "true"}) }
			for _, send := range ways {
				require.ErrorContains(w.T, send(w.Context(), p, m()), name)
				require.ErrorIs(w.T, send(w.Context(), p, messageWith("T", nil), m()), gorocketmq.ErrInvalidMessage)
			}
			_, err := p.Request(w.Context(), time.Second, m())
			require.ErrorContains(w.T, err, name)
			if name != "PGROUP" && name != "TRAN_MSG" {
				_, err = tp.SendMessageInTransaction(w.Context(), m())
				require.ErrorContains(w.T, err, name)
			}
		}
		require.Empty(w.T, w.Messages("T"))
	})
}

// Nothing is refused that the official client would not deliver either, or that the module has set itself.
func TestPropertiesOfBrokersAndTransactionsAreLeftOut(t *testing.T) {
	simulate(t, func(w world) {
		committed := messageWith("T", nil)
		_, err := w.transactions().SendMessageInTransaction(w.Context(), committed)
		require.NoError(w.T, err)
		replaced := messageWith("T", map[string]string{"CLUSTER": "own", "MIN_OFFSET": "7", "WAIT": "false", "TRAN_MSG": "false"})
		_, err = w.producer().SendSync(w.Context(), committed, replaced)
		require.NoError(w.T, err)
		time.Sleep(time.Second)
		require.Len(w.T, w.Messages("T"), 3)
	})
}

// A forwarded retry must not keep its RETRY_TOPIC, or a retry of the copy would go to the function of the first topic.
func TestForwardingKeepsOnlyTheProgramsRetryTopic(t *testing.T) {
	simulate(t, func(w world) {
		w.send("m")
		p, errs := w.producer(), make(chan error, 2)
		w.push(func(m *primitive.MessageExt) consumer.ConsumeResult {
			copied, result := messageWith("next", m.GetProperties()), consumer.ConsumeSuccess
			copied.WithProperty("RECONSUME_TIME", "5")
			if m.ReconsumeTimes == 0 {
				copied.WithProperty("RETRY_TOPIC", "own")
				result = consumer.ConsumeRetryLater
			}
			errs <- ways["SendSync"](context.Background(), p, copied)
			return result
		})
		require.NoError(w.T, <-errs)
		require.NoError(w.T, <-errs)
		time.Sleep(time.Minute) // The copy of the retry has its delay.
		for i, want := range []string{"own", ""} {
			stored := w.Messages("next")[i].Properties
			require.Equal(w.T, want, stored.Get("RETRY_TOPIC"))
			require.Equal(w.T, "5", stored.Get("RECONSUME_TIME"))
		}
	}, testbroker.Topic("next", 1))
}

// A dead letter that was never delayed has no sign of a retry but ORIGIN_MESSAGE_ID.
func TestForwardedDeadLetterLosesItsRetryTopic(t *testing.T) {
	simulate(t, func(w world) {
		letter := messageWith("T", map[string]string{"RETRY_TOPIC": "first", "ORIGIN_MESSAGE_ID": "7F000001", "CONSUME_START_TIME": "1"})
		require.NoError(w.T, ways["SendSync"](w.Context(), w.producer(), letter))
		require.Empty(w.T, w.Messages("T")[0].Properties.Get("RETRY_TOPIC"))
	})
}

func TestDelayInATransactionIsLeftOut(t *testing.T) {
	simulate(t, func(w world) {
		_, err := w.transactions().SendMessageInTransaction(w.Context(), messageWith("T", nil).WithDelayTimeLevel(4))
		require.NoError(w.T, err)
		time.Sleep(time.Second)
		require.Len(w.T, w.Messages("T"), 1)
	})
}
