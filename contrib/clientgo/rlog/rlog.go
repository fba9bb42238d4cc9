// Package rlog is the log of all producers and consumers in the process. By default it writes text to
// standard error, from the level in the environment variable ROCKETMQ_GO_LOG_LEVEL, or from info.
package rlog

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync/atomic"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/apache/rocketmq-client-go/v2/internal/logging"
)

// Names of fields.
const (
	LogKeyAllocateMessageQueue = "AllocateMessageQueue"
	LogKeyBroker               = "broker"
	LogKeyConsumerGroup        = "consumerGroup"
	LogKeyMessageId            = "msgId"
	LogKeyMessageQueue         = "MessageQueue"
	LogKeyMessages             = "messages"
	LogKeyProducerGroup        = "producerGroup"
	LogKeyPullRequest          = "PullRequest"
	LogKeyQueueId              = "queueId"
	LogKeyQueueOffset          = "queueOffset"
	LogKeyStack                = "stack"
	LogKeyStoreHost            = "storeHost"
	LogKeyTimeStamp            = "timestamp"
	LogKeyTopic                = "topic"
	LogKeyUnderlayError        = "underlayError"
	LogKeyValueChangedFrom     = "changedFrom"
	LogKeyValueChangedTo       = "changeTo"
)

// Logger receives the lines of the log. It gets the engine's debug lines only after SetLogLevel("debug").
type Logger interface {
	Debug(msg string, fields map[string]any)
	Info(msg string, fields map[string]any)
	Warning(msg string, fields map[string]any)
	Error(msg string, fields map[string]any)
	Fatal(msg string, fields map[string]any)
	loggerSince210
}

type adjustable interface {
	Level(level string)
	OutputPath(path string) (err error)
}

var (
	chosen   atomic.Pointer[Logger]
	standard = newTextLogger()
)

func current() Logger {
	if l := chosen.Load(); l != nil && *l != nil {
		return *l
	}
	return standard
}

// SetLogger replaces the logger, also of the producers and consumers that exist.
func SetLogger(logger Logger) { chosen.Store(&logger) }

// SetLogLevel passes "debug", "info", "warn", "error" or "fatal" to the logger.
func SetLogLevel(level string) {
	if level != "" {
		logging.Level.Set(logging.Parse(level))
		if l, ok := any(current()).(adjustable); ok {
			l.Level(level)
		}
	}
}

// SetOutputPath passes the name of a file to the logger. The default one keeps five files of 10 MB for three days.
func SetOutputPath(path string) (err error) {
	if path == "" {
		return nil
	}
	if l, ok := any(current()).(adjustable); ok {
		return l.OutputPath(path)
	}
	return errors.New("the logger has no method OutputPath")
}

// Debug logs a line.
func Debug(msg string, fields map[string]any) { current().Debug(msg, fields) }

// Info logs a line.
func Info(msg string, fields map[string]any) { current().Info(msg, fields) }

// Warning logs a line.
func Warning(msg string, fields map[string]any) { current().Warning(msg, fields) }

// Error logs a line.
func Error(msg string, fields map[string]any) { current().Error(msg, fields) }

// Fatal logs a line, and the default logger then ends the process. This module never calls it.
func Fatal(msg string, fields map[string]any) { current().Fatal(msg, fields) }

// Config describes a rotating file.
type Config struct {
	OutputPath    string
	MaxFileSizeMB int
	MaxBackups    int
	MaxAges       int // days
	Compress      bool
	LocalTime     bool
}

// Logger returns a writer for the file.
func (c *Config) Logger() *lumberjack.Logger {
	return &lumberjack.Logger{Filename: c.OutputPath, MaxSize: c.MaxFileSizeMB, MaxAge: c.MaxAges, MaxBackups: c.MaxBackups, LocalTime: c.LocalTime, Compress: c.Compress}
}

type textLogger struct{ to atomic.Pointer[slog.Logger] }

func newTextLogger() *textLogger {
	l := new(textLogger)
	l.writeTo(os.Stderr)
	return l
}

func (l *textLogger) writeTo(w io.Writer) {
	l.to.Store(slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: logging.Level})))
}

func (l *textLogger) log(level slog.Level, msg string, fields map[string]any) {
	var args []any
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		args = append(args, name, fields[name])
	}
	l.to.Load().Log(context.Background(), level, msg, args...)
}

func (l *textLogger) Debug(msg string, f map[string]any)   { l.log(slog.LevelDebug, msg, f) }
func (l *textLogger) Info(msg string, f map[string]any)    { l.log(slog.LevelInfo, msg, f) }
func (l *textLogger) Warning(msg string, f map[string]any) { l.log(slog.LevelWarn, msg, f) }
func (l *textLogger) Error(msg string, f map[string]any)   { l.log(slog.LevelError, msg, f) }
func (l *textLogger) Level(string)                         {} // it reads logging.Level

func (l *textLogger) Fatal(msg string, f map[string]any) {
	l.log(logging.Fatal, msg, f)
	os.Exit(1)
}

func (l *textLogger) OutputPath(path string) error {
	l.writeTo((&Config{OutputPath: path, MaxFileSizeMB: 10, MaxBackups: 5, MaxAges: 3, LocalTime: true}).Logger())
	return nil
}
