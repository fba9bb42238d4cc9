package remoting

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// answerSlowly takes one request at a time, and answers it after a pause.
func answerSlowly(c net.Conn, pause time.Duration) {
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(c, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		var req wire.Frame
		if _, err := io.ReadFull(c, frame[4:]); err != nil || req.Decode(frame) != nil {
			return
		}
		time.Sleep(pause)
		_, _ = c.Write(new(wire.Command).Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: req.Opaque, Encoding: wire.Binary}))
	}
}

// A sender may have used up its time while it waited for the line. Its call is in transit before
// the next response shows that the line still moves.
func TestCallBehindUnwrittenOutputIsInTransit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go answerSlowly(far, 600*time.Millisecond)
		c := get(t, newPool(t, PoolConfig{Dial: func(context.Context, string, string) (net.Conn, error) { return near, nil }}), "broker:1")
		call := func(limit time.Duration) {
			_, err := c.CallBy(t.Context(), time.Now().Add(limit), &wire.Command{Code: codeEcho})
			assert.NoError(t, err)
		}
		var earlier sync.WaitGroup
		for range 4 {
			earlier.Go(func() { call(time.Minute) })
			synctest.Wait()
		}
		time.Sleep(800 * time.Millisecond)
		call(10 * time.Millisecond)
		earlier.Wait()
	})
}
