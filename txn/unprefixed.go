package txn

import (
	"context"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// WithUnprefixedGroup leaves the client's namespace out of the name of the producer group, as the official
// Go client (rocketmq-client-go) does. Brokers send a check only to the group that has stored the message,
// so that client and this producer settle each other's transactions only with this option. Without a
// namespace it has no effect.
//
// The name is then shared by all namespaces. Checks about the topics of others are not answered.
//
// To drop the option later, keep one producer with it until the open transactions are settled.
func WithUnprefixedGroup() Option { return func(c *config) { c.unprefixed = true } }

// foreign reports whether a half message has reached the producer only because its group has no prefix.
func (p *Producer) foreign(topic string) bool {
	return p.cfg.unprefixed && p.rt.Wrap(topic) != topic
}

// warnOfUnprefixed warns if a broker knows the group without the namespace, too. It is only a hint, so
// errors are ignored.
func (p *Producer) warnOfUnprefixed(ctx context.Context, route *client.Route) {
	namespace, _ := p.rt.Namespaces()
	if namespace == "" || p.cfg.unprefixed || route.Proxied || len(route.Publish) == 0 || strings.Contains(p.group, "%") {
		return
	}
	ctx, cancel := p.rt.Limited(ctx)
	defer cancel()
	f, err := p.rt.Exchange(ctx, route.MasterOf(route.Publish[0].Broker),
		&wire.Command{Code: wire.ReqGetProducerConnectionList, Ext: &wire.ProducerGroupRequest{Group: p.group}})
	if err == nil && f.Code == wire.RespSuccess && strings.Contains(string(f.Body), `"clientId"`) {
		p.log.Warn("producers of this group are online without the namespace, as those of the official Go client are; "+
			"their open transactions and those of this one are only settled by each other with txn.WithUnprefixedGroup", "namespace", namespace)
	}
}
