package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

// call is one run of a command.
type call struct {
	*process
	cmd      *cli.Command // has the flags and the arguments
	logLevel slog.LevelVar
	missing  error // why the results that are printed are partial, or nil
	repeated repeatedSends

	// These are set for commands that need a cluster.
	target target
	roster *savedRoster
	client *rocketmq.Client
	admin  *admin.Client
}

// arg returns argument i, or "" if it was not given.
func (c *call) arg(i int) string { return c.cmd.Args().Get(i) }

func (c *call) argsFrom(i int) []string { return c.cmd.Args().Slice()[i:] }

// connected runs an action with a client of the chosen cluster.
func (c *call) connected(ctx context.Context, do action) (err error) {
	if c.target, err = c.chooseTarget(); err != nil {
		return err
	}
	log, closeLog := c.newLogger()
	defer closeLog()
	if c.client, err = c.newClient(c.target, log); err != nil {
		return err
	}
	c.admin, c.roster = admin.New(c.client), c.useRoster(c.client, c.target)
	defer func() {
		_ = c.roster.save() // noteFirstLook shows if this never works
		c.noteFirstLook()
	}()
	if err = c.checkOffset(ctx); err == nil {
		err = c.withSuggestion(ctx, do(ctx, c))
	}
	return errors.Join(err, c.client.Close(context.WithoutCancel(ctx)))
}

func (c *call) newClient(t target, log *slog.Logger) (*rocketmq.Client, error) {
	opts, err := t.options()
	if err != nil {
		return nil, err
	}
	if c.cmd.Name == "import" || c.cmd.Name == "copy" { // a hook costs time for each message, which rmq bench would measure
		opts = append(opts, rocketmq.WithHooks(&c.repeated))
	}
	cl, err := rocketmq.NewClient(append(opts, rocketmq.WithLogger(log), rocketmq.WithRequestTimeout(c.cmd.Duration("timeout")))...)
	if err != nil {
		return nil, err
	}
	c.showWarningsOfOperations(bridge.Of(cl))
	return cl, nil
}

// showWarningsOfOperations gives admin, producers and consumers a logger that shows warnings even without --verbose.
// An operation can succeed and still warn, for example that a group may miss messages.
// Connections and routes keep the client's logger.
func (c *call) showWarningsOfOperations(h *bridge.Handle) {
	limited := lograte.New(c.newLogHandler(withWarnings{&c.logLevel}), slog.LevelWarn, slog.LevelWarn)
	h.Logger = slog.New(limited)
	h.AfterClose(limited.Close)
}

// withWarnings lowers a level so that it includes warnings.
type withWarnings struct{ slog.Leveler }

func (w withWarnings) Level() slog.Level { return min(w.Leveler.Level(), slog.LevelWarn) }

func (c *call) newLogHandler(level slog.Leveler) slog.Handler {
	return slog.NewTextHandler(logWriter{c.stderr}, &slog.HandlerOptions{Level: level})
}

// newLogger returns a logger for standard error. It omits warnings until showWarnings is called, because
// those about connections and routes only repeat the result of a short command.
func (c *call) newLogger() (log *slog.Logger, closeLog func()) {
	if !c.cmd.Bool("verbose") {
		c.logLevel.Set(slog.LevelError)
	}
	limited := lograte.New(c.newLogHandler(&c.logLevel), slog.LevelInfo, slog.LevelInfo)
	return slog.New(limited), limited.Close
}

func (c *call) showWarnings() { c.logLevel.Set(withWarnings{&c.logLevel}.Level()) }

// logWriter drops the warnings about failed messages. They are limited to one per second,
// so "rmq consume" reports each failure itself.
type logWriter struct{ io.Writer }

func (w logWriter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(`="message failed, `)) {
		return len(line), nil
	}
	return w.Writer.Write(line)
}

// input returns standard input. Reads fail when ctx ends, so that Ctrl-C works.
func (c *call) input(ctx context.Context) io.ReadCloser {
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() {
		defer stop()
		_, err := io.Copy(w, c.stdin)
		w.CloseWithError(err)
	}()
	return r
}

// readLine returns the first line of standard input. It can be called once.
func (c *call) readLine(ctx context.Context) (string, error) {
	in := c.input(ctx)
	defer in.Close()
	for line, err := range textfile.Lines(in) {
		return string(line), err
	}
	return "", nil
}

// readSecret is readLine for a password.
func (c *call) readSecret(ctx context.Context) (string, error) {
	secret, err := c.readLine(ctx)
	switch {
	case err != nil:
		return "", fmt.Errorf("standard input: %w", err)
	case secret == "":
		return "", c.usagef("the first line of standard input is empty; it must have the password")
	case !textfile.Valid(secret):
		return "", c.usagef("the password is not UTF-8; save it as UTF-8")
	case secret != strings.TrimSpace(secret): // echo in cmd.exe adds a space, but it may be meant
		c.notef("The password starts or ends with white space, which is a part of it.")
	}
	return secret, nil
}

// confirm asks before a change by admin requests that cannot be undone. The text continues "This will".
func (c *call) confirm(ctx context.Context, format string, args ...any) error {
	if !c.cmd.Bool("yes") && c.proxied(ctx) { // it would fail whatever the answer
		return client.NotThroughProxy(c.cmd.FullName())
	}
	return c.ask(ctx, format, args...)
}

// ask is confirm for something that also works through Apache's proxy.
func (c *call) ask(ctx context.Context, format string, args ...any) error {
	if c.cmd.Bool("yes") {
		return nil
	}
	what := fmt.Sprintf(format, args...)
	if !c.interactive {
		return c.usagef("this would %s; confirm with --yes", what)
	}
	fmt.Fprintf(c.stderr, "This will %s.\nContinue on %s? [y/N] ", what, c.target.NameServers)
	answer, err := c.readLine(ctx)
	if a := strings.ToLower(strings.TrimSpace(answer)); err != nil || a == "y" || a == "yes" {
		return err
	}
	return errors.New("nothing was changed; answer y, or pass --yes")
}
