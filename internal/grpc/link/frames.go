package link

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// keepAliveEvery is how often the client is told that bytes arrive.
const keepAliveEvery = 200 * time.Millisecond

// serve reads the requests of the client, and makes a call for each.
func (l *link) serve(context.Context) {
	in := bufio.NewReader(l.far)
	for {
		f, err := readFrame(in, l.cfg.MaxFrame)
		if err != nil {
			if !l.retired.Load() { // see Close
				l.end(err)
			}
			return
		}
		if !f.IsResponse() {
			l.cfg.Tasks.Go(func(context.Context) { l.answer(f) })
		}
	}
}

// keepAlive shows the client that bytes arrive. It sees nothing of polls and sessions, and would close the link as idle,
// or on a slow line as silent.
func (l *link) keepAlive(context.Context) {
	for clock.Sleep(l.life, clock.Real(), keepAliveEvery) {
		select {
		case <-l.traffic.active:
			l.notify(wire.Command{Code: wire.ReqNotifyConsumerIdsChanged, Ext: &wire.GroupRequest{Group: wire.GroupPing}})
		case <-l.life.Done():
		}
	}
}

func readFrame(in *bufio.Reader, limit int) (*wire.Frame, error) {
	head, err := in.Peek(wire.FrameHead)
	if err != nil {
		return nil, err
	}
	size, err := wire.FrameSize(head, limit)
	if err != nil {
		return nil, err
	}
	b, f := make([]byte, size), new(wire.Frame)
	if _, err := io.ReadFull(in, b); err != nil {
		return nil, err
	}
	return f, f.Decode(b)
}

// abandonedEvery is how often a call checks whether the client still waits for it.
const abandonedEvery = 250 * time.Millisecond

// whileAwaited returns the context for the call of a request. It has no deadline, because the client may extend its own.
func (l *link) whileAwaited(f *wire.Frame) (context.Context, func()) {
	if f.IsOneway() {
		return l.limited(l.life)
	}
	ctx, cancel := context.WithCancel(l.life)
	var check func()
	check = func() {
		if ctx.Err() == nil && l.awaited(f.Opaque) {
			time.AfterFunc(abandonedEvery, check)
		} else {
			cancel()
		}
	}
	first := time.AfterFunc(abandonedEvery, check)
	return ctx, func() {
		first.Stop()
		cancel()
	}
}

// answer carries out a request.
func (l *link) answer(f *wire.Frame) {
	ctx, done := l.whileAwaited(f)
	defer done()
	var resp wire.Command
	var err error
	switch f.Code {
	case wire.ReqGetRouteInfoByTopic:
		resp, err = l.answerRoute(ctx, f)
	case wire.ReqSendMessageV2, wire.ReqSendBatchMessage:
		resp, err = l.send(ctx, f)
	case wire.ReqEndTransaction:
		err = l.endTransaction(ctx, f)
	case wire.ReqRecallMessage:
		resp, err = l.recall(ctx, f)
	case wire.ReqLiteSubscriptionCtl:
		err = l.changeLite(ctx, f)
	case wire.ReqUnregisterClient: // only sessions are registered
	case wire.ReqHeartBeat:
		err = l.ping(ctx)
	default:
		if err = l.ping(ctx); err == nil { // probes take any answer for a sign of life
			err = l.unsupported("gRPC has no such request; connect to the name servers")
		}
	}
	r, isRefusal := errors.AsType[*refused](err)
	switch {
	case isRefusal && resp.Ext == nil:
		resp = wire.Command{Code: r.code, Remark: r.remark}
	case isRefusal: // stored, but not durable
		resp.Code, resp.Remark = r.code, r.remark
	case errors.Is(err, remoting.ErrGoAway):
		resp = wire.Command{Code: wire.RespGoAway}
	case errors.Is(err, client.ErrConnection), errors.Is(err, client.ErrTimeout):
		resp = wire.Command{Code: wire.RespSystemError, Remark: client.RemarkUnanswered + err.Error()}
	case err != nil:
		resp = wire.Command{Code: wire.RespSystemError, Remark: err.Error()}
	}
	if !f.IsOneway() && ctx.Err() == nil {
		l.reply(f.Opaque, resp)
	}
}

func (l *link) unsupported(why string) error {
	return l.refuse("gRPC", wire.RespRequestCodeNotSupported, why)
}

// ping returns nil if the proxy answers at all.
func (l *link) ping(ctx context.Context) error {
	resp, err := call(ctx, l, l.methods.heartbeat, l.cfg.ClientID, &pb.HeartbeatRequest{ClientType: pb.ClientType_PRODUCER})
	if resp != nil {
		return nil
	}
	return err
}

func (l *link) reply(opaque int32, resp wire.Command) {
	l.write(resp.Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: opaque, Encoding: wire.Binary}))
}

// notify sends the client a one-way request, as a broker would.
func (l *link) notify(req wire.Command) {
	l.write(req.Append(nil, wire.Head{Flag: wire.FlagOneway, Encoding: wire.JSON})) // the binary form has no room for some codes
}

func (l *link) write(frame []byte) {
	l.writing.Take()
	defer l.writing.Release()
	_, _ = l.far.Write(frame) // only the end of the link fails it
}
