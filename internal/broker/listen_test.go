package broker

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func withFastPort(c *Config) { c.FastPort = true }

// fastPort returns the port that Java clients with vipChannelEnabled=true derive.
func fastPort(t *testing.T, addr string) string {
	t.Helper()
	a, err := netip.ParseAddrPort(addr)
	require.NoError(t, err)
	return netip.AddrPortFrom(a.Addr(), a.Port()-2).String()
}

// Java clients up to 4.5.0 and the dashboard connect to the fast port. They did not
// work before, because the broker did not listen there.
func TestFastPort(t *testing.T) {
	b, p, _ := startGuarded(t, withFastPort) // so that the requests about users are served, too
	fast := dialAs(t, b, "root")
	fast.addr = fastPort(t, b.Addr())
	fast.send(b, "T", 0, "hello")
	f := p.must(wire.ReqPullMessage, pullHeaderOf("TOOLS_CONSUMER", "T", 0, 0), nil)
	require.Equal(t, []string{"hello"}, bodies(t, f))

	for _, r := range b.routes() {
		waits := slices.Contains(notOnFastPort, r.code)
		f := fast.call(r.code, nil, nil)
		require.Equal(t, waits, f.Code == wire.RespRequestCodeNotSupported, "%s: %d %s", wire.RequestName(r.code), f.Code, f.Remark)
	}
	require.NoError(t, b.Close(t.Context()))
	_, err := net.Dial("tcp", fast.addr)
	require.Error(t, err)
}

func TestFastPortThatIsTaken(t *testing.T) {
	first := startBroker(t, withFastPort)
	var log logtest.Log
	listen := func(addr string) func(*Config) {
		return func(c *Config) { c.Listen, c.Logger = addr, log.Logger(slog.LevelInfo) }
	}
	// The fast port of the second broker is the port of the first.
	a, err := netip.ParseAddrPort(first.Addr())
	require.NoError(t, err)
	above := netip.AddrPortFrom(a.Addr(), a.Port()+2).String()
	ln, err := net.Listen("tcp", above)
	if err != nil {
		t.Skip("the port is in use: ", err)
	}
	require.NoError(t, ln.Close())
	b := startBroker(t, withFastPort, listen(above))
	dial(t, b).send(b, "T", 0, "hello")
	require.Contains(t, log.String(), "the fast port is not served")
	require.Contains(t, log.String(), "vipChannelEnabled")

	// The port of the second broker is the fast port of the first.
	_, err = Start(t.Context(), testConfig(listen(fastPort(t, first.Addr()))))
	require.ErrorContains(t, err, "by default, a broker also uses the port 2 below its own, and the next one for slaves")
}
