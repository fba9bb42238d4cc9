package interop

import (
	_ "embed"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/seed"
)

//go:embed testdata/faults.txt
var faultsFile string

// knownFaults returns the names of the cells that have shown a fault at Apache's servers.
var knownFaults = sync.OnceValue(func() (names []string) {
	for line := range strings.Lines(faultsFile) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			names = append(names, line)
		}
	}
	return names
})

// nameAt returns the name of the cell at a deployment, as in the names of subtests and in testdata/faults.txt.
func (c cell) nameAt(d *deployment) string {
	return strings.ReplaceAll(d.column, " ", "_") + "/" + c.name()
}

// randomFor returns a source that depends only on the seed of the run and a name. So a test makes the same
// choices when it runs alone.
func randomFor(t *testing.T, name string) *rand.Rand {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name))
	return rand.New(rand.NewPCG(seed.Get(t), hash.Sum64()))
}

// sample divides the cells of a deployment. For each promise it chooses a cell on each of n paths, by the
// seed of the run. It also chooses each cell that has shown a fault.
func sample(t *testing.T, d *deployment, all []cell, n int) (chosen, rest []cell) {
	random := randomFor(t, d.column)
	paths := map[*pathPromise][]*path{}
	drawn := make([]bool, len(all))
	for _, i := range random.Perm(len(all)) {
		c := all[i]
		if len(paths[c.pathPromise]) < n && !slices.Contains(paths[c.pathPromise], c.path) {
			paths[c.pathPromise] = append(paths[c.pathPromise], c.path)
			drawn[i] = true
		}
	}
	for i, c := range all {
		if drawn[i] || slices.Contains(knownFaults(), c.nameAt(d)) {
			chosen = append(chosen, c)
		} else {
			rest = append(rest, c)
		}
	}
	return chosen, rest
}

func TestSample(t *testing.T) {
	d := &deployment{column: "5.5.0", typed: true}
	all := cells(t, d, everyCondition)
	names := func(seed string) (names []string) {
		t.Setenv("TEST_SEED", seed)
		chosen, rest := sample(t, d, all, 2)
		require.Len(t, all, len(chosen)+len(rest))
		require.Less(t, len(chosen), len(all)/4)
		for _, c := range rest {
			require.True(t, slices.ContainsFunc(chosen, func(other cell) bool { return other.pathPromise == c.pathPromise }), "no cell of %q", c.text)
		}
		for _, c := range chosen {
			names = append(names, c.nameAt(d))
		}
		return names
	}
	first, second := names("1"), names("2")
	require.Equal(t, first, names("1"))
	require.NotEqual(t, first, second)
	faults := slices.DeleteFunc(slices.Clone(knownFaults()), func(name string) bool { return !strings.HasPrefix(name, "5.5.0/") })
	require.NotEmpty(t, faults)
	require.Subset(t, first, faults)
	require.Subset(t, second, faults)
}

// TestDeployments checks the rest of each name.
func TestKnownFaultsNameDeployments(t *testing.T) {
	for _, name := range knownFaults() {
		column, _, _ := strings.Cut(name, "/")
		require.NotEmpty(t, documented(t, "", strings.ReplaceAll(column, "_", " ")), "%s has no column for %s", deploymentsPage, name)
	}
}
