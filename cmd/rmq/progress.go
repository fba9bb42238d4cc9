package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// progressInterval is how often progress is drawn. Commands that end sooner show none.
const progressInterval = 250 * time.Millisecond

// progressLine shows on standard error how far a command is. The zero value only counts.
type progressLine struct {
	done atomic.Int64

	call           *call
	stdout, stderr io.Writer // of the call, which gets others meanwhile
	drawing        *run.Group
	screen         run.Turn // guards the fields below
	width          int      // of the text on the screen
	midLine        bool     // other output has not ended its line
}

// startProgress shows "Resent 12 dead letters", with the total if that is not 0, or only the verb if
// there is no noun. It does nothing unless standard error is a terminal. The caller must call stop.
func (c *call) startProgress(verb, noun string, total int64) *progressLine {
	if !c.watched {
		return new(progressLine)
	}
	p := &progressLine{call: c, stdout: c.stdout, stderr: c.stderr, drawing: run.NewGroup(context.Background()), screen: run.NewTurn()}
	if c.stderr = (erasingWriter{p, c.stderr}); c.terminal {
		c.stdout = erasingWriter{p, c.stdout}
	}
	begin := time.Now()
	p.drawing.Go(func(ctx context.Context) {
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				p.draw(progressText(verb, noun, p.done.Load(), total, time.Since(begin)))
			case <-ctx.Done():
				return
			}
		}
	})
	return p
}

// startProgressBesideOutput is startProgress for a command that prints while it works. If that goes
// to a pipe, it shows none: a pager or filter may be using the terminal.
func (c *call) startProgressBesideOutput(verb, noun string) *progressLine {
	if f, ok := c.stdout.(*os.File); ok {
		if info, err := f.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
			return new(progressLine)
		}
	}
	return c.startProgress(verb, noun, 0)
}

func progressText(verb, noun string, done, total int64, took time.Duration) string {
	rate, since := float64(done)/took.Seconds(), took.Truncate(time.Second)
	switch {
	case noun == "":
		return fmt.Sprintf("%s, %v", verb, since)
	case total > 0:
		return fmt.Sprintf("%s %d of %s, %.0f/s, %v", verb, done, count(total, noun), rate, since)
	}
	return fmt.Sprintf("%s %s, %.0f/s, %v", verb, count(done, noun), rate, since)
}

// draw uses no escape sequences, which some terminals of Windows would print.
func (p *progressLine) draw(text string) {
	p.screen.Take()
	defer p.screen.Release()
	if !p.midLine {
		p.width = max(p.width, len(text))
		fmt.Fprintf(p.stderr, "\r%-*s", p.width, text)
	}
}

// erase needs the turn.
func (p *progressLine) erase() {
	if p.width > 0 {
		fmt.Fprintf(p.stderr, "\r%*s\r", p.width, "")
		p.width = 0
	}
}

// stop removes the line.
func (p *progressLine) stop() {
	if p.drawing == nil {
		return
	}
	p.drawing.Stop()
	p.screen.Take()
	defer p.screen.Release()
	p.erase()
	p.call.stdout, p.call.stderr = p.stdout, p.stderr
}

// erasingWriter removes the progress before it writes to the same terminal.
type erasingWriter struct {
	line *progressLine
	to   io.Writer
}

func (w erasingWriter) Write(b []byte) (int, error) {
	w.line.screen.Take()
	defer w.line.screen.Release()
	if len(b) > 0 {
		w.line.erase()
		w.line.midLine = b[len(b)-1] != '\n'
	}
	return w.to.Write(b)
}
