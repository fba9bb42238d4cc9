package producer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDefaultAvoidance(t *testing.T) {
	for latency, want := range map[time.Duration]time.Duration{0: 0, 50: 0, 549: 0, 550: 2000, 1799: 2000, 1800: 5000, 3000: 6000, 5000: 10000, 15000: 30000, 1e6: 30000} {
		require.Equal(t, want*time.Millisecond, defaultAvoidance().after(latency*time.Millisecond))
	}
	require.Zero(t, Avoidance(nil).after(time.Hour))
}
