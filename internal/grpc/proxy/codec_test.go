package proxy

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
)

func TestCodecLimitsFields(t *testing.T) {
	decode := func(messages ...*pb.Message) error {
		b, err := codec.Marshal(&pb.SendMessageRequest{Messages: messages})
		require.NoError(t, err)
		return codec.Unmarshal(b, new(pb.SendMessageRequest))
	}
	require.NoError(t, decode(&pb.Message{Body: make([]byte, maxBody)}))
	require.ErrorContains(t, decode(make([]*pb.Message, maxBatchFields+1)...), "too many fields")
	require.ErrorContains(t, decode(&pb.Message{SystemProperties: &pb.SystemProperties{Keys: make([]string, maxBatchFields)}}), "too many fields")

	poll, err := codec.Marshal(&pb.ReceiveMessageRequest{MessageQueue: &pb.MessageQueue{Broker: &pb.Broker{
		Endpoints: &pb.Endpoints{Addresses: make([]*pb.Address, maxFields)},
	}}})
	require.NoError(t, err)
	require.ErrorContains(t, codec.Unmarshal(poll, new(pb.ReceiveMessageRequest)), "too many fields")
}

func TestLongErrorsAreCut(t *testing.T) {
	err := errors.New(strings.Repeat("x", 1<<20))
	require.Less(t, len(statusOf(err).GetMessage()), 17<<10)
	require.Less(t, len(badSettings(err).Error()), 17<<10)
}
