//go:build interop

package interop

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// versions of Apache RocketMQ, the newest first.
var versions = []string{"5.5.0", "5.3.3", "4.9.7"}

// versionsFor returns the versions at which a part of a test runs; see oneOrAll.
func versionsFor(t *testing.T, part string, candidates ...string) []string {
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(v string) bool { return !slices.Contains(versions, v) })
	return oneOrAll(t, part, candidates...)
}

// oneOrAll returns one of some values, which the seed chooses, or all of them with the flag -all.
func oneOrAll[T any](t *testing.T, part string, values ...T) []T {
	if *allCells || len(values) == 0 {
		return values
	}
	test, _, _ := strings.Cut(t.Name(), "/")
	return []T{oneOf(randomFor(t, test+"/"+part), values...)}
}

// runsAt reports whether version is among the results of versionsFor.
func runsAt(t *testing.T, version, part string, candidates ...string) bool {
	return slices.Contains(versionsFor(t, part, candidates...), version)
}

// work is the directory of this run, with binaries, configurations, logs and
// stores.
var work string

func TestMain(m *testing.M) {
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	if err := errors.Join(prerequisites(), diskSpace(os.TempDir())); err != nil {
		fmt.Fprintln(os.Stderr, "interop:", err)
		return 1
	}
	if v := os.Getenv("INTEROP_VERSIONS"); v != "" {
		versions = strings.Split(v, ",")
	}
	var err error
	if work, err = os.MkdirTemp("", "rocketmq-interop-"); err != nil {
		fmt.Fprintln(os.Stderr, "interop:", err)
		return 1
	}
	if os.Getenv("INTEROP_KEEP") != "" {
		fmt.Println("interop: files stay in", work)
	} else {
		defer os.RemoveAll(work)
	}
	flag.Parse()
	if !given("test.parallel") { // parallel tests mostly wait
		if err := flag.Set("test.parallel", "6"); err != nil {
			fmt.Fprintln(os.Stderr, "interop:", err)
			return 1
		}
	}
	return m.Run()
}

// given reports whether the command line has the flag.
func given(name string) (is bool) {
	flag.Visit(func(f *flag.Flag) { is = is || f.Name == name })
	return is
}

// prerequisites reports missing programs and how to get them. The tests fail
// instead of being skipped, so that success means that all pairings were run.
func prerequisites() error {
	var missing []string
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			missing = append(missing, tool)
		}
	}
	if len(missing) == 0 {
		out, err := exec.Command("java", "-version").CombinedOutput()
		if err != nil {
			return fmt.Errorf("java -version: %w: %s", err, out)
		}
		found := regexp.MustCompile(`version "(\d+)`).FindSubmatch(out)
		if found == nil {
			return fmt.Errorf("cannot tell the version of java from %q", out)
		}
		if n, _ := strconv.Atoi(string(found[1])); n < 25 {
			missing = append(missing, fmt.Sprintf("a newer java (25 or later, this is %d)", n))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("missing on the PATH: %s\n"+
		"  The suite runs the real Apache RocketMQ, so it needs Java 25 and Maven 3.10; see CONTRIBUTING.md",
		strings.Join(missing, ", "))
}

// diskSpace reports a disk on which Apache's brokers would refuse messages, at once or when their stores
// have grown. Those of 5.x accept no higher limit.
func diskSpace(dir string) error {
	const (
		limit  = 90
		stores = 5 << 30 // those of one site reach 3 GiB, and the build cache grows meanwhile
	)
	total, available, err := mfile.OS().Usage(dir)
	if err != nil {
		return err
	}
	if needed := total/100*(100-limit) + stores; available < needed {
		return fmt.Errorf("the disk of %s has %d GiB free and needs %d: the stores take up to %d GiB, and Apache's brokers "+
			"refuse messages when it is %d%% full; free some space (go clean -cache) or set TMPDIR", dir, available>>30, needed>>30+1, stores>>30, limit)
	}
	return nil
}

// newDir creates a directory below that of the run.
func newDir(t *testing.T, name string) string {
	t.Helper()
	dir, err := os.MkdirTemp(work, name+"-")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// goBuild builds a main package and returns the binary. dir is the module's
// directory relative to this one.
func goBuild(t *testing.T, dir, pkg string) string {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	bin := filepath.Join(work, filepath.Base(pkg)+"-"+filepath.Base(dir))
	if _, err := os.Stat(bin); err == nil {
		return bin
	}
	cmd := exec.Command("go", "build", "-ldflags=-s -w", "-o", bin, pkg) // without symbols, linking takes half as long
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build %s: %v\n%s", pkg, err, out)
	}
	return bin
}

// pairing prints the line of a finished pairing.
func pairing(from, to, format string, args ...any) {
	fmt.Printf("pairing: %s -> %s: %s\n", from, to, fmt.Sprintf(format, args...))
}
