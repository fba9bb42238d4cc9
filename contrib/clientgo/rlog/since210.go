//go:build !rocketmq_v2.0.0

package rlog

type loggerSince210 = adjustable
