package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
)

// The orders were observed at Apache 5.3.3 with three brokers.
func TestOrderOfEachVersion(t *testing.T) {
	for version, want := range map[string][2]Order{
		"v2.0.0":                               {Reverse, Reverse},
		"v2.1.0-rc5":                           {Reverse, Reverse},
		"v2.1.1-rc2":                           {Route, Reverse},
		"v2.1.1":                               {Reverse, Reverse},
		"v2.1.1-0.20210818025840-181eb3000000": {Route, Reverse},
		"v2.1.2-0.20230412142645-25003f6f083d": {Reverse, Reverse},
		"v2.1.2":                               {Route, Reverse},
		"":                                     {Route, Reverse},
		"v2.0.0-00010101000000-000000000000":   {Route, Reverse},
		"v2.1.3-0.20251226070945-2173d070fd1b": {Sorted, Sorted},
		"v2.1.3":                               {Sorted, Sorted},
	} {
		v := replaced.Parse(version)
		require.Equal(t, want, [2]Order{orderOf(v, false), orderOf(v, true)}, version)
		require.Equal(t, want[0] == Sorted, v >= replaced.SendTimeout, version)
	}
}
