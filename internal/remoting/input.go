package remoting

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

const firstBuffer = 4 << 10 // an idle connection does not need more

// input is the read buffer of a connection. Frames are decoded in place. The buffer starts
// small and doubles up to max while reads fill it. A larger frame gets a buffer of its own, which
// is never reused, so the receiver can keep the body without a copy.
type input struct {
	buf  []byte
	r, w int // buf[r:w] has been read from the socket and not been used
	max  int
	full bool // the last read filled the buffer

	// largest is the size of the largest complete frame so far. A frame of up to twice that size is allocated
	// at once. Beyond that, the buffer grows as the bytes arrive, so a wrong length costs little memory.
	largest int

	resized func(change int) // if not nil, called when buf has been replaced
}

// prime adds bytes that have been read already.
func (in *input) prime(first []byte) {
	if len(first) > 0 {
		in.resize(firstBuffer)
		in.w = copy(in.buf, first)
	}
}

// size returns the size of the frame at r, zero if its head is incomplete.
func (in *input) size(limit int) (int, error) {
	if in.w-in.r < wire.FrameHead {
		return 0, nil
	}
	return wire.FrameSize(in.buf[in.r:in.w], limit)
}

// complete reports whether a whole frame, or a bad one, is buffered.
func (in *input) complete(limit int) bool {
	n, err := in.size(limit)
	return err != nil || n > 0 && n <= in.w-in.r
}

// next returns the next frame, which is valid until the following call, or for good if it is larger than max.
// filled is called after each read.
func (in *input) next(nc io.Reader, limit int, filled func()) ([]byte, error) {
	for {
		n, err := in.size(limit)
		if err != nil {
			return nil, err
		}
		if n > 0 && n <= in.w-in.r {
			frame := in.buf[in.r : in.r+n : in.r+n]
			in.r += n
			in.largest = max(in.largest, n)
			return frame, nil
		}
		in.makeRoom(n)
		got, err := nc.Read(in.buf[in.w:])
		in.w += got
		in.full = in.w == len(in.buf)
		if got > 0 {
			filled()
			continue
		}
		if err != nil {
			return nil, in.ended(err)
		}
	}
}

