package bridge

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// HooksOf returns those of a client's hooks that implement H.
func HooksOf[H, T any](all []T) (hooks []H) {
	for _, h := range all {
		if h, ok := any(h).(H); ok {
			hooks = append(hooks, h)
		}
	}
	return hooks
}

// CallHooks calls f with each hook. A hook that panics or ends its goroutine is logged, and affects neither the
// other hooks nor the caller.
func CallHooks[H any](log *slog.Logger, hooks []H, f func(h H)) {
	for _, h := range hooks {
		logHook(log, h, guard.Call[guard.Panic](func() error {
			f(h)
			return nil
		}))
	}
}

// CallHooksInline is [CallHooks] for hooks that get each message; see [guard.Inline].
func CallHooksInline[H any](log *slog.Logger, hooks []H, f func(h H)) {
	for _, h := range hooks {
		logHook(log, h, guard.Inline[guard.Panic](func() error {
			f(h)
			return nil
		}))
	}
}

func logHook[H any](log *slog.Logger, h H, err error) {
	if err != nil {
		name := strings.TrimPrefix(fmt.Sprintf("%T", (*H)(nil)), "*") // such as rocketmq.HookSend
		guard.Log(log, err, name+" panicked", "hook", fmt.Sprintf("%T", h))
	}
}
