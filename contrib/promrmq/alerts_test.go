package promrmq_test

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAlertRules(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil && os.Getenv("REQUIRE_PROMTOOL") == "" {
		t.Skip("promtool is not installed")
	}
	for _, args := range [][]string{{"check", "rules", "alerts.yml"}, {"test", "rules", "alerts_test.yml"}} {
		out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}

func TestAlertsUseOurMetricsAndAreListed(t *testing.T) {
	var names []string
	for _, f := range gather(t, populated()) {
		names = append(names, f.GetName())
	}
	rules := read(t, "alerts.yml")
	require.Subset(t, names, regexp.MustCompile(`rocketmq_\w+`).FindAllString(rules, -1))
	for _, alert := range regexp.MustCompile(`RocketMQ\w+`).FindAllString(rules, -1) {
		require.Contains(t, read(t, "README.md"), "`"+alert+"`")
		require.Contains(t, read(t, "alerts_test.yml"), "alertname: "+alert)
	}
}
