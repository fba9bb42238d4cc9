package remoting_test

import (
	"errors"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// The text leaves out the operation and the address that package net repeats.
func TestConnErrorNamesTheAddressOnce(t *testing.T) {
	addr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 10911}
	cause := &net.OpError{Op: "dial", Net: "tcp", Addr: addr, Err: os.NewSyscallError("connect", errors.New("connection refused"))}
	err := &remoting.ConnError{Addr: addr.String(), Op: "dial", Err: cause}
	require.EqualError(t, err, "connection to 127.0.0.1:10911: dial: connection refused")
}
