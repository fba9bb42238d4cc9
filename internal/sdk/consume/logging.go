package consume

import (
	"errors"
	"log/slog"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// quietFor is enough for an election and for the attempt that follows it.
const quietFor = client.ElectionLimit + client.ElectionTime

// worthWarning reports whether to log err, after attempts have been failing for some time. What
// every change of the master causes is logged only if it lasts. The client itself reports a broker that is down.
func (c *core) worthWarning(err error, failing time.Duration) bool {
	if c.cfg.Runtime.LevelOf(err) < slog.LevelWarn {
		return false
	}
	return failing >= quietFor || !client.MasterGone(err) && !errors.Is(err, errUnlisted)
}
