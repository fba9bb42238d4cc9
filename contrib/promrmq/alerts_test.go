package promrmq_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// brokerDir has the broker's rules and dashboard. They are tested here, because CI installs promtool for this module.
const brokerDir = "../../docs/broker/metrics"

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil && os.Getenv("REQUIRE_PROMTOOL") == "" {
		t.Skip("promtool is not installed")
	}
	out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestAlertRules(t *testing.T) {
	for _, dir := range []string{".", brokerDir} {
		promtool(t, "check", "rules", filepath.Join(dir, "alerts.yml"))
		promtool(t, "test", "rules", filepath.Join(dir, "alerts_test.yml"))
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
