package main

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// proxied reports whether the name servers are the remoting ports of Apache's proxy. It takes a request.
func (c *call) proxied(ctx context.Context) bool {
	answers, _ := bridge.Of(c.client).Runtime.AskAllNameServers(ctx, // the command reports problems with the cluster
		&wire.Command{Code: wire.ReqGetRouteInfoByTopic, Ext: &wire.RouteRequest{Topic: wire.TopicDefault}})
	for _, f := range answers {
		if wire.FromProxy(f) {
			return true
		}
	}
	return false
}

func notThroughProxy(what string) error {
	return fmt.Errorf("%w: %s does not work through the remoting port of Apache's proxy; connect to the name servers instead", rocketmq.ErrUnsupported, what)
}

// missingBehindProxy is the error for a missing topic that rmq can neither look for nor create.
type missingBehindProxy struct{ error }

func (e missingBehindProxy) Unwrap() error { return e.error }
