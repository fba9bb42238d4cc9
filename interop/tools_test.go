//go:build interop

package interop

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// dashboardVersion is the version of Apache's client in the RocketMQ dashboard.
const dashboardVersion = "5.3.3"

// TestTools runs every command of mqadmin, and the calls of the dashboard. They change the whole
// broker, so each gets its own.
func TestTools(t *testing.T) {
	for _, v := range versionsFor(t, "", before55...) {
		beside(t, "mqadmin "+v, true, func(t *testing.T) { everyCommand(t, v, startOurs(t)) })
	}
	beside(t, "dashboard", slices.Contains(versions, dashboardVersion), func(t *testing.T) { dashboard(t, startOurs(t)) })
}

// dashboard runs java/dashboard/Pages.java, which does not compile with every version.
func dashboard(t *testing.T, c *cluster) {
	source, err := filepath.Abs(filepath.Join("java", "dashboard", "Pages.java"))
	require.NoError(t, err)
	out := runTool(t, javaHome(t, "dashboard"), dashboardVersion, c, source)
	require.Regexp(t, `^checks passed \d+$`, lastLine(out), out)
	pairing("calls of the dashboard", c.name, "%s", lastLine(out))
}

// runTool runs a Java program that uses java/Shop.java, and returns its output.
func runTool(t *testing.T, dir, version string, c *cluster, main string, args ...string) string {
	t.Helper()
	flags := append(slices.Clone(toolFlags), useFastPort, "-Drocketmq.namesrv.addr="+c.namesrv, "-Djava.io.tmpdir="+dir, "-Duser.language=en")
	out, err := output(t, 2*patience, apache.Java(dir, javaClasses(t, version), flags, main, append([]string{c.broker}, args...)...))
	out = quiet(out)
	require.NoError(t, err, out)
	return out
}

func everyCommand(t *testing.T, version string, c *cluster) {
	dir := javaHome(t, "commands-"+version)
	writeFile(t, filepath.Join(dir, "topics.json"), `[{"topicName":"Listed","readQueueNums":3,"writeQueueNums":3}]`)
	writeFile(t, filepath.Join(dir, "groups.json"), `[{"groupName":"listed","retryMaxTimes":7}]`)
	steps := readSteps(t, version, c)
	lines := []string{""} // the list of commands
	for _, s := range steps {
		lines = append(lines, s.line)
	}
	outs := strings.Split(runTool(t, dir, version, c, "Commands", lines...), "\n=====\n")[1:]
	require.Len(t, outs, len(lines))
	works := map[string]bool{}
	for i, s := range steps {
		s.check(t, outs[i+1])
		name, _, _ := strings.Cut(s.line, " ")
		works[name] = works[name] || !s.unsupported
	}
	n := checkCommandTable(t, version, outs[0], works)
	if !t.Failed() {
		pairing("mqadmin "+version, c.name, "commands %d as documented, calls %d as expected", n, len(steps))
	}
}

// toolStep is a command in testdata/mqadmin.txt, which describes the format.
type toolStep struct {
	line        string
	want        []string
	unsupported bool
}

func readSteps(t *testing.T, version string, c *cluster) (steps []toolStep) {
	script, err := os.ReadFile(filepath.Join("testdata", "mqadmin.txt"))
	require.NoError(t, err)
	text := strings.NewReplacer("<broker>", c.broker, "<namesrv>", c.namesrv).Replace(string(script))
	step := regexp.MustCompile(`(?m)^` + version[:1] + `?\$ (.*)\n((?:\t.*\n)*)`)
	for section := range strings.SplitAfterSeq(text, "\n\n") {
		for _, m := range step.FindAllStringSubmatch(section, -1) {
			steps = append(steps, toolStep{
				line: m[1], want: strings.FieldsFunc(m[2], func(r rune) bool { return r == '\t' || r == '\n' }),
				unsupported: strings.HasPrefix(section, "# Not supported"),
			})
		}
	}
	return steps
}

func (s toolStep) check(t *testing.T, out string) {
	want := s.want
	if !strings.Contains(strings.Join(want, " "), "Exception") {
		want = append(want, `!\.\w*(Exception|Error)\b`)
	}
	flat := strings.Join(strings.Fields(out), " ")
	for _, w := range want {
		if expr, not := strings.CutPrefix(w, "!"); regexp.MustCompile(expr).MatchString(flat) == not {
			t.Errorf("mqadmin %s: want %s in:\n%s", s.line, w, out)
		}
	}
}

// checkCommandTable compares the table in docs/broker/COMPAT.md with the commands in mqadmin's help and
// with those that were run. It returns the number of commands.
func checkCommandTable(t *testing.T, version, help string, works map[string]bool) int {
	doc, err := os.ReadFile(filepath.Join("..", "docs", "broker", "COMPAT.md"))
	require.NoError(t, err)
	var offered, listed []string
	for _, m := range regexp.MustCompile(`(?m)^   (\w+)`).FindAllStringSubmatch(help, -1) {
		offered = append(offered, m[1])
	}
	row := regexp.MustCompile(`(?m)^\| (.*) \| (?:both|` + version + `) \| (.*?) \|(.*)\|$`)
	for _, m := range row.FindAllStringSubmatch(string(doc), -1) {
		for _, name := range regexp.MustCompile(`\w+`).FindAllString(m[1], -1) {
			listed = append(listed, name)
			if strings.Contains(m[3], "ACCESS.md") { // these need a broker with access control
				continue
			}
			if ok, run := works[name]; !run || ok != (m[2] == "works") {
				t.Errorf("docs/broker/COMPAT.md says %q of %s; run: %t, works: %t", m[2], name, run, ok)
			}
		}
	}
	assert.ElementsMatch(t, offered, listed, "the commands of mqadmin (A) and of docs/broker/COMPAT.md (B)")
	return len(offered)
}
