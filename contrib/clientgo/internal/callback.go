// Package internal has the one type that the official API takes from a package of this name.
package internal

import (
	"context"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// RequestCallback receives a reply. It is an alias, so that mocks outside of the module can spell it.
type RequestCallback = func(ctx context.Context, msg *primitive.Message, err error)
