package main

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strconv"
)

// listenRoutes starts a name server that asks a proxy, and puts the address of a relay into its answers.
// Routes at the remoting port name the proxy's own port, which is taken on all addresses. Java's client
// would go there, past the relay.
func listenRoutes(proxy, relay string) (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go serveRoutes(client, proxy, relay)
		}
	}()
	return l, nil
}

func serveRoutes(client net.Conn, proxy, relay string) {
	defer client.Close()
	server, err := net.Dial("tcp", proxy)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	for err == nil {
		var frame []byte
		if frame, err = readdressed(server, proxy, relay); err == nil {
			_, err = client.Write(frame)
		}
	}
}

// readdressed reads a frame, and replaces an address in its body.
func readdressed(r io.Reader, from, to string) ([]byte, error) {
	var sizes [8]byte
	if _, err := io.ReadFull(r, sizes[:]); err != nil {
		return nil, err
	}
	total, head := int(binary.BigEndian.Uint32(sizes[:])), int(binary.BigEndian.Uint32(sizes[4:])&0xFFFFFF)
	if total > 16<<20 || head > total-4 {
		return nil, io.ErrUnexpectedEOF
	}
	rest := make([]byte, total-4)
	if _, err := io.ReadFull(r, rest); err != nil {
		return nil, err
	}
	body := bytes.ReplaceAll(rest[head:], []byte(strconv.Quote(from)), []byte(strconv.Quote(to)))
	binary.BigEndian.PutUint32(sizes[:], uint32(4+head+len(body)))
	return bytes.Join([][]byte{sizes[:], rest[:head], body}, nil), nil
}
