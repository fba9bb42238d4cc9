//go:build interop

package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// Ensures that parallel tests do not create the same thing twice.
var fetching, compiling, building sync.Mutex

// jars returns the class path of artifacts.
func jars(t *testing.T, artifacts ...apache.Artifact) string {
	t.Helper()
	classPath, err := apache.ClassPath(t.Context(), artifacts...)
	require.NoError(t, err)
	return classPath
}

// javaHome creates a home directory for JVMs.
func javaHome(t *testing.T, name string) string {
	t.Helper()
	dir := newDir(t, name)
	require.NoError(t, apache.MakeHome(dir))
	return dir
}

// toolFlags are flags for JVMs that run for a few seconds.
var toolFlags = []string{"-Xmx256m"}

// javaClasses returns the class path with the Java programs of these tests and the
// jars of an Apache version. The programs are compiled once per version.
func javaClasses(t *testing.T, version string) string {
	t.Helper()
	compiling.Lock()
	defer compiling.Unlock()
	tools := jars(t, apache.RocketMQ("tools", version))
	dir := filepath.Join(work, "classes-"+version)
	if _, err := os.Stat(dir); err != nil {
		sources, err := filepath.Glob(filepath.Join("java", "*.java"))
		if err != nil {
			t.Fatal(err)
		}
		if out, err := output(t, patience, exec.Command("javac", append([]string{"-J-XX:TieredStopAtLevel=1", "-proc:none", "-nowarn", "-cp", tools, "-d", dir}, sources...)...)); err != nil {
			_ = os.RemoveAll(dir)
			t.Fatalf("javac: %v\n%s", err, out)
		}
	}
	return tools + string(os.PathListSeparator) + dir
}

// System properties of Java clients.
const (
	useFastPort = "-Dcom.rocketmq.sendMessageWithVIPChannel=true" // vipChannelEnabled
	useTLS      = "-Dtls.enable=true"
)

// roundTripJava sends and receives n messages with the Java client of a
// version and returns the counts its last line shows.
func roundTripJava(t *testing.T, version string, c *cluster, topic, group string, n int, properties ...string) string {
	t.Helper()
	dir := javaHome(t, "java-client-"+version)
	out, err := output(t, patience, apache.Java(dir, javaClasses(t, version), slices.Concat(toolFlags, properties),
		"RoundTrip", c.namesrv, topic, group, fmt.Sprint(n)))
	return checkCounts(t, out, err, n)
}

// roundTripGo is like roundTripJava, with the official Go client.
func roundTripGo(t *testing.T, c *cluster, topic, group string, n int) string {
	t.Helper()
	cmd := exec.Command(goBuild(t, "goclient", "."), "-namesrv", c.namesrv, "-topic", topic, "-group", group, "-n", fmt.Sprint(n))
	cmd.Dir = newDir(t, "go-client")
	cmd.Env = append(os.Environ(), "HOME="+cmd.Dir, "ROCKETMQ_GO_LOG_LEVEL=error")
	out, err := output(t, patience, cmd)
	return checkCounts(t, out, err, n)
}

func checkCounts(t *testing.T, out string, err error, n int) string {
	t.Helper()
	want := fmt.Sprintf("sent %d received %d missing 0 duplicates 0 altered 0", n, n)
	if got := lastLine(out); err != nil || got != want {
		t.Fatalf("%v, last line %q, want %q; output:\n%s", err, got, want, quiet(out))
	}
	return want
}

// quiet removes the start-up lines of logging libraries, and the lines in which group
// members report what they do.
func quiet(out string) string {
	var b strings.Builder
	for line := range strings.Lines(out) {
		if !strings.HasPrefix(line, "call ") && !strings.Contains(line, "|-") && !strings.HasPrefix(line, "SLF4J") && !strings.Contains(line, "RocketMQLog") {
			b.WriteString(line)
		}
	}
	return b.String()
}
