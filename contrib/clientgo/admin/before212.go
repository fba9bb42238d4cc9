//go:build rocketmq_v2.0.0 || rocketmq_v2.1.0 || rocketmq_v2.1.1

package admin

type createdAdmin = Admin

type adminSince212 any
