package promrmq_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type variable struct{ Type, Query string }

type dashboard struct {
	Templating struct{ List []variable }
	Panels     []struct {
		Targets []struct{ Expr, LegendFormat string }
	}
}

func readDashboard(t *testing.T, dir string) (d dashboard) {
	require.NoError(t, json.Unmarshal([]byte(read(t, filepath.Join(dir, "dashboard.json"))), &d))
	return d
}

// queriesOf returns the queries that contain a text, with "All" selected in each variable.
func (d dashboard) queriesOf(t *testing.T, text string) (all []string) {
	for _, p := range d.Panels {
		for _, q := range p.Targets {
			if strings.Contains(q.Expr, text) {
				all = append(all, regexp.MustCompile(`"\$\w+"`).ReplaceAllString(q.Expr, `".*"`))
			}
		}
	}
	require.NotEmpty(t, all, text)
	return all
}

// requireValue lets promtool check the value of an expression at a minute. Series have a value for each minute.
func requireValue(t *testing.T, series map[string]string, expr string, minute, want int) {
	t.Helper()
	text := "tests:\n- interval: 1m\n  input_series:\n"
	for name, values := range series {
		text += fmt.Sprintf("  - {series: %q, values: %q}\n", name, values)
	}
	text += fmt.Sprintf("  promql_expr_test:\n  - {expr: %q, eval_time: %dm, exp_samples: [{labels: '{}', value: %d}]}\n", expr, minute, want)
	file := filepath.Join(t.TempDir(), "test.yml")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	promtool(t, "test", "rules", file)
}

// The state of an outbox or an election has one line for each deployment. Totals can be narrowed by any label.
func TestDashboardsKeepDeploymentsApart(t *testing.T) {
	for dir, text := range map[string]string{".": "_outbox_", brokerDir: "_election_term"} {
		d := readDashboard(t, dir)
		for _, q := range d.queriesOf(t, text) {
			metric := regexp.MustCompile(`\w+` + text + `\w*`).FindString(q)
			requireValue(t, map[string]string{
				metric + `{namespace="prod",instance="a"}`: "0",
				metric + `{namespace="prod",instance="b"}`: "0",
				metric + `{namespace="test",instance="c"}`: "1",
			}, "count("+q+")", 0, 2)
		}
		require.True(t, slices.Contains(d.Templating.List, variable{Type: "adhoc"}), dir)
	}
}

// A broker without clients has 0 connections. After a failed scrape their number is unknown.
func TestFailedScrapeIsNoLossOfConnections(t *testing.T) {
	series := map[string]string{"rocketmq_topic_number": "9 stale"}
	for _, q := range readDashboard(t, brokerDir).queriesOf(t, " or 0 * ") {
		requireValue(t, series, q, 0, 0)
		requireValue(t, series, "absent("+q+")", 1, 1)
	}
}
