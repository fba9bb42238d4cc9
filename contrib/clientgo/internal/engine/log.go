package engine

import (
	"context"
	"log/slog"
	"maps"
	"sync"

	"github.com/apache/rocketmq-client-go/v2/internal/logging"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// Log passes lines to package rlog.
var Log = slog.New(handler{})

var warned sync.Map

// Once logs a difference from the official client, once for each text in the process. Many programs only
// log errors, so a difference in what happens to messages is one.
func Once(level slog.Level, text string, args ...any) {
	if _, again := warned.LoadOrStore(text, true); !again {
		Log.Log(context.Background(), level, text, args...)
	}
}

// NoEffect warns once that an option is ignored, and says why.
func NoEffect(option, why string) { Once(slog.LevelWarn, option+" has no effect: "+why) }

// Needless is like [NoEffect] for an option that nobody misses.
func Needless(option, why string) { Once(slog.LevelInfo, option+" has no effect: "+why) }

type handler struct{ fields map[string]any }

// Enabled leaves all but debug lines to the application's logger, which may have a level of its own.
func (handler) Enabled(_ context.Context, l slog.Level) bool {
	return l >= min(logging.Level.Level(), slog.LevelInfo)
}

func (h handler) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "pause of a topic changed" { // pull consumers pause theirs unasked
		return nil
	}
	line := h.clone()
	r.Attrs(func(a slog.Attr) bool {
		line.add("", a)
		return true
	})
	switch {
	case r.Level >= slog.LevelError:
		rlog.Error(r.Message, line.fields)
	case r.Level >= slog.LevelWarn:
		rlog.Warning(r.Message, line.fields)
	case r.Level >= slog.LevelInfo:
		rlog.Info(r.Message, line.fields)
	default:
		rlog.Debug(r.Message, line.fields)
	}
	return nil
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h = h.clone()
	for _, a := range attrs {
		h.add("", a)
	}
	return h
}

func (h handler) WithGroup(string) slog.Handler { return h } // the engine opens none

func (h handler) clone() handler {
	fields := make(map[string]any)
	maps.Copy(fields, h.fields)
	return handler{fields}
}

func (h *handler) add(prefix string, a slog.Attr) {
	switch v := a.Value.Resolve(); {
	case v.Kind() == slog.KindGroup:
		for _, part := range v.Group() {
			h.add(prefix+a.Key+".", part)
		}
	case v.Any() == nil:
	case a.Key == "err":
		h.fields[rlog.LogKeyUnderlayError] = v.Any()
	case a.Key == "group":
		h.fields[rlog.LogKeyConsumerGroup] = v.Any()
	default:
		h.fields[prefix+a.Key] = v.Any()
	}
}
