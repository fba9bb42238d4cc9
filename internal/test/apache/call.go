package apache

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// AwaitBroker waits until a name server lists the broker at addr, which may be rmqbroker.
func AwaitBroker(ctx context.Context, nameServer, addr string) error {
	const updateBrokerConfig, getBrokerClusterInfo = 25, 106
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		code, body, err := Call(ctx, nameServer, getBrokerClusterInfo, nil, "")
		if err == nil && code == 0 && strings.Contains(body, `"`+addr+`"`) {
			return nil
		}
		// 5.3 may not register until 10 s after its start, unless its permission is set.
		_, _, _ = Call(ctx, addr, updateBrokerConfig, nil, "brokerPermission=6")
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%s does not list the broker at %s: %w; last response: code %d, %v, %s",
				nameServer, addr, context.Cause(ctx), code, err, body)
		}
	}
}

// Call sends one request with a JSON header, and returns the code and body of the response. It waits for
// at most 30 seconds. It does not use this module's codec, which is what the tests check.
func Call(ctx context.Context, addr string, code int, fields map[string]string, body string) (int, string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return 0, "", err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	r, err := Exchange(conn, code, fields, []byte(body))
	return r.Code, r.Body, err
}

// A Response is what a server has sent for a request.
type Response struct {
	Code   int
	Remark string
	Fields map[string]string `json:"extFields"`
	Body   string            `json:"-"`
}

// Exchange is like [Call] on a connection, whose deadline the caller sets.
func Exchange(conn net.Conn, code int, fields map[string]string, body []byte) (Response, error) {
	header, err := json.Marshal(map[string]any{
		"code": code, "language": "JAVA", "version": 401, "opaque": 1, "flag": 0,
		"serializeTypeCurrentRPC": "JSON", "extFields": fields,
	})
	if err != nil {
		return Response{}, err
	}
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
	frame = binary.BigEndian.AppendUint32(frame, uint32(len(header)))
	frame = append(frame, header...)
	frame = append(frame, body...)
	if _, err := conn.Write(frame); err != nil {
		return Response{}, err
	}
	return readResponse(conn)
}

func readResponse(r io.Reader) (Response, error) {
	var sizes [8]byte
	if _, err := io.ReadFull(r, sizes[:]); err != nil {
		return Response{}, err
	}
	total := int64(binary.BigEndian.Uint32(sizes[:]))
	head := int64(binary.BigEndian.Uint32(sizes[4:]) & 0xFFFFFF)
	if total > 16<<20 || head > total-4 {
		return Response{}, fmt.Errorf("response with impossible lengths %d, %d", total, head)
	}
	rest := make([]byte, total-4)
	if _, err := io.ReadFull(r, rest); err != nil {
		return Response{}, err
	}
	response := Response{Body: string(rest[head:])}
	if err := json.Unmarshal(rest[:head], &response); err != nil {
		return Response{}, err
	}
	return response, nil
}
