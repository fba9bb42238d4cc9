package testbroker_test

import (
	"bytes"
	"compress/zlib"
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

func inGroup(topic string) *pb.Message {
	return grpcMessage(topic, &pb.SystemProperties{MessageGroup: new("key")})
}

func delayedBy(topic string, d time.Duration) *pb.Message {
	return grpcMessage(topic, &pb.SystemProperties{DeliveryTimestamp: timestamppb.New(time.Now().Add(d))})
}

func TestGRPCProxyReversesOverlappingSends(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		var wg sync.WaitGroup
		offsets := make([]int64, 4)
		for i := range offsets {
			wg.Go(func() { offsets[i] = c.send(pb.Code_OK, inGroup("keyed")).Entries[0].Offset })
			synctest.Wait() // it has arrived
		}
		wg.Wait()
		require.Equal(t, []int64{3, 2, 1, 0}, offsets)

		start := time.Now()
		for i := range int64(80) {
			require.Equal(t, 4+i, c.send(pb.Code_OK, inGroup("keyed")).Entries[0].Offset)
		}
		require.Less(t, time.Since(start), 20*time.Millisecond, "most lone sends do not wait")
	}, testbroker.TypedTopic("keyed", 4, testbroker.TypeFIFO))
}

func TestGRPCProxyMakesOneBatchOfACall(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		for _, offset := range []int64{0, 0, 2} { // the two queues take turns
			a, b := inGroup("mixed"), inGroup("mixed")
			entries := c.send(pb.Code_OK, a, b).Entries
			require.Len(t, entries, 1)
			require.Equal(t, string(a.Body)+","+string(b.Body), entries[0].MessageId)
			require.Equal(t, offset, entries[0].Offset)
		}
		large := grpcMessage("mixed", nil)
		large.Body = make([]byte, rocketmq.MaxBody)
		for _, m := range []*pb.Message{large, delayedBy("mixed", time.Hour), grpcMessage("mixed", &pb.SystemProperties{MessageType: pb.MessageType_TRANSACTION})} {
			require.Empty(t, c.send(pb.Code_INTERNAL_SERVER_ERROR, grpcMessage("mixed", nil), m).Entries)
		}
		require.Len(t, c.cluster.Messages("mixed"), 6)
	}, testbroker.TypedTopic("mixed", 2, testbroker.TypeMixed))
}

func TestGRPCProxyChecksTypesAndDelays(t *testing.T) {
	const conflict = pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE
	atProxy(t, func(t *testing.T, c plainCalls) {
		types := func(topic string) []pb.MessageType { return c.route(topic).MessageQueues[0].AcceptMessageTypes }
		require.Equal(t, []pb.MessageType{pb.MessageType_NORMAL}, types("orders"))
		require.Equal(t, []pb.MessageType{pb.MessageType_NORMAL, pb.MessageType_FIFO, pb.MessageType_DELAY, pb.MessageType_TRANSACTION}, types("mixed"))
		require.Contains(t, c.send(conflict, inGroup("orders")).Status.Message, "expected type is NORMAL, but actual type is FIFO")
		c.Want(conflict, unaryCall[pb.RecallMessageResponse](c, "RecallMessage", &pb.RecallMessageRequest{Topic: resource("orders")}).Status)

		c.cluster.SetAutoCreate(true)
		c.cluster.Restart("broker-a")
		c.Want(pb.Code_TOPIC_NOT_FOUND, c.route("later").Status)
		require.Contains(t, c.send(conflict, grpcMessage("later", nil)).Status.Message, "expected type is UNSPECIFIED")
		c.cluster.CreateTypedTopic("later", 1, testbroker.TypeDelay)
		require.Equal(t, []pb.MessageType{pb.MessageType_DELAY}, types("later"))
		c.send(pb.Code_OK, delayedBy("later", 24*time.Hour))
		c.send(pb.Code_ILLEGAL_DELIVERY_TIME, delayedBy("later", 24*time.Hour+time.Second))
	}, testbroker.TypedTopic("mixed", 1, testbroker.TypeMixed))
}

