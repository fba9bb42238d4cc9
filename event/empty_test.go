package event_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// A count of 0 is encoded as no bytes.
type count = wrapperspb.Int64Value

var counted = event.Type[count]{
	Topic: "T", Tag: "counted",
	Marshal:   func(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) },
	Unmarshal: func(body []byte, v any) error { return proto.Unmarshal(body, v.(proto.Message)) },
}

func TestZeroValueArrivesHoweverItIsSent(t *testing.T) {
	for name, site := range map[string]struct {
		opts []testbroker.Option
		grpc bool
	}{
		"Apache's broker":           {opts: []testbroker.Option{testbroker.Apache("5.3.3")}},
		"Apache's proxy":            {opts: []testbroker.Option{testbroker.Apache("5.5.0"), testbroker.Proxy()}},
		"Apache's proxy over gRPC":  {opts: []testbroker.Option{testbroker.Apache("5.5.0"), testbroker.Proxy()}, grpc: true},
		"the bundled proxy of gRPC": {grpc: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				cluster := testbroker.New(t, append(site.opts, testbroker.Virtual(),
					testbroker.BrokerConf("enableMixedMessageType=true"), testbroker.TypedTopic("T", 1, testbroker.TypeMixed),
					testbroker.TypedTopic("halves", 1, testbroker.TypeTransaction))...)
				var opts []rocketmq.Option
				if site.grpc {
					opts = append(opts, rocketmq.WithNameServers(cluster.Endpoints()), grpcmq.Enable())
				}
				client := cluster.Client(t, opts...)
				got := make(chan int64)
				note := func(_ context.Context, v *count, _ *rocketmq.MessageView) error {
					got <- v.Value
					return nil
				}
				half := counted
				half.Topic = "halves"
				cluster.Run(t, must(consumer.NewPush(client, "G", event.Router{counted.Handle(note)}.Subscribe(), event.Router{half.Handle(note)}.Subscribe())))
				p := must(producer.New(client, producer.WithMarshal(counted.Marshal)))
				bare := &rocketmq.Message{Topic: "T", Tag: "counted"}

				must(counted.Send(ctx, p, &count{}))
				require.Zero(t, <-got)
				must(p.SendValue(ctx, bare, &count{}))
				require.Zero(t, <-got)
				must(p.Send(ctx, cluster.Messages("T")[0].Message()))
				require.Zero(t, <-got, "forwarded")

				zero, seven := must(counted.Message(&count{})), must(counted.Message(&count{Value: 7}))
				must(p.SendBatch(ctx, []*rocketmq.Message{seven, zero, zero, seven}))
				require.ElementsMatch(t, []int64{7, 0, 0, 7}, []int64{<-got, <-got, <-got, <-got})
				p.SendAsync(ctx, zero, func(rocketmq.SendResult, error) {})
				require.Zero(t, <-got)
				require.NoError(t, p.SendOneway(ctx, zero))
				require.Zero(t, <-got)
				zero.Delay = rocketmq.DelayFor(2 * time.Second)
				must(p.Send(ctx, zero))
				require.Zero(t, <-got)

				check := func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }
				halves := must(txn.NewProducer(client, "P", check, txn.WithProducer(producer.WithMarshal(counted.Marshal))))
				bare.Topic = half.Topic
				must(halves.SendValue(ctx, bare, &count{}, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil }))
				require.Zero(t, <-got)
			})
		})
	}
}

func TestZeroValueAsRequestAndReply(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.3.3"), testbroker.Topic("T", 1))
	client := cluster.Client(t)
	p := must(producer.New(client, producer.WithMarshal(counted.Marshal)))
	cluster.Run(t, must(consumer.NewPush(client, "G", event.Router{counted.Handle(func(ctx context.Context, v *count, m *rocketmq.MessageView) error {
		_, err := p.SendValue(ctx, must(rocketmq.NewReply(m, nil)), v)
		return err
	})}.Subscribe())))
	require.Empty(t, must(p.Request(t.Context(), must(counted.Message(&count{})))).Body)
}

func TestNilIsNotTheZeroValue(t *testing.T) {
	p := must(producer.New(testbroker.New(t, testbroker.Topic("T", 1)).Client(t), producer.WithMarshal(counted.Marshal)))
	_, err := p.SendValue(t.Context(), &rocketmq.Message{Topic: "T"}, (*count)(nil))
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	require.ErrorContains(t, err, "the value is nil")
}
