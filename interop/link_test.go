package interop

import (
	"net"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
)

// A link is the network of one client, which a test can cut or stall at any deployment.
type link struct{ faultnet.Link }

func (x *trial) link() *link {
	if x.d.cluster != nil {
		return &link{faultnet.Link{Over: x.d.cluster.Dial}}
	}
	return &link{faultnet.Link{Over: new(net.Dialer).DialContext}}
}

// options make a client use the link.
func (l *link) options() []rocketmq.Option { return []rocketmq.Option{rocketmq.WithDialer(l.Dial)} }
