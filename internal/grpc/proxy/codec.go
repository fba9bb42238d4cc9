package proxy

import (
	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
)

// Limits for the fields of a request.
const (
	maxFields        = 512
	maxBatchFields   = 32 * maxEntries
	maxCommandFields = 16 << 10
	maxLiteFields    = 100000 // names that a broker holds
)

func fieldLimit(m proto.Message) int {
	switch m.(type) {
	case *pb.SendMessageRequest, *pb.AckMessageRequest:
		return maxBatchFields
	case *pb.TelemetryCommand:
		return maxCommandFields
	case *pb.SyncLiteSubscriptionRequest:
		return maxLiteFields
	}
	return maxFields
}

var codec = pb.Codec{MaxFields: fieldLimit}
