package consume

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// filterBrokers bounds how many brokers are asked about a filter until one answers.
const filterBrokers = 3

// checkFilter asks a broker to check the topic's SQL92 expression, as Java's client does: a
// broker that does not accept it would refuse every pull later on.
func (t *topic) checkFilter(ctx context.Context) error {
	rt, route := t.c.cfg.Runtime, t.route.Load()
	body := wire.CheckClientConfigBody{ClientID: rt.ClientID(), Group: string(t.c.groupWire), Subscription: t.subscription()}
	req := wire.Command{Code: wire.ReqCheckClientConfig, Body: body.AppendJSON(nil)}
	var last error
	names := route.BrokerNames()
	for _, name := range names[:min(len(names), filterBrokers)] {
		addr := t.commitAddr(name)
		if addr == "" {
			continue
		}
		if route.Proxied { // it accepts every filter without asking the broker
			_, _, last = rt.PeekAsGroup(ctx, t.start.Place(rocketmq.Queue{Topic: t.name, Broker: name}), 0)
		} else {
			_, last = rt.Call(ctx, addr, &req)
		}
		var be *rocketmq.BrokerError
		switch {
		case last == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case client.MasterGone(last):
		case errors.As(last, &be) && (be.Code == rocketmq.CodeSystemError || be.Code == rocketmq.CodeSubscriptionInvalid):
			if be.Code == rocketmq.CodeSystemError {
				return fmt.Errorf("%w (brokers filter by SQL92 with enablePropertyFilter=true)", last)
			}
			return last
		}
	}
	// The topic is subscribed all the same, as with any other subscription while brokers
	// are down.
	t.c.log.Warn("no broker answered whether it accepts the SQL92 filter", "topic", t.name, "err", last)
	return nil
}