func TestGRPCProxyRoutesHaveItsOwnPortAndSlaves(t *testing.T) {
	for port, opt := range map[int32]testbroker.Option{8081: nil, 9001: testbroker.MappedProxy("172.17.0.2:9000")} {
		atProxy(t, func(t *testing.T, c plainCalls) {
			queues := c.route("orders").MessageQueues
			require.Len(t, queues, 2)
			for id, q := range queues {
				require.EqualValues(t, id, q.Broker.Id)
				require.Equal(t, "outside", q.Broker.Endpoints.Addresses[0].Host)
				require.Equal(t, port, q.Broker.Endpoints.Addresses[0].Port)
			}
		}, opt, testbroker.Replicas(1))
	}
}

func TestGRPCProxyNeedsSettings(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		unknown := func() {
			t.Helper()
			c.Want(pb.Code_UNRECOGNIZED_CLIENT_TYPE, c.heartbeat())
			c.Want(pb.Code_UNRECOGNIZED_CLIENT_TYPE, c.terminate())
			_, status := c.Receive("billing", "orders")
			c.Want(pb.Code_INTERNAL_SERVER_ERROR, status)
			require.Contains(t, status.Message, "NullPointerException")
		}
		unknown()
		c.join("billing", "orders")
		for range 2 { // they outlive their stream, as long as there are heartbeats
			time.Sleep(110 * time.Second)
			c.Want(pb.Code_OK, c.heartbeat())
		}
		c.receive(pb.Code_MESSAGE_NOT_FOUND, poll("billing", "orders"))
		time.Sleep(2 * time.Minute)
		unknown()

		c.join("billing", "orders")
		c.Want(pb.Code_OK, c.terminate())
		unknown()

		c.join("billing", "orders")
		c.cluster.Restart("proxy")
		synctest.Wait()
		unknown()

		_, err := c.sendSettings(&pb.Settings{PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: resource("a b")}}}).Receive()
		require.Equal(t, connect.CodeInvalidArgument, connect.CodeOf(err))
	})
}

func TestGRPCProxyKeepsOnlyTheLastSettings(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		require.True(t, c.join("fifo", "keyed").GetSubscription().GetFifo())
		c.send(pb.Code_OK, inGroup("keyed"))
		c.send(pb.Code_OK, inGroup("keyed"))
		req := poll("fifo", "keyed")
		req.AttemptId = new("first")
		first := c.receive(pb.Code_OK, req)[0]
		require.Equal(t, first.Body, c.receive(pb.Code_OK, req)[0].Body)
		c.receive(pb.Code_MESSAGE_NOT_FOUND, poll("fifo", "keyed"))

		require.False(t, c.join("other", "keyed").GetSubscription().GetFifo())
		c.receive(pb.Code_OK, poll("fifo", "keyed")) // although the first is not acknowledged
	}, testbroker.TypedTopic("keyed", 1, testbroker.TypeFIFO), testbroker.OrderedGroup("fifo"))
}

func TestGRPCProxyGivesNoOffsetsWithSettings(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.join("billing", "orders")
		c.route("orders")
		for range 3 {
			c.send(pb.Code_OK, grpcMessage("orders", nil))
		}
		c.cluster.EvictFromMemory()
		require.EqualValues(t, 2, c.receive(pb.Code_OK, poll("billing", "orders"))[0].SystemProperties.GetQueueOffset())
	})
}

func TestGRPCProxyLimitsReceives(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.join("billing", "orders")
		req := poll("billing", "orders")
		_, status := c.receiveUntil(t.Context(), req)
		c.Want(pb.Code_INTERNAL_SERVER_ERROR, status)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, status = c.receiveUntil(ctx, req)
		c.Want(pb.Code_ILLEGAL_POLLING_TIME, status)

		for _, wanted := range []time.Duration{0, 20 * time.Second} {
			start := time.Now()
			req.LongPollingTimeout = durationpb.New(wanted)
			c.receive(pb.Code_MESSAGE_NOT_FOUND, req)
			require.InDelta(t, 2, time.Since(start).Seconds(), 0.1)
		}
		req.InvisibleDuration = durationpb.New(10*time.Second - time.Millisecond)
		c.receive(pb.Code_ILLEGAL_INVISIBLE_TIME, req)
	}, testbroker.GRPCPoll(2*time.Second))
}

