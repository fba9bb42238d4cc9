//go:build rocketmq_v2.0.0 || rocketmq_v2.1.0

package rocketmq

type producerSince211 any

type pushConsumerSince211 any
