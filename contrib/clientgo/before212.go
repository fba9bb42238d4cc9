//go:build rocketmq_v2.0.0 || rocketmq_v2.1.0 || rocketmq_v2.1.1

package rocketmq

type pushConsumerSince212 any
