package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
)

var errNoMaster = fmt.Errorf("it has no master at the moment: %w", rocketmq.ErrUnavailable)

// atMaster calls f with the address of a broker's master. If that is gone and it has replicas, they may hold
// an election, so it tries again for a moment. f must be safe to repeat.
func atMaster(ctx context.Context, rt *client.Runtime, broker string, addrs map[int64]string, f func(addr string) error) error {
	var failed time.Time
	again := func(err error) bool {
		if failed.IsZero() {
			failed = time.Now()
		}
		return tryAnother(err) && (client.Broker{Addrs: addrs}).Replicated() && time.Since(failed) <= client.ElectionLimit
	}
	return rt.AtMaster(ctx, client.MasterWait{Again: again}, func() error {
		if !failed.IsZero() {
			if now, err := brokerAddrs(ctx, rt, broker); err == nil {
				addrs = now
			}
		}
		if addr := addrs[client.MasterID]; addr != "" {
			return f(addr)
		}
		return errNoMaster
	})
}
