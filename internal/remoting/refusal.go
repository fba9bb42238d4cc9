package remoting

import (
	"context"
	"log/slog"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// LogRefusal logs that a server has answered a request with an error, at level Info. The
// request and the code are bound with Logger.With, so that a logger that limits repeated
// lines keeps different refusals apart.
func LogRefusal(log *slog.Logger, c *Conn, request, code int32, remark string) {
	if !log.Enabled(context.Background(), slog.LevelInfo) {
		return
	}
	remark, _, _ = strings.Cut(remark, "\n")
	log.With("request", wire.RequestName(request), "code", code).Info("request refused", "addr", c.Remote(), "reason", shorten(remark))
}

// shorten cuts a text for the log, because the client may have chosen its length.
func shorten(text string) string {
	const limit = 1000
	if len(text) > limit {
		return text[:limit] + "..."
	}
	return text
}
