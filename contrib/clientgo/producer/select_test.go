package producer_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTagForEarlierReleases(t *testing.T) {
	out, err := exec.Command("go", "vet", "-tags", "rocketmq211", "./testdata/earlier").CombinedOutput()
	require.NoError(t, err, "%s", out)
}
