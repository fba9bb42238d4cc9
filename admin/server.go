package admin

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Request is a request of the remoting protocol, for [Client.Do].
type Request struct {
	Code   int32             // as in RequestCode of Apache RocketMQ
	Fields map[string]string // of the header
	Body   []byte
}

// Response is the answer to a [Request].
type Response struct {
	Code   rocketmq.Code
	Remark string
	Fields map[string]string
	Body   []byte
}

// Do sends a request for which this package has no method. server is the host:port of a broker
// or name server, or the name of a broker, which stands for its master. The request is signed
// like all others, but gets no namespace and is not repeated. If the response has a code other
// than success, Do returns it together with a [rocketmq.BrokerError].
func (a *Client) Do(ctx context.Context, server string, r Request) (Response, error) {
	rt, err := a.runtime()
	if err != nil {
		return Response{}, err
	}
	addr, err := serverAddr(ctx, rt, server)
	if err != nil {
		return Response{}, err
	}
	f, err := rt.ExchangeWithin(ctx, rt.RequestTimeout(), addr, &wire.Command{Code: r.Code, Ext: wire.ExtFields(r.Fields), Body: r.Body})
	if err != nil {
		return Response{}, fmt.Errorf("%s: %w", server, err)
	}
	resp := Response{Code: rocketmq.Code(f.Code), Remark: string(f.Remark), Fields: map[string]string{}, Body: f.Body}
	for i := range f.NumFields() {
		resp.Fields[string(f.Field(i).Key)] = string(f.Field(i).Value)
	}
	if f.Code == wire.RespRequestCodeNotSupported {
		rt.DetectProxy(ctx, addr) // so that the error can name it
	}
	if f.Code != wire.RespSuccess {
		err = rt.Refused(r.Code, addr, f)
	}
	return resp, err
}

func serverAddr(ctx context.Context, rt *client.Runtime, server string) (string, error) {
	if _, _, err := net.SplitHostPort(server); err == nil {
		return server, nil
	}
	addrs, err := brokerAddrs(ctx, rt, server)
	if err == nil && addrs[client.MasterID] == "" {
		err = errNoMaster
	}
	if err != nil {
		return "", fmt.Errorf("broker %.300s: %w", server, err)
	}
	return addrs[client.MasterID], nil
}

// BrokerConfig returns the settings of one server, by their keys in broker.conf. server is
// a host:port, or the name of a broker, which stands for its master.
func (a *Client) BrokerConfig(ctx context.Context, server string) (map[string]string, error) {
	resp, err := a.Do(ctx, server, Request{Code: wire.ReqGetBrokerConfig})
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	for line := range strings.Lines(string(resp.Body)) {
		if key, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "="); ok {
			settings[key] = value
		}
	}
	return settings, nil
}

// SetBrokerConfig changes settings of one server while it runs. If a key is unknown to the server,
// nothing is changed, and the error is [rocketmq.ErrInvalidOption].
func (a *Client) SetBrokerConfig(ctx context.Context, server string, settings map[string]string) error {
	if len(settings) == 0 {
		return invalid("no settings to change")
	}
	known, err := a.BrokerConfig(ctx, server) // Apache's brokers silently ignore other keys
	if err != nil {
		return err
	}
	var body []byte
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if _, ok := known[key]; !ok {
			return invalid("%s has no setting %q", server, key)
		}
		if strings.ContainsAny(settings[key], "\r\n") {
			return invalid("the value of %s has several lines", key)
		}
		body = fmt.Appendf(body, "%s=%s\n", key, strings.ReplaceAll(settings[key], `\`, `\\`))
	}
	_, err = a.Do(ctx, server, Request{Code: wire.ReqUpdateBrokerConfig, Body: body})
	return err
}
