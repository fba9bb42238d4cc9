package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProgressMakesRoomForOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var screen buffer
		c := &call{process: &process{stdout: &screen, stderr: &screen, terminal: true, watched: true}}
		tick := func() {
			time.Sleep(progressInterval)
			synctest.Wait()
		}
		shown := c.startProgress("Sent", "message", 9)
		shown.done.Add(1)
		tick()
		fmt.Fprint(c.stdout, "half ")
		tick()
		c.notef("a line")
		shown.stop()
		const text = "Sent 1 of 9 messages, 4/s, 0s"
		require.Equal(t, "\r"+text+"\r"+strings.Repeat(" ", len(text))+"\rhalf a line\n", screen.text.String())
	})
}
