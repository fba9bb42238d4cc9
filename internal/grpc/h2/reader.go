package h2

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"golang.org/x/net/http2/hpack"
)

const readBuffer = 2 * maxFrame

// reader is the state of the goroutine that reads a connection.
type reader struct {
	*conn
	in      *bufio.Reader
	decoder *hpack.Decoder
	head    head
	opened  []*stream // their handlers have not been started
	resized bool      // the windows of all streams have changed
}

// read is the reader goroutine.
func (c *conn) read(context.Context) {
	c.socket.Use(readBuffer)
	r := &reader{conn: c, in: bufio.NewReaderSize(c.socket, readBuffer)}
	r.decoder = hpack.NewDecoder(headerTable, r.addField)
	r.decoder.SetMaxStringLength(MaxHeader)
	err := r.greet()
	for err == nil {
		err = r.readFrame()
	}
	v, ok := errors.AsType[violation](err)
	if !ok {
		c.close()
		return
	}
	if v == errNotHTTP2 { // no failure: a client with grpcmq.Enable finds out in this way which protocol a port speaks
		c.server.log.Info("refused another protocol at the gRPC port", "addr", c.template.RemoteAddr)
	} else {
		c.server.log.Warn("gRPC connection failed", "addr", c.template.RemoteAddr, "err", err)
	}
	c.mu.Lock()
	defer c.unlock()
	c.goAway(v.code, v.text)
}

var errNotHTTP2 = violation{codeProtocol, "the client does not speak HTTP/2; this port only serves the gRPC clients of RocketMQ 5"}

func (r *reader) greet() error {
	_ = r.socket.SetReadDeadline(time.Now().Add(prefaceTimeout))
	b, err := r.take(len(preface))
	if err != nil {
		return err
	}
	if string(b) != preface {
		return errNotHTTP2
	}
	settings := appendSetting(nil, settingMaxStreams, maxStreams)
	settings = appendSetting(settings, settingInitialWindow, Window)
	settings = appendSetting(settings, settingMaxHeader, MaxHeader)
	r.mu.Lock()
	r.queue(frame{frameSettings, 0, 0, settings})
	r.queue(frame{frameWindowUpdate, 0, 0, number(Window - defaultWindow)})
	r.unlock()
	return r.socket.SetReadDeadline(time.Time{})
}

// take returns the next n bytes, which are valid until the next call.
func (r *reader) take(n int) ([]byte, error) {
	if r.in.Buffered() < n {
		r.endBatch()
	}
	b, err := r.in.Peek(n)
	_, _ = r.in.Discard(len(b))
	return b, err
}

// endBatch wakes other goroutines once for all frames of a read. Most requests are complete by then, so
// their handlers need not wait.
func (r *reader) endBatch() {
	r.mu.Lock()
	if r.resized {
		for _, st := range r.streams {
			if st.window() > 0 {
				st.writable.signal()
			}
		}
	}
	r.resized, r.lastRead = false, time.Now()
	r.unlock()
	for _, st := range r.opened {
		r.server.dispatch(st)
	}
	clear(r.opened)
	r.opened = r.opened[:0]
}

func (r *reader) readFrame() error {
	b, err := r.take(frameHead)
	if err != nil {
		return err
	}
	f, size := frame{kind: b[3], flags: b[4], stream: uint31(b[5:])}, int(binary.BigEndian.Uint32(b)>>8)
	if size > maxFrame {
		return violation{codeFrameSize, "a frame is too large"}
	}
	if f.payload, err = r.take(size); err != nil {
		return err
	}
	if err := f.check(); err != nil {
		return err
	}
	if f.kind == frameHeaders || f.kind == frameContinuation || r.head.stream != nil {
		if err := r.readHead(f); err != nil || f.flags&flagEndHeaders == 0 {
			return err
		}
	}
	return r.apply(f)
}

// apply changes the shared state.
func (r *reader) apply(f frame) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queued() > maxOutput {
		return violation{codeCalmDown, "the client does not read"}
	}
	if f.stream > r.lastStream && (f.kind == frameData || f.kind == frameReset || f.kind == frameWindowUpdate) {
		return violation{codeProtocol, "a frame came before its headers"}
	}
	switch st := r.streams[f.stream]; f.kind {
	case frameHeaders, frameContinuation:
		return r.open()
	case frameData:
		return r.receive(f, st)
	case frameReset:
		if st != nil {
			st.end()
		}
	case frameSettings:
		return r.configure(f)
	case framePing:
		if f.flags&flagAck == 0 {
			r.queue(frame{framePing, flagAck, 0, f.payload})
		}
	case frameWindowUpdate:
		return r.widen(f, st)
	}
	return nil
}

func (r *reader) receive(f frame, st *stream) error {
	data, err := f.content()
	switch r.receivable -= len(f.payload); {
	case err != nil:
		return err
	case r.receivable < 0:
		return violation{codeFlowControl, "the client has exceeded its window"}
	case st == nil: // it may have been on its way when the stream ended
		r.refund(len(f.payload))
	case st.ended || st.complete:
		r.refund(len(f.payload))
		st.reset(codeClosed)
	default:
		st.body, st.complete = append(st.body, data...), f.flags&flagEndStream != 0
		st.refund(len(f.payload) - len(data))
		st.readable.signal()
	}
	return nil
}

func (r *reader) configure(f frame) error {
	if f.flags&flagAck != 0 {
		return nil
	}
	for s := range slices.Chunk(f.payload, 6) {
		switch value := binary.BigEndian.Uint32(s[2:]); binary.BigEndian.Uint16(s) {
		case settingHeaderTable:
			r.encoder.SetMaxDynamicTableSize(value)
		case settingEnablePush:
			if value > 1 {
				return violation{codeProtocol, "the setting for push is neither 0 nor 1"}
			}
		case settingMaxFrame:
			if value < maxFrame || value >= 1<<24 {
				return violation{codeProtocol, "the setting for the frame size is out of range"}
			}
		case settingInitialWindow:
			if value > maxWindow {
				return violation{codeFlowControl, "the initial window is too large"}
			}
			r.streamWindow, r.resized = int64(value), true
		}
	}
	r.queue(frame{frameSettings, flagAck, 0, nil})
	return nil
}

func (r *reader) widen(f frame, st *stream) error {
	switch n := int64(uint31(f.payload)); {
	case n == 0:
		return violation{codeProtocol, "a window update is zero"}
	case f.stream == 0:
		if r.sendWindow += n; r.sendWindow > maxWindow {
			return violation{codeFlowControl, "the window is too large"}
		}
		r.widened.pass()
	case st != nil:
		if st.credit += n; st.window() > maxWindow {
			st.reset(codeFlowControl)
		}
		st.writable.signal()
	}
	return nil
}