// ended returns the error for a failed read.
func (in *input) ended(err error) error {
	if in.w == in.r || errors.Is(err, net.ErrClosed) {
		return err
	}
	if IsHTTP(in.buf[in.r:in.w]) {
		return errors.New("this port is for gRPC clients; give the client the option grpcmq.Enable, or use the port of a name server (usually 9876), or the remoting port of a proxy in cluster mode (usually 8080)")
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%w after %d bytes of an incomplete frame", err, in.w-in.r)
}

// makeRoom moves the remaining bytes to the front and makes room for more. need is the size
// of the next frame, zero if it is unknown.
func (in *input) makeRoom(need int) {
	have, size := in.w-in.r, len(in.buf)
	switch {
	case size == 0:
		size = firstBuffer
	case need > in.max && need/2 < in.largest:
		size = need
	case have == size && need > in.max: // as its bytes arrive
		size = min(2*size, need)
	case size > in.max && need == 0:
		// The large frame is done with. If another follows, little of it has to be copied from a small buffer.
		size = firstBuffer
	case size < in.max && (in.full || need > size):
		size = min(max(2*size, need), in.max)
	}
	in.resize(size)
}

// resize moves the remaining bytes to the front of a buffer of the given size.
func (in *input) resize(size int) {
	if change := size - len(in.buf); change != 0 {
		b := make([]byte, size)
		copy(b, in.buf[in.r:in.w])
		in.buf = b
		if in.resized != nil {
			in.resized(change)
		}
	} else if in.r > 0 {
		copy(in.buf, in.buf[in.r:in.w])
	}
	in.r, in.w, in.full = 0, in.w-in.r, false
}

// replyBatch is the number of responses after which they are written even if more requests
// are buffered, so that the peer can continue.
const replyBatch = 32

// read is the reader goroutine.
func (c *Conn) read() {
	if c.cfg.OnOpen != nil {
		c.cfg.OnOpen(c)
	}
	for {
		if !c.in.complete(c.cfg.MaxFrame) {
			if c.guard != nil {
				c.expectRequest()
			}
			c.writeReplies()
			c.trimInput()
		} else if c.unsent >= replyBatch {
			c.writeReplies()
		}
		if err := c.readFrame(); err != nil {
			c.fail("read", err)
			break
		}
		if c.guard != nil && !c.throttle() {
			break
		}
		if c.mayRest() {
			c.rest()
		}
	}
	<-c.ended // another goroutine may still be closing the connection
	c.sweeper.remove(c)
	c.cfg.Logger.Debug("connection closed", "addr", c.peer, "err", c.err)
	if c.cfg.OnClose != nil {
		c.cfg.OnClose(c, c.err)
	}
}

// readFrame waits for a frame and handles it.
func (c *Conn) readFrame() error {
	b, err := c.in.next(&c.spin, c.cfg.MaxFrame, c.filled)
	if c.partial.Load() != 0 {
		c.partial.Store(0)
	}
	if err != nil {
		return err
	}
	if len(b) > c.in.max {
		err = c.frame.DecodeOwned(b)
	} else {
		err = c.frame.Decode(b)
	}
	if err != nil {
		return err
	}
	if c.frame.IsResponse() {
		c.answer()
	} else {
		c.serve(len(b))
	}
	return nil
}

// filled is called after each read.
func (c *Conn) filled() {
	c.received.Add(1)
	if mid := !c.in.complete(c.cfg.MaxFrame); mid != c.transit.midFrame.Load() {
		c.transit.midFrame.Store(mid)
	}
	c.notePartial()
}

// notePartial starts the time of a frame of which a server has only a part.
func (c *Conn) notePartial() {
	if c.guard != nil && c.partial.Load() == 0 && !c.in.complete(c.cfg.MaxFrame) {
		c.partial.Store(max(nanos(c.base, c.cfg.Clock.Now()), 1))
	}
}

// frameAge returns for how long a server has been waiting for the rest of a frame.
func (c *Conn) frameAge() time.Duration {
	since := c.partial.Load()
	if since == 0 {
		return 0
	}
	return time.Duration(nanos(c.base, c.cfg.Clock.Now()) - since)
}

// trimInput shrinks an empty buffer if the connection is rarely used or memory is scarce.
func (c *Conn) trimInput() {
	if c.in.r < c.in.w {
		c.notePartial()
	} else if c.wasIdle.Load() || c.memory.scarce() {
		c.wasIdle.Store(false)
		c.in.resize(firstBuffer)
	}
}

func (c *Conn) inputResized(change int) {
	c.frame = wire.Frame{} // it would keep the old buffer alive
	c.memory.add(change)
	c.memory.enforce()
}

// answer passes a response to its call. If the call has timed out or was cancelled, the
// response is counted and dropped.
func (c *Conn) answer() {
	c.noteRelease()
	x := c.pend.takeAnswered(c.frame.Opaque)
	if c.frame.Code == wire.RespGoAway {
		c.retired.Store(true)
		c.watch() // closes it once it is empty
		if x != nil {
			x.Done(nil, ErrGoAway)
		}
		return
	}
	if x != nil {
		x.Done(&c.frame, nil)
		return
	}
	if c.late != nil {
		c.late.Add(1)
	}
	if c.cfg.OnUnmatched != nil {
		c.cfg.OnUnmatched(c, &c.frame)
	}
}

// writeReplies writes the responses of handlers that ran on the reader. It is called
// when the reader has to wait for input, so that one write has the responses to all
// requests of one read.
func (c *Conn) writeReplies() {
	if c.unsent == 0 {
		return
	}
	c.unsent = 0
	if c.out.claim() {
		c.launch(Inline, false)
	}
}
