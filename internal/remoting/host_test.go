package remoting

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHost(t *testing.T) {
	for addr, want := range map[string]string{
		"10.0.0.1": "10.0.0.1", "::ffff:10.0.0.1": "10.0.0.1", "::1": "::1", "fd00::7": "fd00::7", "2001:db8:0:1:2::3": "2001:db8:0:1::",
	} {
		require.Equal(t, want, Host(netip.MustParseAddr(addr)).String())
	}
}

func TestManyHostsDoNotEraseADebt(t *testing.T) {
	var p penalties
	now, attacker := time.Now(), netip.MustParseAddr("10.0.0.1")
	p.charge(attacker, now, maxDebt)
	for i, other := 0, attacker.Next(); i < 2*maxDebtors; i, other = i+1, other.Next() {
		p.charge(other, now, passwordCost)
	}
	require.LessOrEqual(t, len(p.paid), maxDebtors)
	require.Positive(t, p.charge(attacker, now, 0))
}
