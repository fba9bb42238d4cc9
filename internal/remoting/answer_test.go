package remoting

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestTimeInTheQueueIsReported(t *testing.T) {
	const slow, quick = 1, 2
	began, proceed, answers := make(chan struct{}, 3), make(chan struct{}), make(chan Answer, 4)
	workers, mux, c := NewWorkers(1, 3), &Mux{}, clock.NewManual(time.Now())
	defer workers.Close()
	mux.Handle(slow, OnWorkers(workers), func(r *Request) {
		began <- struct{}{}
		<-proceed
		r.Replier().Reply(wire.RespSystemBusy, "", nil, nil)
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := NewServer(ServerConfig{Clock: c, Handler: mux.Serve, OnAnswer: func(a Answer) { answers <- a }})
	require.NoError(t, s.Serve(ln))
	defer s.Close(context.Background())
	defer close(proceed)
	client, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	defer client.Close()

	for _, code := range []int32{slow, slow, slow, quick} {
		_, err := client.Write((&wire.Command{Code: code}).Append(nil, wire.Head{}))
		require.NoError(t, err)
	}
	require.Equal(t, Answer{Request: quick, Response: wire.RespRequestCodeNotSupported}, <-answers)
	<-began
	c.Advance(time.Millisecond)
	proceed <- struct{}{}
	require.Equal(t, Answer{Request: slow, Response: wire.RespSystemBusy, Took: time.Millisecond, Late: true}, <-answers)
	<-began
	queued, waited := workers.Backlog()
	require.Equal(t, 1, queued)
	require.Equal(t, time.Millisecond, waited)
}