func TestGRPCProxyIgnoresTheQueueOfAReceive(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.join("fifo", "wide")
		for range 4 {
			c.send(pb.Code_OK, grpcMessage("wide", nil))
		}
		req := poll("fifo", "wide")
		req.BatchSize, req.AutoRenew = 32, true
		require.Len(t, c.receive(pb.Code_OK, req), 4)
	}, testbroker.Topic("wide", 4), testbroker.OrderedGroup("fifo"))
}

func TestGRPCProxyHandles(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.join("billing", "orders")
		c.send(pb.Code_OK, grpcMessage("orders", nil))
		m := c.receive(pb.Code_OK, poll("billing", "orders"))[0]
		require.Regexp(t, `^0 \d+ 10000 \d+ 0 broker-a 0 0 \d+$`, m.SystemProperties.GetReceiptHandle())
		changed := c.change("billing", m, time.Second)
		c.Want(pb.Code_OK, c.Ack("billing", m)) // replaced, so without effect
		time.Sleep(1100 * time.Millisecond)
		c.Want(pb.Code_INVALID_RECEIPT_HANDLE, c.Ack("billing", changed))

		renewed := poll("billing", "orders")
		renewed.AutoRenew = true
		time.Sleep(3 * time.Second)
		m = c.receive(pb.Code_OK, renewed)[0]
		time.Sleep(90 * time.Second)
		c.receive(pb.Code_MESSAGE_NOT_FOUND, renewed)
		c.Want(pb.Code_OK, c.Ack("billing", m))
		require.NoError(t, c.cluster.WaitConsumed(t.Context(), "billing", "orders", 1))

		m.SystemProperties.ReceiptHandle = new("junk")
		c.Want(pb.Code_INTERNAL_SERVER_ERROR, c.Ack("billing", m))
	})
}

// A killed proxy neither answers its polls nor gives back what it has kept invisible.
func TestGRPCProxyDiesAtOnce(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.join("billing", "orders")
		c.send(pb.Code_OK, grpcMessage("orders", nil))
		req := poll("billing", "orders")
		req.AutoRenew = true
		m := c.receive(pb.Code_OK, req)[0]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ended := make(chan error)
		go func() {
			st, err := stub[pb.ReceiveMessageRequest, pb.ReceiveMessageResponse](c.cluster, c.Client, c.cluster.Endpoints(), "ReceiveMessage").
				CallServerStream(ctx, connect.NewRequest(req))
			if err == nil {
				defer st.Close()
				st.Receive()
				err = st.Err()
			}
			ended <- err
		}()
		synctest.Wait()

		start := time.Now()
		c.cluster.Restart("proxy")
		require.Error(t, <-ended)
		require.Zero(t, time.Since(start))
		c.join("billing", "orders")
		c.receive(pb.Code_MESSAGE_NOT_FOUND, req)
		for range 2 {
			c.Want(pb.Code_OK, c.Ack("billing", m))
		}
	})
}

func TestGRPCProxyMakesDeadLetters(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		require.EqualValues(t, 2, c.join("billing", "orders").BackoffPolicy.MaxAttempts)
		c.send(pb.Code_OK, grpcMessage("orders", nil))
		for range 2 {
			c.change("billing", c.receive(pb.Code_OK, poll("billing", "orders"))[0], 0)
		}
		c.receive(pb.Code_MESSAGE_NOT_FOUND, poll("billing", "orders"))
		require.Len(t, c.cluster.DeadLetters("billing"), 1)
	}, declareGroup(topology.Group{Name: "billing", MaxRetries: new(1)}), testbroker.GRPCPoll(10*time.Second))
}

