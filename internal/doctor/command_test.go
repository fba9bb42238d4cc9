package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommandLine(t *testing.T) {
	require.Equal(t, `rmq topic update %RETRY%a 'a;b' 'it'\''s' '' --queues 4 --force --tls`,
		command("topic update", []string{"%RETRY%a", "a;b", "it's", ""}, "queues", 4, "force", true).Line("--tls"))
	require.Equal(t, "rmq group delete --tls -- -g", command("group delete", []string{"-g"}).Line("--tls"))
}
