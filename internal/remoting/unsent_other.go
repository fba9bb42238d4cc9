//go:build !linux

package remoting

import "net"

// limitUnsent leaves the buffers to the system.
func limitUnsent(net.Conn) {}