func TestGRPCProxyPassesCompressedBodiesThrough(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.join("billing", "orders")
		p, err := producer.New(c.cluster.Client(t))
		require.NoError(t, err)
		content := bytes.Repeat([]byte("order"), 10_000)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: content})
		require.NoError(t, err)
		m := c.receive(pb.Code_OK, poll("billing", "orders"))[0]
		require.Equal(t, pb.Encoding_GZIP, m.SystemProperties.BodyEncoding)
		r, err := zlib.NewReader(bytes.NewReader(m.Body))
		require.NoError(t, err)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.Equal(t, content, got)

		sent := []*pb.Message{grpcMessage("orders", &pb.SystemProperties{BodyEncoding: pb.Encoding_GZIP}), grpcMessage("orders", nil)}
		c.send(pb.Code_OK, sent...)
		for _, want := range sent { // with the encoding of the first, although neither is compressed
			m = c.receive(pb.Code_OK, poll("billing", "orders"))[0]
			require.Equal(t, pb.Encoding_GZIP, m.SystemProperties.BodyEncoding)
			require.Equal(t, want.Body, m.Body)
		}
	})
}

func TestGRPCProxyForgetsTransactions(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		forgotten := func(id string) {
			t.Helper()
			status := c.commit("paid", id)
			c.Want(pb.Code_INTERNAL_SERVER_ERROR, status)
			require.Equal(t, "cannot found transaction data", status.Message)
		}
		id := c.sendHalf("paid")
		c.Want(pb.Code_OK, c.as("other").commit("paid", id))
		require.NoError(t, c.cluster.WaitDecided(t.Context()))
		require.Equal(t, id, string(c.cluster.Messages("paid")[0].Body))
		forgotten(id)

		lost := c.cluster.On(testbroker.EndTransaction).Drop()
		c.Want(pb.Code_OK, c.commit("paid", c.sendHalf("paid")))
		synctest.Wait()
		require.EqualValues(t, 1, lost.Hits())

		id = c.sendHalf("paid")
		time.Sleep(31 * time.Second)
		forgotten(id)

		id = c.sendHalf("paid")
		c.cluster.Restart("proxy")
		synctest.Wait()
		forgotten(id)
		require.Equal(t, 3, c.cluster.Undecided())
	}, testbroker.TypedTopic("paid", 1, testbroker.TypeTransaction))
}

func TestGRPCProxyChecksWithAnyProducerOfATransactionTopic(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		c.publish("mixed")
		c.sendHalf("mixed")
		id := c.sendHalf("paid")
		require.Zero(t, c.cluster.CheckTransactions(), "no settings name a topic of the type TRANSACTION")

		c.cluster.Restart("proxy")
		stranger := c.as("stranger")
		require.Equal(t, id, stranger.publish("mixed", "paid")())
		c.Want(pb.Code_OK, stranger.commit("paid", id))
		synctest.Wait()
		require.Len(t, c.cluster.Messages("paid"), 1)
		require.Equal(t, 1, c.cluster.Undecided())
	}, testbroker.TypedTopic("paid", 1, testbroker.TypeTransaction), testbroker.TypedTopic("mixed", 1, testbroker.TypeMixed))
}

// Brokers do not prefer the sender, even if it is online.
func TestGRPCProxySpreadsChecks(t *testing.T) {
	atProxy(t, func(t *testing.T, c plainCalls) {
		streams := []func() string{c.publish("paid"), c.as("stranger").publish("paid")}
		for range streams {
			c.sendHalf("paid")
		}
		require.Equal(t, 2, c.cluster.CheckTransactions())
		start := time.Now()
		require.NotEqual(t, streams[0](), streams[1]())
		require.Zero(t, time.Since(start))
	}, testbroker.TypedTopic("paid", 1, testbroker.TypeTransaction))
}

func TestGroupOptions(t *testing.T) {
	for _, opt := range []testbroker.Option{nil, testbroker.Elected(3)} {
		atProxy(t, func(t *testing.T, c plainCalls) {
			c.cluster.AddBroker()
			c.cluster.Kill("broker-a")
			s := c.join("billing", "orders")
			require.True(t, s.GetSubscription().GetFifo())
			require.EqualValues(t, 1, s.BackoffPolicy.MaxAttempts)
		}, opt, declareGroup(topology.Group{Name: "billing", Ordered: true, MaxRetries: new(0)}))
	}
	_, err := testbroker.Start(t.Context(), testbroker.OrderedGroup("a b"))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "OrderedGroup")
	_, err = testbroker.Start(t.Context(), declareGroup(topology.Group{Name: "billing", MaxRetries: new(-1)}))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "-1 retries")
}
