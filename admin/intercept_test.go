package admin_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

type answer = wire.Command

// intercepted returns a client some of whose requests are answered as by Apache 5.5.0. f returns
// nil for those that the cluster shall answer. It is called concurrently.
func (e *env) intercepted(f func(req *wire.Frame) *answer, opts ...rocketmq.Option) *admin.Client {
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		server, err := e.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		relay := func(from net.Conn, handle func(frame []byte)) {
			defer server.Close()
			defer far.Close()
			for {
				frame := make([]byte, 4)
				if _, err := io.ReadFull(from, frame); err != nil {
					return
				}
				frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
				if _, err := io.ReadFull(from, frame[4:]); err != nil {
					return
				}
				handle(frame)
			}
		}
		go relay(server, func(frame []byte) { _, _ = far.Write(frame) })
		go relay(far, func(frame []byte) {
			var req wire.Frame
			if err := req.Decode(frame); err != nil {
				e.t.Error(err)
			}
			a := f(&req)
			if a == nil {
				_, _ = server.Write(frame)
				return
			}
			const versionAt, version550 = 11, 513
			frame = a.Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: req.Opaque, Encoding: wire.Binary})
			binary.BigEndian.PutUint16(frame[versionAt:], version550)
			_, _ = far.Write(frame)
		})
		return near, nil
	}
	return admin.New(e.Client(e.t, append(opts, rocketmq.WithNamespace("shop"), rocketmq.WithDialer(dial))...))
}
