package rocketmq

import "github.com/apache/rocketmq-client-go/v2/errors"

// Up to release 2.1.0, these errors were in this package.
var (
	ErrRequestTimeout = errors.ErrRequestTimeout
	ErrMQEmpty        = errors.ErrMQEmpty
	ErrOffset         = errors.ErrOffset
	ErrNumbers        = errors.ErrNumbers
)
