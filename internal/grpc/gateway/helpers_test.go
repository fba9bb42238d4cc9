package gateway

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/vnet"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

const testAddr = "10.0.0.1:8081"

// echo is a service that sends each message back.
type echo struct{}

func (echo) Close(context.Context) error { return nil }

func (echo) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var err error
	for err == nil {
		w.(http.Flusher).Flush()
		var msg bytes.Buffer
		if _, err = io.CopyN(&msg, r.Body, prefixSize); err == nil {
			_, err = io.CopyN(&msg, r.Body, int64(binary.BigEndian.Uint32(msg.Bytes()[1:])))
		}
		if err == nil {
			_, err = w.Write(msg.Bytes())
		}
	}
	if !errors.Is(err, io.EOF) {
		w.Header().Set(http.TrailerPrefix+"Grpc-Message", err.Error())
	}
}

// rig is a server on a virtual network.
type rig struct {
	*Server
	t   *testing.T
	net vnet.Network
	log logtest.Log
}

func newRig(t *testing.T, cfg Config) *rig {
	r := &rig{t: t}
	ln, err := r.net.Listen(testAddr)
	require.NoError(t, err)
	cfg.Proxy.Logger = r.log.Logger(slog.LevelInfo)
	r.Server = start(ln, cfg, echo{})
	t.Cleanup(func() { require.NoError(t, r.Close(context.Background())) })
	return r
}

type client struct {
	*http.Transport
	url    string
	header http.Header
}

func (r *rig) client(cfg *tls.Config) *client {
	c := &client{url: "http://" + testAddr, header: http.Header{"Content-Type": {contentType}}, Transport: &http.Transport{
		TLSClientConfig: cfg, Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
		DialContext: r.net.Dial,
	}}
	c.Protocols.SetUnencryptedHTTP2(true)
	if cfg != nil {
		c.url = "https://" + testAddr
		c.Protocols.SetHTTP2(true)
	}
	return c
}

func (c *client) open(method string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequest(http.MethodPost, c.url+servicePath+method, body)
	if err != nil {
		return nil, err
	}
	req.Header = c.header.Clone()
	return c.RoundTrip(req)
}

// call returns all text of the response, or that of the error.
func (c *client) call(method string, msg []byte) string {
	res, err := c.open(method, bytes.NewReader(framed(msg)))
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return res.Status + string(body) + res.Header.Get("Grpc-Message") + res.Trailer.Get("Grpc-Message")
}

func (c *client) hello() string { return c.call("Heartbeat", []byte("hello")) }

func framed(msg []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(msg))), msg...)
}
