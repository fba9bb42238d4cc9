package grpcmq_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// These are the responses of Apache 5.5.0's proxy while the only broker of a topic restarts, and until its caches have expired.
func TestSendOutlastsAProxyThatHasForgottenTheTopic(t *testing.T) {
	for name, c := range map[string]struct {
		protocol []rocketmq.Option
		code     rocketmq.Code
		remark   string
	}{
		"remoting": {nil, rocketmq.CodeMessageIllegal, "TopicMessageType validate failed, the expected type is UNSPECIFIED, but actual type is NORMAL"},
		"gRPC":     {[]rocketmq.Option{grpcmq.Only()}, rocketmq.CodeTopicNotExist, "CODE: 17  DESC: No topic route info in name server for the topic: orders"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Apache("5.5.0"), testbroker.Topic("orders", 2))
				client := cluster.Client(t, c.protocol...)
				order := &rocketmq.Message{Topic: "orders", Body: []byte("1001")}
				cluster.On(testbroker.SendMessage).Times(50).Reply(c.code, c.remark)

				_, err := newProducer(t, client).Send(t.Context(), order)
				require.ErrorIs(t, err, rocketmq.ErrUnavailable)
				require.True(t, rocketmq.IsRetryable(err))

				_, err = newProducer(t, client, producer.WithTimeout(2*time.Minute)).Send(t.Context(), order)
				require.NoError(t, err)
				require.Len(t, cluster.Messages("orders"), 1)
			})
		})
	}
}

func TestSendToATopicThatTheBrokerLacksIsNotRetryable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Apache("5.5.0"), testbroker.Topic("orders", 2))
		cluster.On(testbroker.SendMessage).Reply(rocketmq.CodeTopicNotExist, "topic[orders] not exist, apply first please!")
		_, err := newProducer(t, cluster.Client(t, grpcmq.Only())).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("1001")})
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		require.False(t, rocketmq.IsRetryable(err))
	})
}
