package admin

import (
	"context"
	"errors"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// memberHolders returns the servers that know the members of a group. Apache's proxies keep them to
// themselves, so there each one that responds stands for a broker.
func (a *Client) memberHolders(ctx context.Context, group string) (*client.Runtime, brokerSet, error) {
	rt, brokers, err := a.groupBrokers(ctx, group)
	if !errors.Is(err, rocketmq.ErrUnsupported) {
		return rt, brokers, err
	}
	answers, err := rt.AskAllNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo})
	proxies := brokerSet{}
	for addr := range answers {
		proxies[addr] = map[int64]string{client.MasterID: addr}
	}
	return rt, proxies, err
}
