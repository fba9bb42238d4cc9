package grpcmq_test

import (
	"encoding/binary"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
)

// A commander is a balancer that can add commands to the Telemetry streams of its proxy.
type commander struct {
	addr           string
	opened, closed atomic.Int32 // connections
	beforeSend     func()

	mu      sync.Mutex // guards streams, and writes to them
	streams map[http.ResponseWriter]bool
}

func newCommander(t *testing.T, proxy string, beforeSend func()) *commander {
	c := &commander{beforeSend: beforeSend, streams: map[http.ResponseWriter]bool{}}
	forward := forwardTo(t, proxy)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "SendMessage":
			c.beforeSend()
		case "Telemetry":
			defer c.remove(w)
			w = commandStream{w, c}
		}
		forward.ServeHTTP(w, r)
	}))
	s.Config.Protocols = plainHTTP2()
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			c.opened.Add(1)
		case http.StateClosed:
			c.closed.Add(1)
		}
	}
	s.Start()
	t.Cleanup(s.Close)
	c.addr = s.Listener.Addr().String()
	return c
}

func (c *commander) remove(w http.ResponseWriter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.streams, w)
}

// command sends a command on all streams that the proxy has responded to.
func (c *commander) command(t *testing.T, cmd *pb.TelemetryCommand) {
	body, err := proto.Marshal(cmd)
	require.NoError(t, err)
	message := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)
	c.mu.Lock()
	defer c.mu.Unlock()
	require.NotEmpty(t, c.streams)
	for w := range c.streams {
		_, _ = w.Write(message) // the client may be ending the stream
		w.(http.Flusher).Flush()
	}
}

// A commandStream is the response of a Telemetry call, which the proxy shares with the commander.
type commandStream struct {
	http.ResponseWriter
	c *commander
}

func (s commandStream) Write(b []byte) (int, error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.c.streams[s.ResponseWriter] = true
	return s.ResponseWriter.Write(b)
}

func (s commandStream) Flush() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.ResponseWriter.(http.Flusher).Flush()
}

// Each session gets the command. The client opens one connection for all of them, and closes the old one only
// after the send that is in flight there.
func TestCommandToReconnect(t *testing.T) {
	b := newProxy(t)
	var hold atomic.Bool
	held := make(chan struct{})
	release := make(chan struct{})
	balancer := newCommander(t, b.Endpoints(), func() {
		if hold.Swap(false) {
			close(held)
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
	})
	var log logtest.Log
	c := connect(t, balancer.addr, grpcmq.Only(), warningsTo(&log))
	var groups [2]seen
	for i, group := range []string{"billing", "shipping"} {
		push, err := consumer.NewPush(c, group, groups[i].subscribe("plain", nil))
		require.NoError(t, err)
		require.NoError(t, start(t, push))
	}
	p := newProducer(t, c, producer.WithRetries(0), producer.WithTimeout(time.Minute))
	send(t, p, "plain", "", "before")
	require.EqualValues(t, 1, balancer.opened.Load())

	hold.Store(true)
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		_, err := p.Send(limited(t), &rocketmq.Message{Topic: "plain", Body: []byte("in flight")})
		assert.NoError(t, err)
	})
	<-held
	balancer.command(t, &pb.TelemetryCommand{
		Command: &pb.TelemetryCommand_ReconnectEndpointsCommand{ReconnectEndpointsCommand: &pb.ReconnectEndpointsCommand{Nonce: "1"}},
	})
	eventually.Require(t, "the client opens a connection", func() bool { return balancer.opened.Load() > 1 })
	send(t, newProducer(t, c), "plain", "", "after")
	require.Zero(t, balancer.closed.Load())
	close(release)
	sender.Wait()
	eventually.Require(t, "the client closes the old connection", func() bool { return balancer.closed.Load() == 1 })

	for i := range groups {
		require.ElementsMatch(t, []string{"before", "in flight", "after"}, groups[i].await(t, 3)[""])
	}
	require.Len(t, b.Messages("plain"), 3)
	require.EqualValues(t, 2, balancer.opened.Load())
	require.Empty(t, log.String())
}
