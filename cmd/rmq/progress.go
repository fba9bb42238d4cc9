package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// progressInterval is how often progress is drawn. Commands that end sooner show none.
const progressInterval = 250 * time.Millisecond

// progressLine shows on standard error how far a command is. The zero value only counts.
type progressLine struct {
	done    atomic.Int64
	passed  atomic.Int64 // read, but not selected
	earlier atomic.Int64 // the part of done that is from earlier runs
	total   atomic.Int64 // of done and passed at the end; 0 while it is unknown
	roughly atomic.Bool  // total is an estimate

	call           *call
	stdout, stderr io.Writer // of the call, which gets others meanwhile
	drawing        *run.Group
	screen         run.Turn // guards the fields below
	width          int      // of the text on the screen
	midLine        bool     // other output has not ended its line
}

// startProgress shows "Resent 12 dead letters", with the total and the time left if the total is not 0,
// or only the verb if there is no noun. It does nothing unless standard error is a terminal. The caller
// must call stop.
func (c *call) startProgress(verb, noun string, total int64) *progressLine {
	if !c.watched {
		return new(progressLine)
	}
	p := &progressLine{call: c, stdout: c.stdout, stderr: c.stderr, drawing: run.NewGroup(context.Background()), screen: run.NewTurn()}
	if c.stderr = (erasingWriter{p, c.stderr}); c.terminal {
		c.stdout = erasingWriter{p, c.stdout}
	}
	p.total.Store(total)
	begin := time.Now()
	p.drawing.Go(func(ctx context.Context) {
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				p.draw(p.text(verb, noun, time.Since(begin)))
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

// resumeAt counts what earlier runs have done, but not for the rate.
func (p *progressLine) resumeAt(done int64) {
	p.earlier.Store(done)
	p.done.Store(done)
}

// findTotal lets f find the total while the command works, unless nobody would see it.
func (p *progressLine) findTotal(f func(context.Context) int64) {
	if p.drawing != nil {
		p.drawing.Go(func(ctx context.Context) { p.total.Store(f(ctx)) })
	}
}

func (p *progressLine) text(verb, noun string, took time.Duration) string {
	done, passed, total := p.done.Load(), p.passed.Load(), p.total.Load()
	rate, when := float64(done+passed-p.earlier.Load())/took.Seconds(), took.Truncate(time.Second).String()
	if noun == "" {
		return verb + ", " + when
	}
	amount, known := count(done, noun), total > 0 && total >= done+passed
	switch {
	case known && passed > 0:
		amount += fmt.Sprintf(", read %d of %d", done+passed, total)
	case known && p.roughly.Load():
		amount = fmt.Sprintf("%d of about %s", done, count(total, noun))
	case known:
		amount = fmt.Sprintf("%d of %s", done, count(total, noun))
	}
	if known && rate > 0 {
		when = fmt.Sprint(time.Duration(math.Ceil(float64(total-done-passed)/rate))*time.Second, " left")
	}
	return fmt.Sprintf("%s %s, %.0f/s, %s", verb, amount, rate, when)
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
