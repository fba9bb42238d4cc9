package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

func TestProgressMakesRoomForOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var screen logtest.Log
		c := &call{process: &process{stdout: &screen, stderr: &screen, terminal: true, watched: true}}
		tick := func() {
			synctest.Sleep(progressInterval)
		}
		shown := c.startProgress("Sent", "message", 9)
		shown.done.Add(1)
		tick()
		fmt.Fprint(c.stdout, "half ")
		tick()
		c.notef("a line")
		shown.stop()
		const text = "Sent 1 of 9 messages, 4/s, 2s left"
		require.Equal(t, "\r"+text+"\r"+strings.Repeat(" ", len(text))+"\rhalf a line\n", screen.String())
	})
}

func TestProgressTexts(t *testing.T) {
	for want, set := range map[string]func(*progressLine){
		"Copied 20 messages, 10/s, 2s":                      func(*progressLine) {},
		"Copied 20 of 100 messages, 10/s, 8s left":          func(p *progressLine) { p.total.Store(100) },
		"Copied 20 of about 100 messages, 10/s, 8s left":    func(p *progressLine) { p.total.Store(100); p.roughly.Store(true) },
		"Copied 20 of 100 messages, 1/s, 1m20s left":        func(p *progressLine) { p.total.Store(100); p.earlier.Store(18) },
		"Copied 20 of 100 messages, 0/s, 2s":                func(p *progressLine) { p.total.Store(100); p.resumeAt(20) },
		"Copied 20 messages, read 50 of 100, 25/s, 2s left": func(p *progressLine) { p.total.Store(100); p.passed.Store(30) },
		"Copied 20 messages, 20/s, 2s":                      func(p *progressLine) { p.total.Store(30); p.passed.Store(20) },
	} {
		var p progressLine
		p.done.Store(20)
		set(&p)
		require.Equal(t, want, p.text("Copied", "message", 2*time.Second))
	}
}
