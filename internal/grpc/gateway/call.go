package gateway

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	servicePath = "/apache.rocketmq.v2.MessagingService/"
	contentType = "application/grpc"

	maxSend    = wire.DefaultMaxFrame // brokers accept no more
	maxPoll    = 32 << 10             // polls are kept for long
	maxRequest = 1 << 20              // all other messages

	maxCalls = 32 << 10

	statusOK            = "0"
	statusUnimplemented = "12"
	statusUnavailable   = "14"
)

// serve checks a call and passes it to the service.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	// gRPC has neither of the two headers that net/http would add.
	w.Header()["Content-Length"] = nil
	w.Header()["Date"] = nil
	if !s.calls.Enter() {
		fail(w, statusUnavailable, "the server is stopping")
		return
	}
	defer s.calls.Leave()
	if s.calls.Inside() > maxCalls {
		s.log.Warn("too many gRPC calls, rejecting one", "addr", r.RemoteAddr, "limit", maxCalls)
		fail(w, statusUnavailable, "the server has too many calls; try again later")
		return
	}
	m := &meter{ResponseWriter: w, ReadCloser: r.Body, socket: r.Context().Value(socketKey{}).(*remoting.Socket)}
	m.hold(callCost)
	defer m.end()
	stop := context.AfterFunc(r.Context(), func() { _ = m.Close() }) // A read does not watch the context.
	defer stop()
	if !acceptProtocol(w, r) {
		return
	}
	if r = s.authenticate(w, r, m.socket); r == nil {
		return
	}
	if !strings.HasSuffix(r.URL.Path, "/Telemetry") && !strings.HasSuffix(r.URL.Path, "/ReceiveMessage") {
		if !s.unary.Enter() {
			fail(w, statusUnavailable, "the server is stopping")
			return
		}
		defer s.unary.Leave()
	}
	switch r.URL.Path {
	case servicePath + "Telemetry":
		e := newEndlessMeter(m)
		w, r.Body = e, e
	case servicePath + "SendMessage":
		w, r.Body = m, http.MaxBytesReader(w, m, maxSend)
	case servicePath + "ReceiveMessage":
		w, r.Body = m, http.MaxBytesReader(w, m, maxPoll)
	default:
		w, r.Body = m, http.MaxBytesReader(w, m, maxRequest)
	}
	s.service.ServeHTTP(w, r)
}

// acceptProtocol rejects all but uncompressed gRPC. A web page cannot send that to another origin,
// and the size of a request shows how much memory it takes.
func acceptProtocol(w http.ResponseWriter, r *http.Request) bool {
	if t := r.Header.Get("Content-Type"); r.Method != http.MethodPost || t != contentType && t != contentType+"+proto" || r.Header["Origin"] != nil {
		http.Error(w, "this port only serves the gRPC clients of RocketMQ 5", http.StatusUnsupportedMediaType)
		return false
	}
	if e := r.Header.Get("Grpc-Encoding"); e != "" && e != "identity" {
		w.Header().Set("Grpc-Accept-Encoding", "identity")
		fail(w, statusUnimplemented, "compressed calls are not supported; turn off gRPC compression in the client")
		return false
	}
	return true
}

// authenticate returns the request with the signer of its user. If it rejects the call, it returns nil.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request, from *remoting.Socket) *http.Request {
	if s.users == nil {
		return r
	}
	engine, err := s.users()
	if err != nil {
		fail(w, statusUnavailable, err.Error())
		return nil
	}
	if engine == nil {
		return r
	}
	var caller acl.Caller
	c, malformed := parseCredentials(r.Header)
	err = from.Authenticate(r.Context(), func() (err error) {
		if malformed == nil {
			caller, err = engine.Verify(c.user, []byte(c.dateTime), c.mac, from.Addr())
		}
		return cmp.Or(malformed, err)
	})
	if errors.Is(err, context.Canceled) {
		fail(w, statusUnavailable, "the call was canceled")
		return nil
	}
	if err != nil {
		method := strings.TrimPrefix(r.URL.Path, servicePath)
		unauthorized(w, acl.Gate{Log: s.log}.AuthenticationFailed(err, c.user, method, r.RemoteAddr))
		return nil
	}
	return r.WithContext(proxy.WithSigner(r.Context(), engine.OnBehalfOf(caller)))
}

// fail ends a call with a status of gRPC. The text must be ASCII without percent signs.
func fail(w http.ResponseWriter, status, text string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Grpc-Status", status)
	w.Header().Set("Grpc-Message", text)
}

// unauthorized responds with RocketMQ's status UNAUTHORIZED, as Apache does. The same bytes fit all
// methods, because each response has its status in field 1.
func unauthorized(w http.ResponseWriter, text string) {
	const code = 40100
	status := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), code)
	status = protowire.AppendString(protowire.AppendTag(status, 2, protowire.BytesType), strings.ToValidUTF8(text, "?"))
	msg := protowire.AppendBytes(protowire.AppendTag(make([]byte, prefixSize), 1, protowire.BytesType), status)
	binary.BigEndian.PutUint32(msg[1:], uint32(len(msg)-prefixSize))
	w.Header().Set("Content-Type", contentType)
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", statusOK)
	_, _ = w.Write(msg)
}
