package consumer

import "github.com/apache/rocketmq-client-go/v2/errors"

// Up to release 2.1.0, these errors were in this package.
var (
	ErrCreated        = errors.ErrCreated
	ErrBrokerNotFound = errors.ErrBrokerNotFound
)
