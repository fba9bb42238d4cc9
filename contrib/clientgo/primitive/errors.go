package primitive

import "github.com/apache/rocketmq-client-go/v2/errors"

// Up to release 2.1.0, these errors were in this package.
var (
	ErrNoNameserver = errors.ErrNoNameserver
	ErrMultiIP      = errors.ErrMultiIP
	ErrIllegalIP    = errors.ErrIllegalIP
)
