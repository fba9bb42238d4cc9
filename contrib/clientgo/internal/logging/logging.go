// Package logging has the level that package rlog sets and the engine's logger reads.
package logging

import (
	"log/slog"
	"os"
	"strings"
)

// Fatal is the level of rlog.Fatal.
const Fatal = slog.LevelError + 4

// Level is the one that was set last.
var Level = func() *slog.LevelVar {
	v := new(slog.LevelVar)
	v.Set(Parse(os.Getenv("ROCKETMQ_GO_LOG_LEVEL")))
	return v
}()

// Parse returns the level with a name, or info.
func Parse(name string) slog.Level {
	return map[string]slog.Level{"debug": slog.LevelDebug, "warn": slog.LevelWarn, "error": slog.LevelError, "fatal": Fatal}[strings.ToLower(name)]
}
