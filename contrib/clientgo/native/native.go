// Package native lets a program move to the API of github.com/gorocketmq/rocketmq piece by piece: both
// kinds of producers and consumers then use one client, with its connections, hooks and options.
// The official client has no such package.
package native

import (
	"github.com/gorocketmq/rocketmq"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Resolver returns a value for WithNsResolver, or for admin.WithResolver, that makes a producer, consumer
// or admin use c. The options of c replace those for credentials, TLS, timeouts and the log. Shutdown leaves
// c open. If c has a namespace, also give it to WithNamespace.
func Resolver(c *rocketmq.Client) primitive.NsResolver { return engine.Given{Client: c} }

// Client returns the client that a producer, consumer or admin of this module uses, or nil for any other
// value. Unless it came from [Resolver], it has no namespace, and is closed when the last of them is shut down.
func Client(user any) *rocketmq.Client {
	if u := engine.UserOf(user); u != nil {
		return u.Client
	}
	return nil
}
