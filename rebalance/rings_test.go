package rebalance_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// shareOf returns the part of 16 queues that a strategy gives to one of three members.
func shareOf(t *testing.T, s rebalance.Strategy, self, topic, brokerTopic string) (share string) {
	in := rebalance.Input{Topic: topic, BrokerTopic: brokerTopic, Self: self, Members: []string{"10.0.0.1@a", "10.0.0.2@b", "10.0.0.3@c"}}
	for i := range 16 {
		in.Queues = append(in.Queues, rocketmq.Queue{Topic: topic, Broker: "broker-" + "ab"[i/8:i/8+1], ID: i % 8})
	}
	queues, err := s.Allocate(in)
	require.NoError(t, err)
	for _, q := range queues {
		require.Equal(t, topic, q.Topic)
		share += fmt.Sprint(q.Broker[len("broker-"):], q.ID, " ")
	}
	return share
}

// The shares are the results of AllocateByConsistentHash(10) of rocketmq-client-go 2.1.2.
func TestGoClientConsistentHashIsTheRingOfTheGoClient(t *testing.T) {
	for self, want := range map[string]string{
		"10.0.0.1@a": "a0 a2 b3 b5 b7 ",
		"10.0.0.2@b": "a5 a6 ",
		"10.0.0.3@c": "a1 a3 a4 a7 b0 b1 b2 b4 b6 ",
	} {
		require.Equal(t, want, shareOf(t, rebalance.GoClientConsistentHash(10), self, "T", "ns%T"))
	}
}

func TestConsistentHashUsesTheNamespace(t *testing.T) {
	s := rebalance.ConsistentHash(0)
	require.Equal(t, shareOf(t, s, "10.0.0.1@a", "ns%T", ""), shareOf(t, s, "10.0.0.1@a", "T", "ns%T"))
	require.NotEqual(t, shareOf(t, s, "10.0.0.1@a", "T", ""), shareOf(t, s, "10.0.0.1@a", "T", "ns%T"))
}
