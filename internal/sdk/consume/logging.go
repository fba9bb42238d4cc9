package consume

import (
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// quietFor is enough for an election and for the attempt that follows it.
const quietFor = client.ElectionLimit + client.ElectionTime

// worthWarning reports whether to log err, after attempts have been failing for some time. What
// every change of the master causes is logged only if it lasts.
func worthWarning(err error, failing time.Duration) bool {
	return failing >= quietFor || !client.MasterGone(err) && !errors.Is(err, errUnlisted)
}
